//! Extrapolates rate limit usage. A status holds the usage at the time it was written, so the
//! refill since then is computed here.

use crate::cli::query::read::limits;
use crate::ledger::{GrantedLease, LimitObject, Micros};

/// A limit or lock, and the time at which it was observed.
pub(crate) struct ObservedLimit {
    limit: LimitObject,
    at: Micros,
}

impl ObservedLimit {
    pub(crate) fn new(limit: LimitObject, at: Micros) -> Self {
        Self { limit, at }
    }

    /// Returns the limit as it was observed.
    pub(super) fn observed(&self) -> &LimitObject {
        &self.limit
    }

    /// Returns whether this limit issued a grant after it was observed.
    pub(super) fn predates(&self, grant: &GrantedLease) -> bool {
        let status = self.limit.status.read();
        self.limit.key == grant.limit
            && status.is_some_and(|status| status.last_token < grant.token)
    }

    /// Returns the limit, refilled up to `now`.
    pub(crate) fn as_of(&self, now: Micros) -> LimitObject {
        limits::advance(self.limit.clone(), now.since(self.at))
    }
}
