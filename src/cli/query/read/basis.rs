//! Chooses between the snapshot's computation and the controller's statement, for one request.
//!
//! The computation has current figures and finds deadlocks, but is only as complete as the user's
//! permissions. The controller reads everything, but its statement can be minutes old. Every command
//! follows this one choice. Tested in `report/explain/basis_tests.rs` and `tests/it/cli/views/member`.

use super::limits::has_namespace_selector;
use super::snapshot::{Snapshot, Unread};
use crate::cli::query::model::leases;
use crate::cli::query::model::request::Statement;
use crate::ledger::{Cause, LimitKey, Reason, RequestState, RequestStatus, Uid};

/// Something that the snapshot lacks to compute a request's status.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Gap {
    /// A requested limit or lock was not read.
    Limit(LimitKey, Unread),
    /// This limit selects namespaces by labels that the user cannot read.
    Labels(LimitKey),
    /// This limit is absent, but another namespace may share one of that name.
    Search(LimitKey),
    /// This limit has capacity for the request, which unread requests may have reserved.
    Queue(LimitKey),
}

/// Why a request is waiting, according to the dry run or to the controller.
#[derive(Clone, Debug)]
pub(crate) struct Wait<'a> {
    /// [`Reason::Pending`] if nothing is known to block the request.
    pub(crate) reason: Reason,
    /// The limit or lock that blocks the request, if that is known.
    pub(crate) limit: Option<LimitKey>,
    /// The controller's statement, if it is the source of the reason.
    pub(crate) statement: Option<&'a Statement>,
    /// What the dry run lacks. Without a statement, the reason is then incomplete.
    pub(crate) gap: Option<Gap>,
}

impl Wait<'_> {
    /// Returns whether the dry run alone explains the wait.
    pub(crate) fn is_computed(&self) -> bool {
        self.statement.is_none() && self.gap.is_none()
    }
}

impl Snapshot {
    /// Returns why a request is waiting. Composes no text, so it suits long queues.
    pub(crate) fn wait(&self, uid: &Uid) -> Wait<'_> {
        let state = self.state_that_depends_on_limits(uid);
        let gap = state.as_ref().and_then(|state| self.gap(uid, state));
        let statement = state.and(self.statement(uid)).filter(|statement| {
            self.is_known_only_to_controller(uid, statement.reason)
                || gap.as_ref().is_some_and(|gap| gap.is_filled_by(statement))
        });

        let cause = self.cause(uid);
        let computed = cause.as_ref().map_or(Reason::Pending, Cause::code);
        let limit = statement
            .and_then(|statement| statement.limit.as_ref())
            // The statement may predate an edit of the request.
            .filter(|key| self.named_as(uid, key).is_some())
            .or_else(|| cause.as_ref()?.limit())
            .or_else(|| self.only_candidate(uid, gap.as_ref()?));
        Wait {
            reason: statement.map_or(computed, |statement| statement.reason),
            limit: limit.map(|key| self.aliased(key).clone()),
            statement,
            gap,
        }
    }

    /// Returns the limit of a gap, unless another limit of the request may block it just as well.
    fn only_candidate<'a>(&self, uid: &Uid, gap: &'a Gap) -> Option<&'a LimitKey> {
        match gap {
            Gap::Limit(key, _) => {
                let is_only = self.named_limits(uid).iter().all(|named| named == key);
                is_only.then_some(key)
            }
            Gap::Labels(key) | Gap::Search(key) | Gap::Queue(key) => Some(key),
        }
    }

    /// Returns the key by which a request names a limit: the same, its family's or a worker's.
    pub(super) fn named_as(&self, uid: &Uid, key: &LimitKey) -> Option<LimitKey> {
        let is_worker_of = |worker: &LimitKey, family: &LimitKey| {
            worker.parent().is_some_and(|(parent, _)| parent == *family)
        };
        let named = self.named_limits(uid);
        if named.contains(key) {
            return Some(key.clone());
        }
        named
            .into_iter()
            .find(|named| is_worker_of(key, named) || is_worker_of(named, key))
    }

    /// Returns the computed cause of a wait, unless it rests on something that was not read.
    pub(crate) fn cause(&self, uid: &Uid) -> Option<Cause> {
        let state = self.ledger.request_state(uid)?;
        let is_known = self.unread_input(uid, &state).is_none();
        match state {
            RequestState::Waiting(cause) => cause.filter(|cause| is_known || is_own_fault(cause)),
            RequestState::Granting | RequestState::Aborting | RequestState::Held => None,
        }
    }

    /// Like [`Self::cause`], with the message.
    pub(crate) fn computed_wait(&self, uid: &Uid) -> Option<RequestStatus> {
        self.cause(uid)?;
        self.ledger
            .request_status(uid, |limit| !self.is_partly_read(limit))
    }

    /// Returns whether [`Self::wait`] may need a statement other than that of a rejected write.
    pub(super) fn needs_statement(&self, uid: &Uid) -> bool {
        self.wait(uid).gap.is_some() || self.may_miss_back_off(uid)
    }

    fn statement(&self, uid: &Uid) -> Option<&Statement> {
        let event = self.events.get(uid).and_then(|events| events.of_wait());
        let status = self.requests.get(uid)?.reported.as_ref();
        event.or(status.filter(|status| !status.reason_name.is_empty()))
    }

    fn state_that_depends_on_limits(&self, uid: &Uid) -> Option<RequestState> {
        self.ledger.request_state(uid).filter(|state| match state {
            RequestState::Waiting(Some(cause)) => !is_own_fault(cause),
            RequestState::Waiting(None) | RequestState::Granting | RequestState::Aborting => true,
            RequestState::Held => false,
        })
    }

    fn is_known_only_to_controller(&self, uid: &Uid, reason: Reason) -> bool {
        reason.is_controller_only() || (reason == Reason::BackingOff && self.may_miss_back_off(uid))
    }

    /// Returns whether the claim of a back-off may be in a namespace that the user cannot read.
    fn may_miss_back_off(&self, uid: &Uid) -> bool {
        let has_rate = |key: &LimitKey| {
            let limit = self.limits.get(key).or_else(|| self.family_of(key));
            limit
                .and_then(|limit| limit.spec.read())
                .is_some_and(|spec| spec.decay.is_some())
        };
        self.ledger
            .names(uid)
            .iter()
            .any(|key| self.is_partly_read(key) && has_rate(key))
    }

    fn gap(&self, uid: &Uid, state: &RequestState) -> Option<Gap> {
        if let Some(gap) = self.unread_input(uid, state) {
            return Some(gap);
        }
        match state {
            RequestState::Waiting(Some(Cause::NotFound(key))) if !self.has_searched_cluster() => {
                Some(Gap::Search(key.clone()))
            }
            // The ledger may have given this limit's free slots to an earlier visible request.
            RequestState::Waiting(Some(Cause::NoRoom(key))) if self.dry_grants.contains(key) => {
                self.may_be_reserved(uid).map(Gap::Queue)
            }
            RequestState::Waiting(None) | RequestState::Granting => {
                self.may_be_reserved(uid).map(Gap::Queue)
            }
            RequestState::Waiting(Some(_)) | RequestState::Aborting | RequestState::Held => None,
        }
    }

    /// Returns the limit or the labels that the ledger needed for a request, and did not have.
    fn unread_input(&self, uid: &Uid, state: &RequestState) -> Option<Gap> {
        if let Some((key, why)) = self.unread_limit(uid) {
            return Some(Gap::Limit(key, why));
        }

        let RequestState::Waiting(Some(Cause::Forbidden(key))) = state else {
            return None;
        };
        let namespace = &self.requests.get(uid)?.view.namespace;
        let lacks_labels = self.visibility.lacks_labels && !self.labelled.contains(namespace);
        let needs_labels = has_namespace_selector(self.limits.get(key)?);
        (lacks_labels && needs_labels).then(|| Gap::Labels(key.clone()))
    }

    /// Returns a requested limit that has a queue which is only partly read. Returns `None` once the
    /// controller has started the request's grant.
    fn may_be_reserved(&self, uid: &Uid) -> Option<LimitKey> {
        let demand = self.ledger.demand(uid);
        let mut limits = demand.iter().filter_map(|(key, _)| self.limits.get(key));
        let queued = limits.clone().find(|limit| {
            let has_queue = limit.status.read().is_some_and(|status| status.waiting > 0);
            has_queue && self.is_partly_read(&limit.key)
        })?;
        let has_lease =
            limits.any(|limit| leases::entries(limit).any(|(lease, _)| lease.uid == *uid));
        (!has_lease).then(|| queued.key.clone())
    }
}

impl Gap {
    fn is_filled_by(&self, statement: &Statement) -> bool {
        let reason = statement.reason;
        match self {
            Self::Limit(..) | Self::Labels(_) => true,
            // The statement may predate an edit of the request.
            Self::Search(missing) => {
                matches!(reason, Reason::LimitNotFound | Reason::SlotTimeout)
                    && statement
                        .limit
                        .as_ref()
                        .is_none_or(|limit| limit == missing)
            }
            // The snapshot would have found any other cause, so that one is over.
            Self::Queue(_) => reason.is_capacity() || reason == Reason::SlotTimeout,
        }
    }
}

/// Returns whether a request is invalid, is being deleted or has other gates, so that its limits are
/// irrelevant.
fn is_own_fault(cause: &Cause) -> bool {
    cause.limit().is_none() && cause.code() != Reason::Pending
}
