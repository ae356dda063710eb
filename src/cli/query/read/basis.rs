//! Chooses between the snapshot's computation and the controller's statement, for one request.
//!
//! The computation has current figures and finds deadlocks, but is only as complete as the user's
//! permissions. The controller reads everything, but its statement can be minutes old. Every command
//! follows this one choice. Tested in `report/explain/basis_tests.rs` and `tests/it/cli/views/member`.

use super::limits::has_namespace_selector;
use super::snapshot::{Snapshot, Unread};
use crate::cli::query::model::leases;
use crate::ledger::{
    BlockingPods, Cause, LimitKey, Micros, Reason, RequestState, RequestStatus, Uid,
};

/// What the controller last reported about a waiting request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Statement<'a> {
    /// A string, because a newer controller may have further reasons.
    pub(crate) reason: &'a str,
    pub(crate) message: &'a str,
    /// The limit or lock that the message blames. Earlier controllers name none.
    pub(crate) limit: Option<&'a LimitKey>,
    /// The old pods of the request's own workload that the message blames.
    pub(crate) old_pods: Option<&'a BlockingPods>,
    pub(crate) source: Source,
}

/// Where the controller wrote a [`Statement`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    /// An event, which occurred at this time.
    Event(Option<Micros>),
    /// The status of a claim, which has no time and is not renewed.
    Status,
}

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

/// The source of a request's status.
#[derive(Clone, Debug)]
pub(crate) enum Basis<'a> {
    Computed,
    Reported(Statement<'a>),
    /// The computation is incomplete, and the controller has no readable statement.
    Unknown(Gap),
}

impl Snapshot {
    /// Chooses the source of a request's status. Composes no text, so it suits long queues.
    pub(crate) fn basis(&self, uid: &Uid) -> Basis<'_> {
        let Some(state) = self.state_that_depends_on_limits(uid) else {
            return Basis::Computed;
        };
        let statement = self.statement(uid);
        if let Some(statement) = statement
            && self.is_known_only_to_controller(uid, Reason::parse(statement.reason))
        {
            return Basis::Reported(statement);
        }

        let Some(gap) = self.gap(uid, &state) else {
            return Basis::Computed;
        };
        match statement.filter(|statement| statement.fills(&gap)) {
            Some(statement) => Basis::Reported(statement),
            None => Basis::Unknown(gap),
        }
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

    /// Returns whether [`Self::basis`] may need a statement other than that of a rejected write.
    pub(super) fn needs_statement(&self, uid: &Uid) -> bool {
        self.gap_of(uid).is_some() || self.may_miss_back_off(uid)
    }

    /// Returns what the snapshot lacks to compute a request's status, if anything.
    pub(crate) fn gap_of(&self, uid: &Uid) -> Option<Gap> {
        self.gap(uid, &self.state_that_depends_on_limits(uid)?)
    }

    /// Returns whether the message about a request's missing limit suggests what it meant.
    pub(crate) fn has_suggestion(&self, uid: &Uid, missing: &LimitKey) -> bool {
        self.requests
            .get(uid)
            .is_some_and(|request| self.ledger.has_suggestion(missing, &request.view.namespace))
    }

    fn statement(&self, uid: &Uid) -> Option<Statement<'_>> {
        if let Some(event) = self.events.get(uid).and_then(|events| events.of_wait()) {
            let (reason, message) = &event.summary;
            return Some(Statement {
                reason,
                message,
                limit: event.limit.as_ref(),
                old_pods: event.old_pods.as_ref(),
                source: Source::Event(event.time),
            });
        }

        let request = self.requests.get(uid)?;
        let (reason, message) = request.reported.as_ref()?;
        (!reason.is_empty()).then_some(Statement {
            reason,
            message,
            limit: request.health.reported_limit.as_ref(),
            old_pods: None,
            source: Source::Status,
        })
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

impl Statement<'_> {
    fn fills(&self, gap: &Gap) -> bool {
        let reason = Reason::parse(self.reason);
        match gap {
            Gap::Limit(..) | Gap::Labels(_) => true,
            // The statement may predate an edit of the request.
            Gap::Search(missing) => {
                matches!(reason, Reason::LimitNotFound | Reason::SlotTimeout)
                    && self.limit.is_none_or(|limit| limit == missing)
            }
            // The snapshot would have found any other cause, so that one is over.
            Gap::Queue(_) => reason.is_capacity() || reason == Reason::SlotTimeout,
        }
    }
}

/// Returns whether a request is invalid, is being deleted or has other gates, so that its limits are
/// irrelevant.
fn is_own_fault(cause: &Cause) -> bool {
    cause.limit().is_none() && cause.code() != Reason::Pending
}
