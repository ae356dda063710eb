//! The names of the bugs that `tests/sdk-sim` enables, to prove that its checks can fail.
//!
//! The bugs themselves are in `tests/seeded-bugs/client.patch`, which `.ci/seeded-bugs` applies to a copy.

/// A deliberate bug in the SDK. Only a patched build contains it.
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
    /// `gpu` and `NAMESPACE/gpu` are different limits to the client.
    KeysNotResolved,
    /// A call does not pay the client's debt.
    DebtDropped,
    /// A back-off affects the client's own takes only once the ledger has granted it.
    BackOffNotLocal,
    /// An allotment that is marked as contended is retained, however little it is used.
    UnderusedAllotmentRetained,
    /// A request waits in the process behind pending claims that arrived after it.
    LaterClaimsCountAsAhead,
    /// A try-once claim is created while the client's own release is in flight.
    TryOnceOvertakesRelease,
    /// A claim that timed out or was denied is left for the controller to delete.
    EndedClaimRetained,
    /// A request with an `id` takes a claim over even if it cannot wait for the predecessor.
    TakeoverCannotFinish,
    /// A take is accepted however long its grant was delayed by the network.
    TransitTimeIgnored,
    /// The lock manager does not retry its requests.
    LockRequestNotRetried,
    /// The wait for the controller's report includes the time that the create took.
    ReportDeadlineFixed,
    /// Pools never yield claims to each other. Progress must not depend on that optimisation.
    NoLocalEviction,
}
