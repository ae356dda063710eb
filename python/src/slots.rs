//! The `Slots` class: slots that are held until they are released or lost.

use std::sync::{Arc, Mutex};

use pyo3::exceptions::PyGeneratorExit;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyTuple;
use sluice_client::{self as client, LeaseState, Token};

use crate::cancel_on_loss::{Watch, register};
use crate::errors::{lost, no_name, not_released};
use crate::exception::{exception, invalid};
use crate::held::{Held, check, describe};
use crate::logs;
use crate::own_blocks;
use crate::pending::{Pending, pending, settled};
use crate::ready::{Done, done, resolved};
use crate::site::{Site, frame, in_destructor};
use crate::stop_on_loss::{self, Block, Stop};
use crate::util::locked;
use crate::wait::wait;

/// Held slots and locks. Garbage collection releases them with a `RuntimeWarning`.
#[pyclass(frozen, module = "sluice")]
pub(crate) struct Slots {
    held: Arc<Held>,
    /// Set while this object itself is entered by a block that awaits.
    watch: Mutex<Option<Arc<Watch>>>,
    /// Set while the slots belong to a block.
    block: Mutex<Option<Arc<Block>>>,
}

impl Drop for Slots {
    fn drop(&mut self) {
        if !self.held.is_released() {
            let cause = "the Slots object was garbage-collected; use `with`, or retain the object and call release()";
            in_destructor(|py| self.held.abandon(py, cause));
        }
    }
}

impl Slots {
    pub(crate) fn new(slots: client::Slots) -> Self {
        Self {
            held: Arc::new(Held::new(slots)),
            watch: Mutex::default(),
            block: Mutex::default(),
        }
    }

    /// Wraps slots for the application, which acquired them at `site`.
    pub(crate) fn acquired_at(slots: client::Slots, site: Option<Site>) -> Self {
        let slots = Self::new(slots);
        slots.held.set_site(site);
        slots
    }

    /// Returns the state that observers share with this object.
    pub(crate) fn held(&self) -> &Arc<Held> {
        &self.held
    }

    /// Opens a block with these slots. `stop` is `None` if the block cannot be stopped. Returns the watch of its task,
    /// which the block's end needs.
    pub(crate) fn open_block(
        &self,
        py: Python<'_>,
        stop: Option<Stop>,
    ) -> PyResult<Option<Arc<Watch>>> {
        own_blocks::open(py, &self.held)?;
        let (statement, watch) = match stop {
            Some(Stop::Interrupt(statement)) => (Some(statement), None),
            Some(Stop::CancelTask) => (None, register(py, &self.held)?),
            None => (None, None),
        };

        let block = stop_on_loss::watch(py, &self.held, statement)?;
        let replaced = std::mem::replace(&mut *locked(&self.block), block);
        drop(replaced);
        Ok(watch)
    }

    /// Removes the guard for a release. That wakes whatever still waits for its loss, which for a block starts a thread.
    fn take_to_release(&self) -> Option<client::Slots> {
        if let Some(block) = &*locked(&self.block) {
            block.stop_watching();
        }
        self.held.take()
    }

    /// Releases the slots. Returns the loss if they had been lost.
    ///
    /// Synchronous code waits for the write, because a job runner may call `os._exit` next.
    fn end(&self, py: Python<'_>, may_block: bool) -> PyResult<Option<String>> {
        let Some(slots) = self.take_to_release() else {
            return Ok(None);
        };

        let loss = check(&slots).err();
        if may_block && let Some(written) = slots.start_release() {
            wait(py, written)?;
        }
        Ok(loss)
    }

    /// Ends a block that raised `error`, or `None`. Raises `SlotsLost` if the slots were lost,
    /// unless the block raised an exception other than the one that stopped it.
    pub(crate) fn end_block(
        &self,
        watch: Option<&Watch>,
        error: &Bound<'_, PyAny>,
        is_async: bool,
    ) -> PyResult<()> {
        // The garbage collector can close a generator anywhere, even in gevent's hub.
        let may_block = !is_async && !error.is_instance_of::<PyGeneratorExit>();
        let py = error.py();
        let error = Some(error).filter(|error| !error.is_none());

        // Release first, because a signal handler can raise in any later step.
        let ended = self.end(py, may_block);
        let block = locked(&self.block).take();
        let loss = ended?;
        let is_cancelled = watch.map_or(Ok(false), |watch| watch.end(py, error))?;
        let is_interrupted = match (block, error) {
            (Some(block), Some(error)) => block.is_stopped_by(error)?,
            _ => false,
        };

        // Handle pending signals now, because `logging` would swallow their exceptions.
        py.check_signals()?;
        logs::flush(py);

        match (error, loss) {
            (None, Some(loss)) => Err(lost(py, &loss)),
            (Some(error), loss) if is_cancelled || is_interrupted => {
                let lost = lost(
                    py,
                    loss.as_deref().unwrap_or("they have since been released"),
                );
                lost.set_cause(py, Some(PyErr::from_value(error.clone())));
                Err(lost)
            }
            _ => Ok(()),
        }
    }

    /// Returns the held limits and locks with their tokens.
    pub(crate) fn tokens(&self) -> Vec<Token> {
        self.read(client::Slots::tokens).unwrap_or_default()
    }

    fn read<T>(&self, read: impl FnOnce(&client::Slots) -> T) -> Option<T> {
        self.held.read(read)
    }

    /// Returns the error for slots that this object no longer holds.
    fn not_held(&self, py: Python<'_>) -> PyErr {
        let message = if self.held.is_released() {
            "these slots have been released"
        } else {
            "these slots are held by the parent process; acquire them again in the forked child"
        };
        exception(py, "SlotsLost", message)
    }

    /// Starts a release that completes when the server acknowledges it.
    pub(crate) fn releasing(&self) -> Pending {
        let held = self.take_to_release();
        let loss = held.as_ref().and_then(|slots| check(slots).err());
        let released = async move {
            match held {
                Some(slots) => slots.release().await,
                None => Ok(()),
            }
        };

        pending(released, move |py, released| {
            logs::flush(py);
            if let Some(loss) = &loss {
                return Err(lost(py, loss));
            }
            released.map_err(|error| not_released(py, &error))?;
            Ok(py.None())
        })
    }

    /// Returns a [`Pending`] that completes when the slots are lost.
    fn loss(&self, py: Python<'_>) -> PyResult<Pending> {
        let losing = self
            .read(client::Slots::lost)
            .ok_or_else(|| self.not_held(py))?;
        let held = Arc::downgrade(&self.held);
        Ok(pending(losing, move |py, loss| {
            let loss = Held::describe_loss(&held, &loss);
            Ok(lost(py, &loss).into_value(py).into_any())
        }))
    }
}

#[pymethods]
impl Slots {
    /// Raises `SlotsLost` if another holder may have the slots. Checks the local clock only,
    /// without contacting the server.
    fn check(&self, py: Python<'_>) -> PyResult<()> {
        match self.read(check) {
            Some(Ok(())) => Ok(()),
            Some(Err(loss)) => Err(lost(py, &loss)),
            None => Err(self.not_held(py)),
        }
    }

    /// `held`, `suspect` (renewals are failing; do not start new work), `lost` or `released`.
    #[getter]
    fn state(&self) -> &'static str {
        match self.read(client::Slots::state) {
            Some(LeaseState::Held) => "held",
            Some(LeaseState::Suspect) => "suspect",
            Some(LeaseState::Lost) => "lost",
            None => "released",
        }
    }

    /// Returns the fencing token of a limit or lock.
    fn token(&self, key: &str) -> Option<i64> {
        self.read(|slots| slots.token(key)).flatten()
    }

    /// Returns the name of the slot that is held of a limit with slot names, such as `"birch"`. No
    /// other holder has this name.
    ///
    /// Raises `ValueError` if several names are held, and otherwise like `names()`.
    fn name(&self, py: Python<'_>, key: &str) -> PyResult<String> {
        self.read(|slots| slots.name(key))
            .ok_or_else(|| self.not_held(py))?
            .map_err(|error| no_name(py, &error))
    }

    /// Returns the names of the slots that are held of a limit, such as `("2", "3")`.
    ///
    /// `key` is a full key, such as `"gpu:worker-1"`, or its leading segments, such as `"gpu"`. The
    /// names of several matching limits are concatenated in key order. The result is never empty:
    /// raises `NoSlotName` if the limit was not requested or granted no names, and `SlotsLost` if
    /// the slots are no longer held.
    fn names<'py>(&self, py: Python<'py>, key: &str) -> PyResult<Bound<'py, PyTuple>> {
        let names = self
            .read(|slots| slots.names(key))
            .ok_or_else(|| self.not_held(py))?;
        PyTuple::new(py, names.map_err(|error| no_name(py, &error))?)
    }

    /// A `Grant` for each held limit and lock.
    #[getter]
    fn grants<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        static GRANT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let grant = GRANT.import(py, "sluice._limits", "Grant")?;
        let grants = self.tokens().into_iter().map(|token| {
            grant.call1((
                token.key,
                token.slots,
                token.token,
                token.namespace,
                token.lock,
            ))
        });
        PyTuple::new(py, grants.collect::<PyResult<Vec<_>>>()?)
    }

    /// The keys that were skipped under `if_missing="ignore"` because they do not exist.
    #[getter]
    fn missing<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let missing = self.read(client::Slots::missing).unwrap_or_default();
        PyTuple::new(py, missing.into_iter().map(|wanted| wanted.key))
    }

    /// Whether the call proceeded without slots under `if_unavailable="proceed"`.
    #[getter]
    fn bypassed(&self) -> bool {
        self.read(client::Slots::is_bypassed).unwrap_or_default()
    }

    /// The name of the claim in the cluster.
    #[getter]
    fn claim(&self) -> Option<String> {
        self.read(client::Slots::claim).flatten()
    }

    /// Releases the slots and waits for confirmation. Further calls do nothing.
    fn release(&self, py: Python<'_>) -> PyResult<()> {
        self.releasing().wait(py).map(drop)
    }

    /// Like `release()`, for asyncio.
    fn arelease<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        settled(py, self.releasing())
    }

    /// Waits in asyncio until the slots are lost, and returns the `SlotsLost` that `check()` would
    /// raise.
    fn lost<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        settled(py, self.loss(py)?)
    }

    /// Detaches the slots from this object and returns a string for `resume()`, in this or another
    /// process. The slots stay held until they are resumed or their lease expires. Requires
    /// `own_claim=True` or an `id`.
    fn detach(&self, py: Python<'_>) -> PyResult<String> {
        let Some(slots) = self.held.take() else {
            return Err(self.not_held(py));
        };

        match slots.detach() {
            Ok(claim) => serde_json::to_string(&claim).map_err(invalid),
            Err(slots) => {
                self.held.restore(slots);
                let message = "cannot detach: other acquisitions in this process may use the \
                     same claim; acquire with own_claim=True or with an id";
                Err(invalid(message))
            }
        }
    }

    /// Releases the slots as the end of a block does, ignoring any loss.
    #[pyo3(signature = (*, may_block = false))]
    fn _end(&self, py: Python<'_>, may_block: bool) -> PyResult<()> {
        self.end(py, may_block).map(drop)
    }

    /// Releases the slots with a warning that points to where they were acquired.
    fn _abandon(&self, py: Python<'_>, cause: &str) -> PyResult<()> {
        self.held.abandon(py, cause)
    }

    /// Treats the slots as those of an open block, which a loss does not stop.
    fn _open(&self, py: Python<'_>) -> PyResult<()> {
        own_blocks::open(py, &self.held)
    }

    fn __enter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, Self>> {
        let (py, this) = (slf.py(), slf.get());
        this.check(py)?;

        let statement = frame(py).map(stop_on_loss::statement_of).transpose()?;
        let watch = this.open_block(py, statement.map(|(_, stop)| stop))?;
        *locked(&this.watch) = watch;
        Ok(slf)
    }

    #[pyo3(signature = (_kind, error, _traceback))]
    fn __exit__(
        &self,
        _kind: &Bound<'_, PyAny>,
        error: &Bound<'_, PyAny>,
        _traceback: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        let watch = locked(&self.watch).take();
        self.end_block(watch.as_deref(), error, false)
    }

    fn __aenter__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        slf.get().check(slf.py())?;
        let watch = slf.get().open_block(slf.py(), Some(Stop::CancelTask))?;
        *locked(&slf.get().watch) = watch;
        resolved(slf.py(), slf)
    }

    #[pyo3(signature = (kind, error, _traceback))]
    fn __aexit__(
        &self,
        kind: &Bound<'_, PyAny>,
        error: &Bound<'_, PyAny>,
        _traceback: &Bound<'_, PyAny>,
    ) -> PyResult<Py<Done>> {
        let watch = locked(&self.watch).take();
        self.end_block(watch.as_deref(), error, true)?;
        done(kind.py())
    }

    fn __repr__(&self) -> String {
        let tokens = self.tokens();
        let names = tokens.iter().map(|token| format!(" {}", describe(token)));
        format!(
            "<sluice.Slots{}: {}>",
            names.collect::<String>(),
            self.state()
        )
    }
}
