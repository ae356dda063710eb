//! Slots that are held, until they are released or lost.

use std::sync::{Arc, Mutex};

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyTuple;
use sluice::client::{self, Belief, Loss, Token};

use crate::errors::{exception, invalid, lost, not_released};
use crate::held::{Held, describe};
use crate::pending::{Pending, pending, settled};
use crate::ready::{Done, done, given};
use crate::site::{Site, in_destructor};
use crate::watch::{Watch, note};
use crate::{locked, logs};

/// Slots and locks that are held. Garbage collection releases them, with a `RuntimeWarning`.
#[pyclass(frozen, module = "sluice")]
pub(crate) struct Slots {
    held: Arc<Held>,
    /// Set while this object is used in a block of `async with`.
    watch: Mutex<Option<Arc<Watch>>>,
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

    /// Releases the slots without waiting for an answer. Returns how they were lost, if they were.
    fn end(&self) -> Option<Loss> {
        self.held.take()?.check().err()
    }

    /// Ends a block, with its error or `None`. That error goes on to the caller. Slots that were lost are an error of
    /// their own.
    pub(crate) fn end_block(
        &self,
        watch: Option<&Watch>,
        error: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        let py = error.py();
        let error = Some(error).filter(|error| !error.is_none());
        // First, because a signal handler can raise in any of the later steps.
        let ended = self.end();
        let is_our_cancel = watch.map_or(Ok(false), |watch| watch.end(py, error))?;
        // Inside `logging`, the exception of a pending signal would be swallowed.
        py.check_signals()?;
        logs::flush(py);
        match ended {
            Some(loss) if error.is_none() || is_our_cancel => {
                let lost = lost(py, &loss);
                lost.set_cause(py, error.map(|error| PyErr::from_value(error.clone())));
                Err(lost)
            }
            _ => Ok(()),
        }
    }

    /// What is held, with its tokens.
    pub(crate) fn tokens(&self) -> Vec<Token> {
        self.read(client::Slots::tokens).unwrap_or_default()
    }

    fn read<T>(&self, read: impl FnOnce(&client::Slots) -> T) -> Option<T> {
        self.held.read(read)
    }

    /// Why there are no slots to check.
    fn absent(&self, py: Python<'_>) -> PyErr {
        let why = match self.held.is_released() {
            false => {
                "the parent of this process holds these slots: acquire again in the forked child"
            }
            true => "these slots were given back",
        };
        exception(py, "SlotsLost", why)
    }

    /// Releases the slots, and waits until that was acknowledged.
    pub(crate) fn releasing(&self) -> Pending {
        let held = self.held.take();
        let released = async move {
            match held {
                Some(slots) => slots.release().await,
                None => Ok(()),
            }
        };
        pending(released, |py, released| {
            logs::flush(py);
            released.map_err(|error| not_released(py, &error))?;
            Ok(py.None())
        })
    }

    /// Waits until the slots are lost.
    fn loss(&self, py: Python<'_>) -> PyResult<Pending> {
        let losing = self.read(client::Slots::lost);
        let losing = losing.ok_or_else(|| self.absent(py))?;
        Ok(pending(losing, |py, loss| {
            Ok(lost(py, &loss).into_value(py).into_any())
        }))
    }
}

#[pymethods]
impl Slots {
    /// Raises `SlotsLost` once others may have them. Reads the clock, and asks no server.
    fn check(&self, py: Python<'_>) -> PyResult<()> {
        match self.read(client::Slots::check) {
            Some(Ok(())) => Ok(()),
            Some(Err(loss)) => Err(lost(py, &loss)),
            None => Err(self.absent(py)),
        }
    }

    /// `held`, `suspect` (renewals fail: start nothing new), `lost`, or `released`.
    #[getter]
    fn state(&self) -> &'static str {
        match self.read(client::Slots::state) {
            Some(Belief::Held) => "held",
            Some(Belief::Suspect) => "suspect",
            Some(Belief::Lost) => "lost",
            None => "released",
        }
    }

    /// The fencing token of a limit or lock.
    fn token(&self, key: &str) -> Option<i64> {
        self.read(|slots| slots.token(key)).flatten()
    }

    /// What is held: a `Grant` for each limit and lock.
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

    /// What was asked for with `if_missing="ignore"` and does not exist.
    #[getter]
    fn missing<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let missing = self.read(client::Slots::missing).unwrap_or_default();
        PyTuple::new(py, missing.into_iter().map(|wanted| wanted.key))
    }

    /// Name of its claim in the cluster.
    #[getter]
    fn claim(&self) -> Option<String> {
        self.read(client::Slots::claim).flatten()
    }

    /// Gives them back, and waits until that was confirmed. A second time does nothing.
    fn release(&self, py: Python<'_>) -> PyResult<()> {
        self.releasing().wait(py).map(drop)
    }

    /// The same in asyncio.
    fn arelease<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        settled(py, self.releasing())
    }

    /// Waits in asyncio until they are lost: the `SlotsLost` that `check()` would raise then.
    fn lost<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        settled(py, self.loss(py)?)
    }

    /// Ends this object and keeps the slots until their lease has expired, or `resume` takes them up with the text that this
    /// returns, here or in another process. Ask with `own_claim=True` or an `id`.
    fn detach(&self, py: Python<'_>) -> PyResult<String> {
        let Some(slots) = self.held.take() else {
            return Err(self.absent(py));
        };
        match slots.detach() {
            Ok(claim) => serde_json::to_string(&claim).map_err(invalid),
            Err(slots) => {
                self.held.restore(slots);
                let why = "other code of this program may use the same claim: acquire with own_claim=True, or with an id";
                Err(invalid(why))
            }
        }
    }

    /// Gives them back without waiting, and says nothing if they are lost.
    fn _end(&self) {
        self.end();
    }

    /// Releases them with a warning that names the line that acquired.
    fn _abandon(&self, py: Python<'_>, cause: &str) -> PyResult<()> {
        self.held.abandon(py, cause)
    }

    fn __enter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, Self>> {
        slf.get().check(slf.py())?;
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
        self.end_block(watch.as_deref(), error)
    }

    fn __aenter__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        slf.get().check(slf.py())?;
        let watch = note(slf.py(), &slf.get().held)?;
        *locked(&slf.get().watch) = watch;
        given(slf.py(), slf)
    }

    #[pyo3(signature = (kind, error, traceback))]
    fn __aexit__(
        &self,
        kind: &Bound<'_, PyAny>,
        error: &Bound<'_, PyAny>,
        traceback: &Bound<'_, PyAny>,
    ) -> PyResult<Py<Done>> {
        self.__exit__(kind, error, traceback)?;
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
