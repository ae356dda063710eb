//! Persistent faults: long-lived failures, and benign conditions, that must not affect unrelated
//! requests.
//!
//! The nemesis ([`super::nemesis`]) stops before liveness is checked, but persistent faults
//! continue, and unaffected requests must be served normally. Each kind is named so that a run can
//! enable it alone. They are selected with a separate random number generator.

use crate::rng::Rng;

/// A kind of persistent fault.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, clap::ValueEnum)]
pub enum PersistentFault {
    /// Init containers run long or fail, kubelets reject pods, and `kubectl debug` requests a missing image.
    Kubelets,
    /// Patches to one tenant's pods are rejected, during its limit's recount and afterwards.
    Rejections,
    /// The admission webhook of one tenant's namespace hangs while many of its pods are being granted.
    Hanging,
    /// A limit with many waiters is edited continuously from its creation.
    Edits,
    /// Responses have a `Date` that is two hours ahead or behind, for a few seconds.
    Dates,
    /// The API server is unavailable for minutes.
    Outage,
    /// Holders write a `renew.time` that the schema accepts but no reader can parse.
    Renewals,
}

impl PersistentFault {
    /// All kinds.
    pub const ALL: [Self; 7] = [
        Self::Kubelets,
        Self::Rejections,
        Self::Hanging,
        Self::Edits,
        Self::Dates,
        Self::Outage,
        Self::Renewals,
    ];

    /// Returns the persistent faults of a seed. Only every fourth seed has any, each with a chance of one in three, because
    /// they make a run three times as long.
    pub(super) fn of(seed: u64) -> Vec<Self> {
        let mut rng = Rng::new(seed ^ 0x7a0b_1e55);
        if !seed.is_multiple_of(4) {
            return Vec::new();
        }
        Self::ALL.into_iter().filter(|_| rng.one_in(3)).collect()
    }
}
