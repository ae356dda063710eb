//! Persistent faults: long-lived failures, and benign conditions, that must not affect unrelated
//! requests.
//!
//! The nemesis ([`super::nemesis`]) stops before liveness is checked, but persistent faults
//! continue, and unaffected requests must be served normally. Each kind is named so that a run can
//! enable it alone. They are selected with a separate random number generator.

use crate::rng::Rng;

/// A kind of trouble.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, clap::ValueEnum)]
pub enum PersistentFault {
    /// Pods have init containers that run long or fail, kubelets refuse pods, `kubectl debug` asks for a missing image.
    Kubelets,
    /// The pods of one tenant take no patch, while its limit is fenced and after.
    Refusals,
    /// The admission webhook of one tenant's namespace does not answer, while many of its pods are let go.
    Hanging,
    /// A limit for which many wait is edited again and again from its creation on.
    Edits,
    /// Answers carry a `Date` that is two hours ahead or behind, for seconds.
    Dates,
    /// The API server is away for minutes.
    Outage,
    /// Holders write a `renew.time` that the schema takes and no reader understands.
    Renewals,
}

impl PersistentFault {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::Kubelets,
        Self::Refusals,
        Self::Hanging,
        Self::Edits,
        Self::Dates,
        Self::Outage,
        Self::Renewals,
    ];

    /// The troubles of a seed. Every fourth seed has some, each with a chance of one in three, because they make a run three
    /// times as long.
    pub(super) fn of(seed: u64) -> Vec<Self> {
        let mut rng = Rng::new(seed ^ 0x7a0b_1e55);
        if !seed.is_multiple_of(4) {
            return Vec::new();
        }
        Self::ALL.into_iter().filter(|_| rng.one_in(3)).collect()
    }
}
