//! Fast path for acquisitions from an in-process store.
//!
//! The store decides synchronously, so only a request that has to wait needs a task. Tested by
//! `tests/embedded.rs`.

use std::sync::Arc;

use super::begin::{PendingAcquire, Submission, begin_dedicated, spawn_task};
use super::{Slots, WaitMode, run_in_process};
use crate::data::{AcquireError, Stamp};
use crate::engine::{Engine, TaskCountGuard};
use crate::holder::{BackingClaim, EventKind, HolderState, InlineGuard, Intent};
use crate::store::{ClaimOutcome, Holder, InProcessId, InProcessStore, NewClaim};
use sluice_api::claim::ClaimIfMissing;

/// The user recorded on all claims in an in-process store.
const IN_PROCESS_USER: &str = "embedded";

/// Starts an acquisition from an in-process store. Spawns a claim task only if the request has to
/// wait.
pub(crate) fn begin_in_process(
    engine: &Arc<Engine>,
    store: &dyn InProcessStore,
    mut submission: Submission,
) -> Result<PendingAcquire, AcquireError> {
    let name = engine.in_process_name();
    let started = engine.now();
    let holder_state = Arc::new(HolderState::new(engine.clock(), Arc::clone(&name)));
    let task = engine.track_task(&holder_state)?;

    let is_take = submission.plan.is_take();
    let ignores_missing = submission.plan.spec.if_missing == ClaimIfMissing::Ignore;
    let plan_for_missing = ignores_missing.then(|| submission.plan.clone());
    let mut spec = submission.plan.spec;
    engine.session().clone_into(&mut spec.session);
    spec.user = IN_PROCESS_USER.to_owned();
    let holder: Arc<dyn Holder> = Arc::clone(&holder_state) as _;
    let is_flexible = spec.slots.iter().any(|entry| entry.min_slots.is_some());
    let outcome = match store.claim(NewClaim { name, spec }, holder) {
        Ok(outcome) => outcome,
        Err(error) => {
            engine.untrack_task(task);
            let description = &submission.plan.summary;
            return Err(AcquireError::Invalid(format!("{description}: {error}")));
        }
    };

    match outcome {
        ClaimOutcome::Granted(id) => {
            if let Some(wanted) = plan_for_missing {
                let granted = store.tokens(&id);
                let missing = wanted.missing(&granted, engine.store().namespace());
                holder_state.grant(|grant| grant.missing = missing);
            }
            if is_flexible {
                // The claim is deleted below, and the caller needs the amounts.
                let granted = store.tokens(&id);
                holder_state.grant(|grant| grant.tokens = granted);
            }

            let description = submission.plan.summary;
            hold_inline(
                engine,
                &holder_state,
                task,
                id,
                description,
                started,
                is_take,
            );
            let slots = Slots::new(holder_state, Arc::clone(engine));
            Ok(PendingAcquire::ready(slots))
        }
        ClaimOutcome::Waits(id, mut spec) => {
            // The spec was moved to avoid a copy. A plan has neither a user nor a session.
            spec.user.clear();
            spec.session.clear();
            submission.plan.spec = spec;
            if submission.mode == WaitMode::TryOnce && !is_take {
                // A guard with a task releases in the background, and only a task can wait for that.
                store.release_claim(&id);
                engine.untrack_task(task);
                return begin_dedicated(engine, submission);
            }

            let task_guard = TaskCountGuard::new(engine, task);
            Ok(spawn_task(
                engine,
                task_guard,
                holder_state,
                |task_guard, holder_state, reply| {
                    run_in_process(task_guard, holder_state, submission, reply, id, started)
                },
            ))
        }
    }
}

/// Emits the `Acquired` event of an immediate grant, and makes its guard release it without a task.
fn hold_inline(
    engine: &Arc<Engine>,
    holder_state: &Arc<HolderState>,
    task: u64,
    id: InProcessId,
    description: String,
    started: Stamp,
    is_take: bool,
) {
    let uid = Some(id.as_str());
    let event = engine
        .events()
        .emit(holder_state.name(), uid, &description, || {
            let waited = engine.now().at_most_since(started);
            EventKind::Acquired { waited }
        });
    // Slots taken from a rate limit have no `Released` event.
    if !is_take {
        holder_state.set_acquired_event(event);
    }

    let inline = InlineGuard {
        backing: BackingClaim::Store(id.clone(), Arc::clone(engine.store())),
        description,
        since: started,
        events: Arc::clone(engine.events()),
    };
    let tracker = Arc::clone(engine);
    holder_state.begin_inline(inline, move |intent| {
        if let Some(store) = tracker.store().direct() {
            match intent {
                Intent::Keep => {}
                Intent::Release => store.release_claim(&id),
                Intent::Detach | Intent::Yield => drop(store.detach_claim(&id)),
            }
        }
        tracker.untrack_task(task);
    });

    if is_take {
        // Slots taken from a rate limit are not held; they refill over time.
        holder_state.set_intent(Intent::Release);
    }
}

#[cfg(test)]
#[cfg(feature = "testing")]
mod tests {
    use futures::poll;

    use crate::Client;

    /// Returns a client whose tasks run only while the test awaits.
    fn client() -> Client {
        let builder = Client::builder().runtime(tokio::runtime::Handle::current());
        builder.embedded([("gpu", 1)]).unwrap()
    }

    #[tokio::test]
    async fn try_acquire_waits_for_the_release_of_a_dropped_guard() {
        let client = client();
        let first = client.concurrency("gpu").acquire().await.unwrap();
        let mut second = client.concurrency("gpu").acquire();
        assert!(poll!(&mut second).is_pending());
        drop(first);
        drop(second.await.unwrap());

        let third = client.concurrency("gpu").try_acquire().await;
        assert!(third.is_ok(), "{third:?}");
    }

    #[tokio::test]
    async fn try_acquire_waits_for_the_withdrawal_of_a_cancelled_request() {
        let client = client();
        let first = client.concurrency("gpu").acquire().await.unwrap();
        let mut second = client.concurrency("gpu").acquire();
        assert!(poll!(&mut second).is_pending());
        drop(second);
        drop(first);

        let third = client.concurrency("gpu").try_acquire().await;
        assert!(third.is_ok(), "{third:?}");
    }
}
