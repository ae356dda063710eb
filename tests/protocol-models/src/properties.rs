//! Names of the checked properties, numbered after the invariants in docs/internals/design.md 5.2.

/// Nothing is granted beyond the slots.
pub(crate) const FITS: &str = "invariant 1: leases fit the slots";
/// One lease for each limit and holder.
pub(crate) const ONE_EACH: &str = "invariant 2: one lease for each limit and holder";
/// A gate opens only when all leases are durable (3), and they stay until the holder terminates (4).
pub(crate) const STAYS: &str = "invariants 3 and 4: a running holder has its leases";
/// The purpose of invariants 1 to 4. With deletion, re-creation and mode changes, it is invariant 9.
pub(crate) const RUN: &str = "invariants 1, 3 and 9: running holders fit the slots";
/// Every request runs and terminates.
pub(crate) const ALL_END: &str = "all requests have run and terminated";
/// An aborted request can still be granted.
pub(crate) const RUNS_AFTER_ABORT: &str = "a pod runs after an abort";
/// For claims: a slot is never granted to another holder while its holder considers the lease valid.
pub(crate) const EXCLUSIVE: &str = "invariants 7 and 8: no holder uses a slot that was passed on";
