//! The facts about an open block that are needed if it loses its slots.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use pyo3::prelude::*;
use pyo3::types::PyCFunction;

use crate::cancel_on_loss::LossFuture;
use crate::fork_local::ForkLocal;
use crate::held::Held;
use crate::site::Site;
use crate::util::locked;

/// The Python module that stops lost blocks.
pub(super) const LOST_BLOCKS: &str = "sluice._lost_blocks";

/// The fields of `sluice._interrupt.Statement`. Holds no frame, so it keeps no local variables alive.
pub(crate) struct Statement {
    /// The address of the frame.
    pub(super) frame: usize,
    pub(super) code: Py<PyAny>,
    /// The offset of the call of `__enter__`.
    pub(super) entered_at: i32,
    /// The address of the running event loop.
    pub(super) event_loop: Option<usize>,
}

/// An open block.
pub(crate) struct Block {
    /// Greater than the ID of every enclosing block.
    id: u64,
    held: Weak<Held>,
    site: Option<Site>,
    thread: u64,
    /// A `sluice._gevent.Interruptible`.
    greenlet: Option<Py<PyAny>>,
    /// `None` unless an exception may stop the block.
    statement: Option<Statement>,
    /// Only has to stay alive, so that the loss wakes the thread.
    loss: Mutex<Option<ForkLocal<LossFuture>>>,
    /// The `LostBlock`, after the loss.
    lost: OnceLock<Py<PyAny>>,
}

impl Block {
    pub(super) fn new(
        held: &Arc<Held>,
        site: Option<Site>,
        thread: u64,
        greenlet: Option<Py<PyAny>>,
        statement: Option<Statement>,
    ) -> Arc<Self> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Arc::new(Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            held: Arc::downgrade(held),
            site,
            thread,
            greenlet,
            statement,
            loss: Mutex::default(),
            lost: OnceLock::new(),
        })
    }

    pub(super) fn retain(&self, loss: LossFuture) {
        *locked(&self.loss) = Some(ForkLocal::new(loss));
    }

    pub(crate) fn stop_watching(&self) {
        locked(&self.loss).take();
    }

    /// Hands the block to the Python side if its slots are lost.
    pub(super) fn on_wake(&self, py: Python<'_>) -> PyResult<()> {
        let held = self.held.clone();
        let loss = move || held.upgrade().and_then(|held| held.loss());
        if loss().is_none() || self.lost.get().is_some() {
            return Ok(());
        }

        let loss = PyCFunction::new_closure(py, None, None, move |_, _| loss())?;
        let line = match &self.site {
            Some(site) => site.describe(py)?,
            None => "an unknown line".to_owned(),
        };
        let statement = self.statement.as_ref().map(|statement| {
            let Statement {
                frame,
                code,
                entered_at,
                event_loop,
            } = statement;
            (frame, code, entered_at, event_loop)
        });

        let arguments = (self.id, loss, line, self.thread, &self.greenlet, statement);
        let lost = py
            .import(LOST_BLOCKS)?
            .call_method1("LostBlock", arguments)?;
        self.lost.get_or_init(|| lost.unbind());
        Ok(())
    }

    /// Returns whether `error` is the exception that Sluice caused to stop this block.
    pub(crate) fn is_stopped_by(&self, error: &Bound<'_, PyAny>) -> PyResult<bool> {
        let Some(lost) = self.lost.get() else {
            return Ok(false);
        };
        let lost = lost.bind(error.py());
        lost.call_method1("is_stopped_by", (error,))?.is_truthy()
    }
}
