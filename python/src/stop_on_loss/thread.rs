//! The thread that interrupts blocks. It runs only while a block that has lost its slots still has
//! to be interrupted, and takes the GIL so that the SDK's I/O thread never has to.

use std::collections::BTreeSet;
use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};
use std::time::Duration;

use pyo3::prelude::*;

use super::hazards::Hazards;
use super::target::Target;
use super::{landing, statement};
use crate::fork_local::ForkLocal;
use crate::interrupt;
use crate::util::locked;
use crate::wait::is_exiting;

/// The interval between attempts for a block whose body is not running, is running an event loop, or is at a hazard.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// How long process exit waits for the thread.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of one process.
#[derive(Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
    /// The threads and greenlets with a block that was interrupted and has not ended.
    pub(super) unwinding: Mutex<BTreeSet<u64>>,
}

#[derive(Default)]
struct State {
    woken: Vec<Weak<Target>>,
    is_running: bool,
}

/// Returns the queue of this process. The caller must hold the GIL, so that the static is unlocked at a fork.
pub(super) fn queue() -> Arc<Queue> {
    static QUEUE: Mutex<Option<ForkLocal<Arc<Queue>>>> = Mutex::new(None);
    let mut current = locked(&QUEUE);
    if let Some(queue) = current.as_ref().and_then(ForkLocal::get) {
        return Arc::clone(queue);
    }

    let queue = Arc::<Queue>::default();
    *current = Some(ForkLocal::new(Arc::clone(&queue)));
    queue
}

/// Waits for the thread at process exit, because a finalizing interpreter would kill it inside Rust code.
pub(crate) fn join(py: Python<'_>) {
    let queue = queue();
    py.detach(|| {
        let state = locked(&queue.state);
        let is_running = |state: &mut State| state.is_running;
        drop(
            queue
                .changed
                .wait_timeout_while(state, JOIN_TIMEOUT, is_running),
        );
    });
}

impl Queue {
    /// Adds a block whose slots may be lost. Any thread can call this, without the GIL.
    pub(super) fn push(self: &Arc<Self>, target: Weak<Target>) {
        let mut state = locked(&self.state);
        state.woken.push(target);

        if !state.is_running && !is_exiting() {
            let queue = Arc::clone(self);
            let thread = std::thread::Builder::new().name("sluice-interrupt".to_owned());
            state.is_running = thread.spawn(move || queue.run()).is_ok();
        }
        self.changed.notify_all();
    }

    fn run(&self) {
        let mut due = Vec::new();
        loop {
            let is_retry = |state: &mut State| state.woken.is_empty() && !due.is_empty();
            let (mut state, _) = self
                .changed
                .wait_timeout_while(locked(&self.state), RETRY_INTERVAL, is_retry)
                .unwrap_or_else(PoisonError::into_inner);
            due.append(&mut state.woken);
            if due.is_empty() || is_exiting() {
                state.is_running = false;
                self.changed.notify_all();
                return;
            }

            drop(state);
            due = Python::try_attach(|py| interrupt_all(py, &due)).unwrap_or_default();
        }
    }
}

/// Makes one attempt for each block. Returns those that need another.
fn interrupt_all(py: Python<'_>, due: &[Weak<Target>]) -> Vec<Weak<Target>> {
    let reported = |result: PyResult<bool>| {
        result.unwrap_or_else(|error| {
            error.write_unraisable(py, None);
            false
        })
    };

    let mut targets: Vec<Arc<Target>> = due.iter().filter_map(Weak::upgrade).collect();
    targets.retain(|target| target.is_open() && reported(target.prepare(py)));
    // The exception of an outer block also unwinds the blocks inside it.
    targets.sort_by_key(|target| target.id);
    if targets.is_empty() || !reported(interrupt_threads(py, &targets).map(|()| true)) {
        return Vec::new();
    }

    targets.retain(|target| {
        target.is_open() && reported(target.interrupt_greenlet(py).map(|()| true))
    });
    targets.iter().map(Arc::downgrade).collect()
}

/// Interrupts the blocks that a thread is running, without releasing the GIL.
fn interrupt_threads(py: Python<'_>, targets: &[Arc<Target>]) -> PyResult<()> {
    // The first use of a `PyOnceLock` or an `intern!` releases the GIL, so none may follow the reading of the stacks.
    interrupt::set_async_exc(py)?;
    statement::modules(py)?;
    landing::prepare(py)?;
    let hazards = Hazards::find(py)?;

    let stacks = py.import("sys")?.call_method0("_current_frames")?;
    targets
        .iter()
        .try_for_each(|target| target.interrupt_thread(&stacks, &hazards))
}
