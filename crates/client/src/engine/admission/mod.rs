//! Admission control for claims: bounds how many claims a client has pending on each limit or lock.
//!
//! A request needs a [`Permit`] before it creates its claim, and keeps it until the claim is no longer pending. Requests
//! without a permit wait in the process, which costs the API server nothing. `queue` decides who gets a permit.

mod demand;
mod pacing;
mod queue;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::SharedDiagnosis;
use crate::data::{Clock, Plan, Stamp, Wanted, locked, sleep};
use demand::{Demand, window_key};
use queue::{AdmissionQueue, ROTATE_AFTER, Rank, Status};

/// The admission queue of one client.
#[derive(Debug, Default)]
pub(crate) struct Admission(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    queue: AdmissionQueue,
    wakers: HashMap<Rank, Arc<Notify>>,
    /// The explanation for each request that another's refusal has failed.
    refusals: HashMap<Rank, SharedDiagnosis>,
}

/// A request's entry in the admission queue. Dropping it admits the next request.
#[derive(Debug)]
pub(crate) struct Permit {
    state: Arc<Mutex<State>>,
    clock: Arc<dyn Clock>,
    rank: Rank,
    changed: Arc<Notify>,
}

/// The end of a request's wait for admission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admitted {
    /// The request may create its claim.
    Yes,
    /// The request tries once, and its slots have been found taken since it started.
    Full,
}

impl Admission {
    /// Enqueues a request.
    pub(crate) fn enqueue(&self, plan: &Plan, clock: Arc<dyn Clock>) -> Permit {
        let demand = Demand::of(plan);
        let changed = Arc::new(Notify::new());

        let mut state = locked(&self.0);
        let priority = plan.spec.priority.unwrap_or(0);
        let rank = state.queue.enqueue(demand, priority, clock.now());
        state.wakers.insert(rank, Arc::clone(&changed));
        state.wake();

        Permit {
            state: Arc::clone(&self.0),
            clock,
            rank,
            changed,
        }
    }
}

impl State {
    fn wake(&mut self) {
        for rank in self.queue.take_changed() {
            if let Some(waker) = self.wakers.get(&rank) {
                waker.notify_one();
            }
        }
    }
}

impl Permit {
    /// Waits until the request may create its claim, or needs none.
    pub(crate) async fn admitted(&self) -> Admitted {
        loop {
            match self.status() {
                Some(Status::Queued | Status::Promoted) => {
                    let paced_for = self.update(AdmissionQueue::poll_pace);
                    tokio::select! {
                        biased;
                        () = self.changed.notified() => {}
                        () = sleep(paced_for) => {}
                    }
                }
                Some(Status::Full) => return Admitted::Full,
                Some(Status::Admitted | Status::Preempted) | None => return Admitted::Yes,
            }
        }
    }

    /// Records that the request had already waited, so that it can share the result of a claim from that time.
    pub(crate) fn backdate(&self, waited: Duration) {
        locked(&self.state).queue.backdate(self.rank, waited);
    }

    /// Reports which limit or lock of `plan` blocks the pending claim, so that it frees the others.
    pub(crate) fn report_blocked_by(&self, limit: &Wanted, plan: &Plan) {
        let key = window_key(limit, plan);
        self.update(|queue, rank, now| queue.report_blocked_by(rank, &key, now));
    }

    /// Reports that the controller timed the claim out, for this reason.
    pub(crate) fn report_full(self, diagnosis: Option<SharedDiagnosis>) {
        let mut state = locked(&self.state);
        let failed = state.queue.report_full(self.rank);
        if let Some(diagnosis) = diagnosis {
            let refusals = failed.into_iter().map(|rank| (rank, diagnosis.clone()));
            state.refusals.extend(refusals);
        }
        state.wake();
    }

    /// Returns the explanation of the refusal that has failed this request, if it has one.
    pub(crate) fn refusal(&self) -> Option<SharedDiagnosis> {
        locked(&self.state).refusals.get(&self.rank).cloned()
    }

    /// Reports that the claim was granted.
    pub(crate) fn report_granted(self) {
        self.update(|queue, rank, _| queue.report_granted(rank));
    }

    /// Waits until the request has to withdraw its pending claim in favour of another request.
    pub(crate) async fn preempted(&self) {
        while self.status() != Some(Status::Preempted) {
            if tokio::time::timeout(ROTATE_AFTER / 4, self.changed.notified())
                .await
                .is_err()
            {
                self.update(AdmissionQueue::reconsider);
            }
        }
    }

    /// Returns the request to its position in the queue, after its claim was withdrawn.
    pub(crate) fn requeue(&self) {
        self.update(AdmissionQueue::requeue);
    }

    fn status(&self) -> Option<Status> {
        locked(&self.state).queue.status(self.rank)
    }

    fn update<T>(&self, update: impl FnOnce(&mut AdmissionQueue, Rank, Stamp) -> T) -> T {
        let mut state = locked(&self.state);
        let result = update(&mut state.queue, self.rank, self.clock.now());
        state.wake();
        result
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = locked(&self.state);
        state.wakers.remove(&self.rank);
        let refusal = state.refusals.remove(&self.rank);
        drop(state);
        drop(refusal);
        self.update(AdmissionQueue::remove);
    }
}
