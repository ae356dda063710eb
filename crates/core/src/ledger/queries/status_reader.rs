//! Builds the user-facing statuses of requests.
//!
//! The holders and the order of a limit are scanned once per reader, so reporting a whole queue
//! costs the sum of its holders and waiters, not their product. Tested in
//! `ledger/tests/status_reader.rs`.

use std::collections::BTreeMap;

use super::RequestState;
use super::long_running::WorkloadCache;
use crate::data::{LimitKey, Name, Uid};
use crate::ledger::Ledger;
use crate::messages::{Ahead, BlockingServices, Cause, Holders, RequestPhase, RequestStatus};
use crate::queue::Positions;
use crate::request::Request;

/// A reader of request statuses that caches the parts which requests have in common.
#[derive(Debug)]
pub struct StatusReader<'a> {
    ledger: &'a Ledger,
    /// The holders that a message names, by cause and namespace.
    holders: BTreeMap<(Cause, Name), Holders<'a>>,
    /// The positions in each queried limit. `None` until its second query, because counting one
    /// position is cheaper.
    positions: BTreeMap<LimitKey, Option<Positions>>,
    workloads: WorkloadCache,
}

impl Ledger {
    /// Returns a reader for the statuses of many requests.
    pub fn status_reader(&self) -> StatusReader<'_> {
        StatusReader {
            ledger: self,
            holders: BTreeMap::new(),
            positions: BTreeMap::new(),
            workloads: WorkloadCache::new(),
        }
    }
}

impl StatusReader<'_> {
    /// Returns the same status as [`Ledger::request_status`].
    pub fn status(
        &mut self,
        uid: &Uid,
        knows_all: impl Fn(&LimitKey) -> bool,
    ) -> Option<RequestStatus> {
        let ledger = self.ledger;
        let request = ledger.requests.get(uid)?;
        Some(match ledger.request_state(uid)? {
            RequestState::Waiting(cause) => {
                let cause = cause.unwrap_or(Cause::Unsettled);
                self.waiting(request, &cause, cause.limit().is_none_or(knows_all))
            }
            RequestState::Granting => RequestStatus::in_phase(
                RequestPhase::Granting,
                "slots are available and are being granted",
            ),
            RequestState::Aborting => RequestStatus::in_phase(
                RequestPhase::Aborting,
                "the previous grant is being cancelled",
            ),
            RequestState::Held => {
                RequestStatus::in_phase(RequestPhase::Held, "the requested slots have been granted")
            }
        })
    }

    /// Returns the same workloads as [`Ledger::blocking_services`].
    pub fn blocking_services(&mut self, uid: &Uid) -> Option<BlockingServices> {
        self.ledger.find_blocking_services(uid, &mut self.workloads)
    }

    fn waiting(&mut self, request: &Request, cause: &Cause, knows_all: bool) -> RequestStatus {
        let context = &self.ledger.context;
        let view = request.view();
        let namespace = &view.namespace;
        let (ahead, reserver) = if knows_all {
            (
                self.ahead(request, cause),
                self.ledger.reserver(request, cause),
            )
        } else {
            (None, None)
        };

        let holders = self
            .holders
            .entry((cause.clone(), namespace.clone()))
            .or_insert_with(|| context.holders(cause, namespace));
        let state = request.queue_state();
        let mut message = context.explain_among(state, view, cause, holders, ahead, reserver);

        if let Some(workloads) = self.blocking_services(&view.uid) {
            message.summary.get_or_insert_with(|| message.text.clone());
            let until = workloads.until_released();
            message.text.push_str(&format!("; it waits {until}"));
        }
        RequestStatus::waiting(cause, message)
    }

    fn ahead(&mut self, request: &Request, cause: &Cause) -> Option<Ahead> {
        let context = &self.ledger.context;
        let state = request.queue_state();
        state.queued_in()?;
        let (Cause::NoRoom(key) | Cause::Reserved(key)) = cause else {
            return None;
        };

        let Some(positions) = self.positions.get_mut(key) else {
            self.positions.insert(key.clone(), None);
            return context.ahead_of(state, cause);
        };
        let positions = positions.get_or_insert_with(|| Positions::of(context, key));
        let view = request.view();
        Some(positions.ahead(context, key, &view.uid, &view.namespace))
    }
}
