//! Bugs that `tests/workloads` enables to prove that its checks can fail.

/// A deliberate bug in the SDK. It has no effect without the `testing` feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeededBug {
    /// A pooled claim stays marked as idle in the idle-claims file while it is in use.
    UseNotRecorded,
    /// Credit from a refund never expires.
    CreditNeverExpires,
    /// A take is accepted however long after its grant the caller is polled.
    LateTakeAccepted,
    /// A newly granted claim is released unused if another pool is waiting for its limit.
    GrantReleasedUnused,
    /// Every waiting acquisition creates its claim immediately.
    UnboundedPendingClaims,
    /// A pooled claim with slot names ignores recalls, so it keeps a paused name.
    PausedNameReused,
}
