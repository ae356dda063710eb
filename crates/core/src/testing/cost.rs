//! A deterministic measure of work: the number of comparisons of UIDs and names.
//!
//! Every lookup of a request, lease or limit compares them, so a loop over holders is counted
//! wherever it is added.

use std::cell::Cell;

thread_local! {
    static COMPARISONS: Cell<u64> = const { Cell::new(0) };
}

pub(crate) fn count_comparison() {
    COMPARISONS.set(COMPARISONS.get() + 1);
}

/// Returns the result of `work`, and the number of comparisons that it made.
pub(crate) fn measure<T>(work: impl FnOnce() -> T) -> (T, u64) {
    let before = COMPARISONS.get();
    let result = work();
    (result, COMPARISONS.get() - before)
}
