//! Pairs each `__enter__` with its `__exit__`, even when many threads, tasks and generators enter
//! the same object.
//!
//! `with` and `ExitStack` both look up `__exit__` just before they call `__enter__`, and retain the
//! result until the block ends. So `__exit__` is a descriptor that returns a new [`Exit`] with a
//! new ID for each lookup, and `__enter__` registers its slots under that ID. The block then
//! releases its own slots from any thread or task. If the [`Exit`] of a `with` statement is
//! destroyed without being called, the block can never resume.
//!
//! All of this is native code, so a signal handler cannot raise between the end of a block and the
//! release. Tested by `tests/test_blocks.py` and `tests/test_model.py`.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::cancel_on_loss::Watch;
use crate::ready::{done, resolved};
use crate::site::{Site, code_of, frame, in_destructor, is_in_contextlib, line_of, warn};
use crate::slots::Slots;
use crate::stop_on_loss::{self, Stop};
use crate::wait::{os_thread, raise_pending};
use crate::with_blocks::{self, Entry};

/// The most recent lookup of `__exit__` on a thread.
#[derive(Clone, Copy)]
struct Lookup {
    id: u64,
    frame: usize,
    by: LookupBy,
}

/// The context that `__enter__` must match, so that an unrelated lookup, as in
/// `stack.push(request)`, is not paired.
#[derive(Clone, Copy, PartialEq)]
enum LookupBy {
    /// A lookup on an instance, at this line.
    Instance { owner: usize, line: Option<i32> },
    /// A lookup on the class, in this function.
    Class { code: Option<usize> },
}

thread_local! {
    static LOOKUP: Cell<Option<Lookup>> = const { Cell::new(None) };
}

/// Returns an ID that no entry has.
fn next_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl LookupBy {
    fn class(frame: &Bound<'_, PyAny>) -> Self {
        let code = code_of(frame).map(|code| code.as_ptr().addr());
        Self::Class { code }
    }
}

impl Lookup {
    /// Returns whether a `with` statement made this lookup: on the instance, at the line that enters.
    fn is_by_statement(
        &self,
        owner: &Bound<'_, PyAny>,
        frame: &Bound<'_, PyAny>,
        site: &Site,
    ) -> bool {
        let statement = LookupBy::Instance {
            owner: owner.as_ptr().addr(),
            line: Some(site.line()),
        };
        self.frame == frame.as_ptr().addr() && self.by == statement
    }

    /// Returns whether the exit stack that enters from `frame` made this lookup.
    fn is_by_stack(&self, entered: &Bound<'_, PyAny>, frame: &Bound<'_, PyAny>) -> bool {
        match self.by {
            // Since Python 3.15, `contextlib` makes the lookup in a nested call.
            LookupBy::Instance { owner, .. } => {
                owner == entered.as_ptr().addr() && is_in_contextlib(frame)
            }
            // Python 3.14 and `unittest` make it in the function that enters.
            LookupBy::Class { .. } => {
                self.frame == frame.as_ptr().addr() && self.by == LookupBy::class(frame)
            }
        }
    }
}

/// The class of the object that a block enters.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum OwnerKind {
    Request,
    Lock,
}

/// The class attribute `__exit__` or `__aexit__` of requests and locks.
#[pyclass(frozen, module = "sluice._sluice")]
pub(crate) struct ExitDescriptor {
    pub(crate) kind: OwnerKind,
    pub(crate) is_async: bool,
}

#[pymethods]
impl ExitDescriptor {
    fn __get__(&self, instance: &Bound<'_, PyAny>, _class: &Bound<'_, PyAny>) -> Exit {
        let id = next_id();
        let owner = Some(instance).filter(|instance| !instance.is_none());
        LOOKUP.set(frame(instance.py()).map(|frame| Lookup {
            id,
            frame: frame.as_ptr().addr(),
            by: match owner {
                Some(owner) => LookupBy::Instance {
                    owner: owner.as_ptr().addr(),
                    line: line_of(&frame),
                },
                None => LookupBy::class(&frame),
            },
        }));

        Exit {
            id,
            owner: owner.map(|owner| owner.clone().unbind()),
            kind: self.kind,
            is_async: self.is_async,
        }
    }
}

/// The `__exit__` or `__aexit__` method of one block.
#[pyclass(frozen, module = "sluice._sluice")]
pub(crate) struct Exit {
    id: u64,
    /// `None` after a lookup on the class: the first argument is then the owner.
    owner: Option<Py<PyAny>>,
    kind: OwnerKind,
    is_async: bool,
}

#[pymethods]
impl Exit {
    #[pyo3(signature = (*arguments))]
    fn __call__(&self, arguments: &Bound<'_, PyTuple>) -> PyResult<Py<PyAny>> {
        type Any<'py> = Bound<'py, PyAny>;
        let py = arguments.py();
        let (owner, error) = match &self.owner {
            Some(owner) => {
                let (_, error, _): (Any<'_>, Any<'_>, Any<'_>) = arguments.extract()?;
                (owner.bind(py).clone(), error)
            }
            None => {
                let (owner, _, error, _): (Any<'_>, Any<'_>, Any<'_>, Any<'_>) =
                    arguments.extract()?;
                (owner, error)
            }
        };

        let end = |entry: Option<Entry>| match entry {
            Some(entry) => {
                entry
                    .slots
                    .get()
                    .end_block(entry.watch.as_deref(), &error, self.is_async)
            }
            None => Err(not_acquired(&owner, self.kind)),
        };
        let is_ours = |entry: &Entry| entry.owner.is(&owner);
        match with_blocks::remove_if(self.id, is_ours) {
            Some(entry) => end(Some(entry))?,
            None => with_blocks::release_any(&owner, end)?,
        }

        if !self.is_async {
            return Ok(py.None());
        }
        if self.kind == OwnerKind::Request {
            return Ok(done(py)?.into_any());
        }
        // As with `asyncio.Lock`, the result can be passed to `create_task`.
        Ok(resolved(py, py.None())?.unbind())
    }
}

impl Drop for Exit {
    fn drop(&mut self) {
        let id = self.id;
        if LOOKUP.get().is_some_and(|lookup| lookup.id == id) {
            LOOKUP.set(None);
        }
        let Some(mut entry) = with_blocks::remove_if(id, |_| true) else {
            return;
        };

        if entry.is_scoped {
            let cause = "the block was destroyed while it was suspended; close generators with contextlib.aclosing()";
            in_destructor(|py| entry.slots.get().held().abandon(py, cause));
        } else {
            // The stack was discarded, as after `pop_all()`. The application calls `__exit__` directly.
            entry.is_reserved = false;
            with_blocks::insert(id, entry);
        }
    }
}

/// Returns the error for a release that has nothing to release.
pub(crate) fn not_acquired(owner: &Bound<'_, PyAny>, kind: OwnerKind) -> PyErr {
    let if_dropped = match kind {
        OwnerKind::Request => "",
        OwnerKind::Lock => {
            ". If that object is gone, exit the process or restart the notebook's kernel to free the lock"
        }
    };
    PyRuntimeError::new_err(format!(
        "cannot release {owner}: it is not acquired; release it once for each acquisition, \
         through the object that acquired{if_dropped}"
    ))
}

fn warn_of_unpaired_stack(owner: &Bound<'_, PyAny>, is_async: bool) -> PyResult<()> {
    let exit = owner.getattr(if is_async { "__aexit__" } else { "__exit__" })?;
    // A subclass that overrides the method releases by caller on every interpreter.
    if !exit.is_instance_of::<Exit>() {
        return Ok(());
    }

    let message = format!(
        "cannot pair {owner} with its exit stack on this version of Python, so closing the stack \
         may release the slots of another block that entered the same object; create a separate \
         request or lock for each stack, or upgrade Sluice"
    );
    warn(owner.py(), &message)
}

/// An acquisition that becomes an [`Entry`] when its slots are granted.
pub(crate) struct Entering {
    id: u64,
    owner: Py<PyAny>,
    /// Address of the frame that runs the `with` statement, if there is one.
    frame: Option<usize>,
    site: Option<Site>,
    /// See [`Entry::is_reserved`].
    is_reserved: bool,
    is_scoped: bool,
}

impl Entering {
    /// Starts an acquisition that no [`Exit`] is paired with.
    pub(crate) fn unpaired(owner: &Bound<'_, PyAny>) -> Self {
        Self {
            id: next_id(),
            owner: owner.clone().unbind(),
            frame: None,
            site: Site::of_application(owner.py()),
            is_reserved: false,
            is_scoped: false,
        }
    }

    /// Starts a block. Must be the first step of `__enter__`, before other code can look up an `__exit__`.
    ///
    /// Warns if `contextlib` enters a block that cannot be paired. Fails if a filter turns that into an error.
    pub(crate) fn block(
        owner: &Bound<'_, PyAny>,
        kind: OwnerKind,
        is_async: bool,
    ) -> PyResult<Self> {
        let py = owner.py();
        let lookup = LOOKUP.take();
        let Some(frame) = frame(py) else {
            return Ok(Self::unpaired(owner));
        };

        // A lock can be released inside its block, by any thread.
        let is_reserved = kind == OwnerKind::Request;
        if let Some(lookup) = lookup
            && let Some(site) = Site::of(&frame)
            && lookup.is_by_statement(owner, &frame, &site)
        {
            return Ok(Self {
                id: lookup.id,
                owner: owner.clone().unbind(),
                frame: Some(lookup.frame),
                site: Some(site),
                is_reserved,
                is_scoped: true,
            });
        }

        let unpaired = Self::unpaired(owner);
        if let Some(lookup) = lookup
            && lookup.is_by_stack(owner, &frame)
        {
            // A stack that is discarded after `pop_all()` must release nothing. Only an asynchronous generator can be
            // destroyed without closing its stacks.
            let is_scoped = unpaired
                .site
                .as_ref()
                .is_some_and(|site| site.is_in_async_generator(py));
            return Ok(Self {
                id: lookup.id,
                is_reserved,
                is_scoped,
                ..unpaired
            });
        }

        if is_in_contextlib(&frame) {
            warn_of_unpaired_stack(owner, is_async)?;
        }
        Ok(unpaired)
    }

    /// Opens the block of an `__enter__` with the granted slots. If this fails, nothing is registered.
    pub(crate) fn open(mut self, slots: &Bound<'_, Slots>) -> PyResult<()> {
        let py = slots.py();
        // Python 3.14 would raise a pending exception just after `__enter__`, and never call `__exit__`.
        raise_pending(py)?;

        let statement = self.frame.and_then(|_| frame(py));
        let (statement, stop) = statement
            .map(stop_on_loss::statement_of)
            .transpose()?
            .unzip();
        self.frame = statement.map(|frame| frame.as_ptr().addr());
        self.register(slots, slots.get().open_block(py, stop)?)
    }

    /// Like [`Entering::open`], for `__aenter__`.
    pub(crate) fn open_async(self, slots: &Bound<'_, Slots>) -> PyResult<()> {
        let watch = slots.get().open_block(slots.py(), Some(Stop::CancelTask))?;
        self.register(slots, watch)
    }

    /// Registers the granted slots.
    pub(crate) fn register(
        self,
        slots: &Bound<'_, Slots>,
        watch: Option<Arc<Watch>>,
    ) -> PyResult<()> {
        let py = slots.py();
        let is_private = self.is_reserved && self.frame.is_some();
        let caller = (!is_private).then(|| with_blocks::caller(py)).transpose()?;
        // A watch has already found the task, which can cost a system call.
        let task = match &watch {
            Some(watch) => Some(watch.task_id),
            None => with_blocks::task_id(py)?,
        };

        let entry = Entry {
            task,
            slots: slots.clone().unbind(),
            watch,
            owner: self.owner,
            frame: self.frame,
            thread: os_thread(),
            caller,
            is_reserved: self.is_reserved,
            is_scoped: self.is_scoped,
        };
        slots.get().held().set_site(self.site);
        with_blocks::insert(self.id, entry);
        Ok(())
    }
}
