//! Claim tasks. Each claim is managed by a task on the I/O thread that drives a sans-I/O state
//! machine.
//!
//! | module | purpose |
//! |---|---|
//! | `lifecycle` | the state machine |
//! | `claiming`, `holding`, `releasing` | per-state logic |
//! | `events` | the state machine's events, actions and requests |
//! | `context` | samples the clock, jitter and watch health for each event |
//! | `countdown` | the state machine's delays and timeouts |
//! | `next_step` | whether the task finishes or queues again once its claim has ended |
//! | `task` | executes the decisions of both |
//! | `store_calls` | maps requests to store calls |
//! | `caller` | the caller's cancellation and reply channel |
//! | `deadline` | when a submission gives up, and what that means |
//! | `diagnosis` | explains why the caller is still waiting |
//! | `begin`, `in_process` | start an acquisition; with an in-process store, most need no task |
//! | `slots` | the guard returned to the caller |
//! | `watch_dispatch` | routes events from the client's single watch to claim tasks |
//! | `transit` | how long a grant was delayed on its way to the client |
//! | `recreate` | creates limits and locks again that were deleted during a wait |
//! | `task::recovery` | the task's handling of failures, losses and takeovers |
//! | `task::requeue` | the task's handling of work that continues after a loss |
//! | `orphans` | releases claims that this client created and no longer wants |
//! | `reap_after_restart` | releases claims left by a previous process in this container |
//! | `reap_dead_process` | releases idle claims left by dead processes on this host |
//!
//! This file has the three entry points of a claim task: `run_dedicated`, `run_in_process` and
//! `resume`. The first is the ordinary one. It waits for a permit, which bounds the client's pending
//! claims, then registers the claim's name and runs the [`Task`]. Tested by `tests/embedded.rs` and
//! `tests/it/sdk`.

mod begin;
mod caller;
mod claiming;
mod context;
mod countdown;
mod deadline;
mod diagnosis;
mod events;
mod holding;
mod in_process;
mod lifecycle;
mod next_step;
mod orphans;
mod reap_after_restart;
mod reap_dead_process;
mod recreate;
mod releasing;
mod slots;
mod store_calls;
mod task;
mod transit;
mod watch_dispatch;

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use crate::data::{AcquireError, ClaimRef, Plan, Pod, Stamp};
use crate::engine::{
    Admitted, Engine, NUMBERS_MAX, NameConflict, NameLock, Permit, Registered, TaskCountGuard,
};
use crate::holder::{HolderState, Origin};
use crate::store::InProcessId;

pub(crate) use begin::{
    Hooks, PendingAcquire, RecallCallback, Reply, Submission, SubmissionError, begin_dedicated,
    launch,
};
pub(crate) use caller::Caller;
use claiming::{AcquireParams, Claimed};
use context::event_context;
pub(crate) use deadline::{Decider, REPORT_TIMEOUT, WaitMode};
pub(crate) use in_process::begin_in_process;
use lifecycle::ClaimLifecycle;
pub use slots::Slots;
use task::Task;

/// Poll interval while waiting for the command of a previous `sluice run` to exit.
const GUARDIAN_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of claims of one client.
const CLAIMS_MAX: usize = 10_000;
/// How long a request that depends on the controller's report waits for the client's own releases.
const RELEASES_TIMEOUT: Duration = Duration::from_secs(2);

/// The bound that prevents another claim.
#[derive(Debug, thiserror::Error)]
enum TooManyClaims {
    #[error("this client already has {CLAIMS_MAX} claims")]
    InClient,
    #[error("this container already has {NUMBERS_MAX} claims for the same request")]
    ForRequest,
}

/// Runs an acquisition with a dedicated claim to completion.
async fn run_dedicated(
    task_guard: TaskCountGuard,
    holder_state: Arc<HolderState>,
    submission: Submission,
    reply: Reply,
) {
    let engine = Arc::clone(task_guard.engine());
    let mode = submission.mode;
    let spent = submission.spent;
    let mut caller = Caller::new(&engine, &holder_state, submission, reply);
    let plan = Arc::clone(caller.plan());

    // No controller would delete the claims of these calls, which can arrive by the hundred per second.
    if caller.fails_in_outage()
        && engine.health.is_outage()
        && caller.wait_for(engine.health.recovered()).await.is_none()
    {
        return holder_state.finish(Ok(()));
    }

    engine.release_expired_for(&plan);
    let permit = enqueue(&engine, &plan);
    let admitted = match &permit {
        Some(permit) => {
            // The follow-up of a long timeout counts as waiting since the first submission. After a
            // short one, an earlier claim may have been blocked only by this request's own pool.
            if mode == WaitMode::AfterLong {
                permit.backdate(spent);
            }
            caller.wait_for(permit.admitted()).await
        }
        None => Some(admit_without_permit(&engine, &holder_state, &plan)),
    };
    if admitted != Some(Admitted::Yes) {
        // This has no effect if the caller has given up.
        caller.fail_with_confirmed_timeout(permit.as_ref().and_then(Permit::refusal));
        return holder_state.finish(Ok(()));
    }

    // Boxed, so that an acquisition that is only queued needs little memory.
    Box::pin(run_admitted(task_guard, holder_state, caller, permit)).await;
}

/// Creates the claim for an admitted acquisition and runs its task to completion.
async fn run_admitted(
    task_guard: TaskCountGuard,
    holder_state: Arc<HolderState>,
    mut caller: Caller,
    permit: Option<Permit>,
) {
    let engine = Arc::clone(task_guard.engine());
    let plan = Arc::clone(caller.plan());
    let reserved =
        check_claim_count(&engine).and_then(|()| lock_name_in_pod(&engine, &holder_state, &plan));
    let name_lock = match reserved {
        Ok(name_lock) => name_lock,
        Err(cause) => {
            let message = format!("{}: {cause}; start fewer tasks at a time", plan.summary);
            caller.fail(AcquireError::Unavailable(message));
            return holder_state.finish(Ok(()));
        }
    };

    let ready = async {
        let registered = task_guard
            .register(holder_state.name(), &holder_state, Some(&plan))
            .await;
        wait_for_previous_command(name_lock.as_ref()).await;
        registered
    };
    let Some(Registered {
        registration,
        stopped_claim_uid,
    }) = wait_for_registration(&mut caller, &holder_state, ready).await
    else {
        return;
    };

    caller.on_creating();
    if caller.depends_on_report() && wait_for_own_releases(&engine, &mut caller).await.is_none() {
        return holder_state.finish(Ok(()));
    }

    let lifecycle = new_lifecycle(&engine, &holder_state, &caller, stopped_claim_uid);
    let task = Task::new(
        lifecycle,
        caller,
        holder_state,
        registration,
        task_guard,
        name_lock,
    );
    task.with_permit(permit).run().await;
}

/// Returns the state machine for a new claim. `previous` is the UID of the claim that an earlier
/// acquisition by this client held under the same name.
fn new_lifecycle(
    engine: &Engine,
    holder_state: &HolderState,
    caller: &Caller,
    previous: Option<String>,
) -> ClaimLifecycle {
    let plan = caller.plan();
    let mut params = acquire_params(engine, holder_state, plan);
    params.previous = previous;
    params.timeout = caller.timeout();
    params.unfinished = engine.unfinished_takeover(holder_state.name());

    let limits_to_create = plan
        .template
        .iter()
        .flat_map(|(keys, _)| keys)
        .filter(|key| !engine.knows_limit(key))
        .cloned()
        .collect();
    ClaimLifecycle::new(params, limits_to_create)
}

/// Enqueues a request for a permit. Returns `None` for requests that are exempt from admission control.
fn enqueue(engine: &Engine, plan: &Plan) -> Option<Permit> {
    let is_exempt = !plan.needs_permit || engine.store().direct().is_some();
    if is_exempt {
        return None;
    }

    Some(engine.admission.enqueue(plan, engine.clock()))
}

/// Admits a request that is exempt from admission control, unless it tries once and another
/// acquisition of this client holds the claim with its ID.
fn admit_without_permit(engine: &Engine, holder_state: &HolderState, plan: &Plan) -> Admitted {
    if !plan.may_wait() && engine.is_held_for(holder_state.name(), plan) {
        Admitted::Full
    } else {
        Admitted::Yes
    }
}

/// Checks that the client is below its claim limit.
fn check_claim_count(engine: &Engine) -> Result<(), TooManyClaims> {
    if engine.claim_count() >= CLAIMS_MAX {
        return Err(TooManyClaims::InClient);
    }
    Ok(())
}

/// Names a pod-bound claim that has no ID. The name derives from the pod, so that a restarted
/// container finds the claim, and is locked, so that no other process of the pod uses it.
fn lock_name_in_pod(
    engine: &Engine,
    holder_state: &HolderState,
    plan: &Plan,
) -> Result<Option<NameLock>, TooManyClaims> {
    let (None, Some(pod)) = (&plan.id, &plan.pod) else {
        return Ok(None);
    };

    let name_lock = engine
        .claim_names
        .take_numbered(&pod.claim_name(&plan.spec))
        .ok_or(TooManyClaims::ForRequest)?;
    holder_state.set_name(name_lock.as_str());
    Ok(Some(name_lock))
}

/// Waits until the command of a previous `sluice run` with this claim name has exited. It may still
/// be using the slots.
async fn wait_for_previous_command(name_lock: Option<&NameLock>) {
    while name_lock.is_some_and(NameLock::is_guarded) {
        tokio::time::sleep(GUARDIAN_POLL_INTERVAL).await;
    }
}

/// Waits briefly for this client's releases of the same limits. The controller would otherwise report
/// those slots as held. Returns `None` if the caller gives up first.
async fn wait_for_own_releases(engine: &Engine, caller: &mut Caller) -> Option<()> {
    let releases = engine.releases_for(caller.plan());
    if !releases.is_empty() {
        let released = join_all(releases);
        // The request proceeds whether or not the releases finish in time.
        let _ = caller
            .wait_for(tokio::time::timeout(RELEASES_TIMEOUT, released))
            .await?;
    }
    Some(())
}

/// Continues an acquisition that an in-process store did not grant immediately.
async fn run_in_process(
    task_guard: TaskCountGuard,
    holder_state: Arc<HolderState>,
    submission: Submission,
    reply: Reply,
    id: InProcessId,
    first_sent: Stamp,
) {
    let engine = Arc::clone(task_guard.engine());
    let mut caller = Caller::new(&engine, &holder_state, submission, reply);
    let plan = Arc::clone(caller.plan());

    // The name is unique, and the watch reports the claim only once it is detached from its inline
    // guard below.
    let Registered { registration, .. } = match task_guard
        .register(holder_state.name(), &holder_state, Some(&plan))
        .await
    {
        Ok(registered) => registered,
        Err(conflict) => return fail_with_conflict(&mut caller, &holder_state, &conflict),
    };

    let Some(claim) = engine
        .store()
        .direct()
        .and_then(|store| store.detach_claim(&id))
    else {
        let gone = format!("{}: the claim was deleted while waiting", plan.summary);
        caller.fail(AcquireError::Unavailable(gone));
        return holder_state.finish(Ok(()));
    };

    let claimed = Claimed {
        claim: Arc::new(claim),
        origin: Origin::Created { first_sent },
    };
    let lifecycle = ClaimLifecycle::with_claim(
        acquire_params(&engine, &holder_state, &plan),
        claimed,
        &event_context(&engine),
    );
    let task = Task::new(
        lifecycle,
        caller,
        holder_state,
        registration,
        task_guard,
        None,
    );
    task.run().await;
}

/// Resumes a detached claim. `pod` is the pod that this process runs in.
pub(crate) async fn resume(
    task_guard: TaskCountGuard,
    holder_state: Arc<HolderState>,
    claim: ClaimRef,
    pod: Option<Pod>,
    reply: Reply,
) {
    let engine = Arc::clone(task_guard.engine());
    let submission = Submission {
        plan: Plan {
            id: Some(claim.name.clone()),
            summary: format!("claim {}", claim.name),
            ..Plan::default()
        },
        mode: WaitMode::Resume,
        spent: Duration::ZERO,
        hooks: Hooks::default(),
    };
    let mut caller = Caller::new(&engine, &holder_state, submission, reply);

    // Pass no plan: a resumed claim has no request to compare with an earlier one.
    let ready = task_guard.register(holder_state.name(), &holder_state, None);
    let Some(Registered { registration, .. }) =
        wait_for_registration(&mut caller, &holder_state, ready).await
    else {
        return;
    };

    let mut acquire_params = acquire_params(&engine, &holder_state, caller.plan());
    acquire_params.detached = Some((claim, pod.as_ref().map(Pod::reference)));
    let lifecycle = ClaimLifecycle::new(acquire_params, Vec::new());
    let task = Task::new(
        lifecycle,
        caller,
        holder_state,
        registration,
        task_guard,
        None,
    );
    task.run().await;
}

/// Waits until the claim name is registered. Returns `None` if the caller gives up first or a
/// different request owns the name.
async fn wait_for_registration<T>(
    caller: &mut Caller,
    holder_state: &HolderState,
    ready: impl Future<Output = Result<T, NameConflict>>,
) -> Option<T> {
    let registered = tokio::select! {
        biased;
        registered = ready => registered,
        _ = caller.wait_for_give_up() => {
            holder_state.finish(Ok(()));
            return None;
        }
    };
    match registered {
        Ok(registered) => Some(registered),
        Err(conflict) => {
            fail_with_conflict(caller, holder_state, &conflict);
            None
        }
    }
}

fn fail_with_conflict(caller: &mut Caller, holder_state: &HolderState, conflict: &NameConflict) {
    let id = holder_state.name().to_owned();
    let detail = conflict.to_string();
    caller.fail(AcquireError::IdConflict { id, detail });
    holder_state.finish(Ok(()));
}

fn acquire_params(engine: &Engine, holder_state: &HolderState, plan: &Arc<Plan>) -> AcquireParams {
    AcquireParams {
        plan: Arc::clone(plan),
        name: holder_state.name().to_owned(),
        session: engine.session().to_owned(),
        namespace: engine.store().namespace().to_owned(),
        is_in_process: engine.store().direct().is_some(),
        create_in_doubt: engine.is_in_doubt(holder_state.name()),
        ..AcquireParams::default()
    }
}
