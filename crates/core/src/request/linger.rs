//! Typed view of [`Lease::linger`], which determines what happens to a lease whose holder vanishes.

use crate::data::{Amount, Lease, LeaseTerms, ReleasePolicy, Span};
use crate::limit::Limit;

/// What happens to a lease when its holder vanishes without releasing it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Linger {
    /// The lease specifies nothing; the limit's release policy applies.
    Unspecified,
    /// If the pod has vanished, it had terminated, even if no controller was running at the time.
    ///
    /// Used on limits that require proof of termination. The pod gets our finalizer when its gate
    /// opens, and the finalizer is removed only after termination is confirmed. Stored as a zero
    /// duration, which has this meaning only for pods.
    VanishesTerminated,
    /// The lease remains for this long. For a pod or Job, that includes the settling time.
    For(Span),
}

impl Linger {
    /// Decodes the value stored in a lease.
    pub(super) fn of(lease: &Lease) -> Self {
        match lease.linger {
            None => Self::Unspecified,
            Some(Span(0)) => Self::VanishesTerminated,
            Some(span) => Self::For(span),
        }
    }

    /// Returns the value for a new lease on `limit`. A rate lease is removed immediately, so it has
    /// none. Only the lock delay of `limit` applies, not that of the request's other limits.
    pub(super) fn for_grant(terms: Option<LeaseTerms>, amount: Amount, limit: &Limit) -> Self {
        let spec = limit.spec();
        let requires_proof = spec.is_some_and(|spec| spec.release == ReleasePolicy::Confirmed);
        match (amount, terms) {
            (Amount::Rate(_), _) => Self::Unspecified,
            (_, Some(terms)) => {
                let lock_delay = spec.map_or(Span(0), |spec| spec.lock_delay);
                let terms = LeaseTerms {
                    lock_delay,
                    ..terms
                };
                Self::For(terms.linger())
            }
            (_, None) if requires_proof => Self::VanishesTerminated,
            (_, None) => Self::Unspecified,
        }
    }

    /// Returns the value to store in [`Lease::linger`].
    pub(super) fn encode(self) -> Option<Span> {
        match self {
            Self::Unspecified => None,
            Self::VanishesTerminated => Some(Span(0)),
            Self::For(span) => Some(span),
        }
    }
}
