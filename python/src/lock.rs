//! The native base class of `sluice.Lock`: the methods that a signal handler must not interrupt.
//!
//! As with `threading.Lock`, `with` and `acquire()` are interchangeable: they share one registry in
//! `with_blocks`. Tested by `tests/test_locks.py`.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::exit::{Entering, ExitDescriptor, OwnerKind, not_acquired};
use crate::pending::{Pending, settled};
use crate::request::Request;
use crate::slots::Slots;
use crate::with_blocks::{self, Entry};

/// Base class of `sluice.Lock`, which provides the attribute `_request`.
#[pyclass(frozen, subclass, module = "sluice._sluice")]
pub(crate) struct LockBase;

fn request<'py>(lock: &Bound<'py, LockBase>) -> PyResult<Bound<'py, Request>> {
    Ok(lock.getattr(intern!(lock.py(), "_request"))?.cast_into()?)
}

/// Starts a release, which completes even if the result is dropped.
fn releasing(lock: &Bound<'_, LockBase>) -> PyResult<Pending> {
    with_blocks::release_any(lock, |entry: Option<Entry>| {
        let entry = entry.ok_or_else(|| not_acquired(lock, OwnerKind::Lock))?;
        let releasing = entry.slots.get().releasing();
        if let Some(watch) = &entry.watch {
            watch.end(lock.py(), None)?;
        }
        Ok(releasing)
    })
}

#[pymethods]
impl LockBase {
    #[new]
    #[pyo3(signature = (*_arguments, **_keywords))]
    fn new(_arguments: &Bound<'_, PyTuple>, _keywords: Option<&Bound<'_, PyAny>>) -> Self {
        Self
    }

    fn __enter__(slf: &Bound<'_, Self>) -> PyResult<Option<Py<Slots>>> {
        let entering = Entering::block(slf, OwnerKind::Lock, false)?;
        Request::enter(&request(slf)?, entering)
    }

    #[classattr]
    fn __exit__() -> ExitDescriptor {
        ExitDescriptor {
            kind: OwnerKind::Lock,
            is_async: false,
        }
    }

    fn __aenter__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let entering = Entering::block(slf, OwnerKind::Lock, true)?;
        Request::enter_async(&request(slf)?, entering)
    }

    #[classattr]
    fn __aexit__() -> ExitDescriptor {
        ExitDescriptor {
            kind: OwnerKind::Lock,
            is_async: true,
        }
    }

    /// Releases the caller's acquisition, or else the oldest one. Raises `SlotsLost` if that was lost, and
    /// `RuntimeError` if there is none.
    fn release(slf: &Bound<'_, Self>) -> PyResult<()> {
        releasing(slf)?.wait(slf.py()).map(drop)
    }

    /// Like `release()`, for asyncio.
    fn arelease<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        settled(slf.py(), releasing(slf)?)
    }

    /// Retains acquired slots, and this object, until they are released.
    fn _retain(slf: &Bound<'_, Self>, slots: &Bound<'_, Slots>) -> PyResult<()> {
        Entering::unpaired(slf).register(slots, None)
    }

    /// Returns whether this object is acquired, for `threading.Condition`.
    fn _is_owned(slf: &Bound<'_, Self>) -> bool {
        with_blocks::has_entry(slf)
    }
}
