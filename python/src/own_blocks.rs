//! The open blocks of the calling code. The SDK keeps renewing the expired claim of an open block, and
//! that code must not wait behind this claim when it acquires again.
//!
//! A context variable lists the blocks, so they belong to the thread, greenlet or task that entered
//! them, and to the tasks that it starts. Tested by `tests/test_loss.py`.

use std::sync::{Arc, Weak};

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use sluice_client::{self as client, Retention};

use crate::held::Held;

/// The value of the context variable. It is never reset, because a block can end in another context.
#[pyclass(frozen, module = "sluice._sluice")]
struct OwnBlocks(Vec<Weak<Held>>);

fn variable(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static VARIABLE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let create = || {
        py.import("contextvars")?
            .call_method1("ContextVar", ("sluice.blocks",))
            .map(Bound::unbind)
    };
    Ok(VARIABLE.get_or_try_init(py, create)?.bind(py))
}

/// Returns the slots of the caller's open blocks.
fn current(py: Python<'_>) -> PyResult<Vec<Arc<Held>>> {
    let value = variable(py)?.call_method1(intern!(py, "get"), (py.None(),))?;
    let Ok(blocks) = value.cast::<OwnBlocks>() else {
        return Ok(Vec::new());
    };
    let alive = blocks.get().0.iter().filter_map(Weak::upgrade);
    Ok(alive.filter(|held| !held.is_released()).collect())
}

/// Records that the caller has opened a block with these slots, which lasts until they are released.
pub(crate) fn open(py: Python<'_>, held: &Arc<Held>) -> PyResult<()> {
    held.read(|slots| slots.set_retention(Retention::UntilReleased));

    let current = current(py)?;
    let others = current.iter().filter(|other| !Arc::ptr_eq(other, held));
    let blocks = OwnBlocks(others.chain([held]).map(Arc::downgrade).collect());
    variable(py)?
        .call_method1(intern!(py, "set"), (blocks,))
        .map(drop)
}

/// Releases the claims of the caller's blocks that have lost slots which it is about to request.
pub(crate) fn release_lost(
    py: Python<'_>,
    is_requested: impl Fn(&client::Slots) -> bool,
) -> PyResult<()> {
    for held in current(py)? {
        held.read(|slots| {
            if slots.check().is_err() && is_requested(slots) {
                slots.release_if_lost();
            }
        });
    }
    Ok(())
}
