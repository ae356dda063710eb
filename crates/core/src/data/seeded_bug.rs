//! Bugs that tests enable in a ledger to prove that their checks can fail.

use super::ids::Name;

/// A deliberate bug in the ledger. It has no effect without the `testing` feature.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LedgerBug {
    /// A pooled claim is not recalled when its limit is edited or deleted.
    ChangeNotRecalled,
    /// Pooled claims are not recalled for a request that has been blocked for a quantum.
    WaitNotRecalled,
    /// Allotments are not marked as contended.
    AllotmentsNotMarked,
    /// A take with `minSlots` waits for all of its `slots`.
    TakeNotSized,
    /// A back-off is granted, but suspends nothing.
    BackOffIgnored,
    /// An allotment that exceeds its namespace's share waits instead of being denied.
    AllotmentWaitsForShare,
    /// No claim is chosen for an early recall. Progress must not depend on that optimisation.
    NoEarlyRecall,
    /// A request that another limit blocks never reserves.
    OvertakersIgnored,
    /// A request that another limit blocks always reserves.
    EveryHolderOvertakes,
    /// An overtaker counts for as long as it holds its slots.
    OvertakersNeverExpire,
    /// Namespaces that hold equally many slots of a fair limit are served by age.
    NoTurns,
    /// A request reserves slots although it cannot fit beside long-running workloads.
    ServicesIgnored,
    /// A request keeps its worker active while it waits for another full family.
    WorkersNeverYield,
    /// A worker grants by its own spec, whatever its family prescribes.
    WorkerSpecTrusted,
    /// A grant record omits how each lease was reached, so a holder's family is inferred.
    MembershipNotRecorded,
    /// `maxWorkers` also counts the workers that limit nobody.
    EveryWorkerCounted,
}

impl LedgerBug {
    const ALL: [Self; 16] = [
        Self::ChangeNotRecalled,
        Self::WaitNotRecalled,
        Self::AllotmentsNotMarked,
        Self::TakeNotSized,
        Self::BackOffIgnored,
        Self::AllotmentWaitsForShare,
        Self::NoEarlyRecall,
        Self::OvertakersIgnored,
        Self::EveryHolderOvertakes,
        Self::OvertakersNeverExpire,
        Self::NoTurns,
        Self::ServicesIgnored,
        Self::WorkersNeverYield,
        Self::WorkerSpecTrusted,
        Self::MembershipNotRecorded,
        Self::EveryWorkerCounted,
    ];

    /// Returns the process ID that enables this bug, so that no public configuration needs a field
    /// for it.
    pub fn process(self) -> String {
        format!("bug{self:?}")
    }

    /// Returns the bug that this process ID, or a prefix of it, enables.
    pub(crate) fn of(process: &Name) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|bug| cfg!(feature = "testing") && process.as_str().starts_with(&bug.process()))
    }
}
