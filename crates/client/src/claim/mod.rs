//! Claim tasks. Each claim is managed by a task on the I/O thread that drives a sans-I/O state
//! machine.
//!
//! | module | purpose |
//! |---|---|
//! | `lifecycle` | the state machine |
//! | `claiming`, `holding`, `releasing` | per-state logic |
//! | `events` | the state machine's events, actions and requests |
//! | `task` | executes the actions, and makes no decisions |
//! | `store_calls` | maps requests to store calls |
//! | `caller` | the caller's timeout, cancellation and reply channel |
//! | `diagnosis` | explains why the caller is still waiting |
//! | `begin`, `in_process` | start an acquisition; with an in-process store, most need no task |
//! | `slots` | the guard returned to the caller |
//! | `watch_dispatch` | routes events from the client's single watch to claim tasks |
//! | `orphans` | releases claims that this client created and no longer wants |
//! | `reap_after_restart` | releases claims left by a previous process in this container |
//! | `reap_dead_process` | releases idle claims left by dead processes on this host |
//!
//! This file has the three entry points of a claim task: `acquire`, `wait_in_process` and `resume`.
//! Tested by `tests/embedded.rs` and `tests/it/sdk`.

mod at_once;
mod begin;
mod caller;
mod claiming;
mod diagnosis;
mod ended;
mod holding;
mod left_behind;
mod life;
mod messages;
mod news;
mod orphans;
mod releasing;
mod requests;
mod slots;
mod task;

use std::sync::Arc;
use std::time::Duration;

use crate::data::{AcquireError, ClaimRef, Plan, Pod, SeededBug, Stamp};
use crate::engine::{Counted, Engine, NUMBERS_MAX, NameLock, Permit};
use crate::hold::{Hold, Origin};
use crate::store::DirectId;

pub(crate) use at_once::begin_at_once;
pub(crate) use begin::{AcquireRequest, PendingAcquire, Recalled, Reply, begin, launch};
pub(crate) use caller::Caller;
use claiming::{ClaimTerms, Claimed};
use life::Life;
pub use slots::Slots;
use task::{Task, moment};

/// Poll interval while waiting for the command of a previous `sluice run` to exit.
const GUARDED_PAUSE: Duration = Duration::from_millis(100);
/// The maximum number of claims of one client.
const CLAIMS_MAX: usize = 10_000;
/// Timeout for resuming a detached claim.
const RESUME_PATIENCE: Duration = Duration::from_secs(30);

/// Runs an acquisition to completion.
async fn acquire(counted: Counted, hold: Arc<Hold>, request: AcquireRequest, reply: Reply) {
    let engine = Arc::clone(counted.engine());
    let mut caller = Caller::new(&engine, &hold, request, reply);
    let plan = Arc::clone(caller.plan());
    let permit = enqueue(&engine, &plan);
    if let Some(permit) = &permit
        && !caller.wait_for(permit.admitted()).await
    {
        return hold.end(Ok(()));
    }
    // Boxed, so that an acquisition that is only queued needs little memory.
    Box::pin(run_admitted(counted, hold, caller, permit)).await;
}

/// Enqueues a request for a permit. Returns `None` for requests that are exempt from admission control.
fn enqueue(engine: &Engine, plan: &Plan) -> Option<Permit> {
    let store = engine.store();
    let is_exempt = !plan.may_share
        || store.direct().is_some()
        || engine.has_bug(SeededBug::UnboundedPendingClaims);
    let admission = &engine.admission;
    (!is_exempt).then(|| admission.enqueue(plan, store.namespace(), engine.clock()))
}

/// Checks that the client is below its claim limit. For a pod-bound claim, also locks a name that
/// no other process is using.
fn reserve_name(engine: &Engine, hold: &Hold, plan: &Plan) -> Result<Option<NameLock>, String> {
    if engine.claim_count() >= CLAIMS_MAX {
        return Err(format!("this client already has {CLAIMS_MAX} claims"));
    }
    let Some(pod) = plan.pod.as_ref().filter(|_| plan.id.is_none()) else {
        return Ok(None);
    };
    let name_lock = engine.claim_names.numbered(&pod.claim_name(&plan.spec));
    let name_lock = name_lock.ok_or_else(|| {
        format!("this container already has {NUMBERS_MAX} claims for the same request")
    })?;
    hold.set_name(name_lock.as_str());
    Ok(Some(name_lock))
}

/// Creates the claim for an admitted acquisition and runs its task to completion.
async fn run_admitted(
    counted: Counted,
    hold: Arc<Hold>,
    mut caller: Caller,
    permit: Option<Permit>,
) {
    let engine = Arc::clone(counted.engine());
    let plan = Arc::clone(caller.plan());
    let name_lock = match reserve_name(&engine, &hold, &plan) {
        Ok(name_lock) => name_lock,
        Err(cause) => {
            let message = format!("{}: {cause}; start fewer tasks at a time", plan.shown);
            caller.fail(AcquireError::Unavailable(message));
            return hold.end(Ok(()));
        }
    };
    let ready = async {
        let registered = counted.register(hold.name(), &hold, Some(&plan)).await;
        while name_lock.as_ref().is_some_and(NameLock::is_guarded) {
            tokio::time::sleep(GUARDED_PAUSE).await;
        }
        registered
    };
    let Some((registration, former)) = registered(&mut caller, &hold, ready).await else {
        return;
    };
    let mut terms = terms(&engine, &hold, &plan);
    terms.former = former;
    let limits = plan.template.iter().flat_map(|(keys, _)| keys);
    let limits = limits.filter(|key| !engine.knows_limit(key)).cloned();
    let life = Life::new(terms, limits.collect());
    let task = Task::new(life, caller, hold, registration, counted, name_lock);
    task.with_permit(permit).run().await;
}

/// Continues an acquisition that an in-process store did not grant immediately.
async fn go_on(
    counted: Counted,
    hold: Arc<Hold>,
    request: AcquireRequest,
    reply: Reply,
    id: DirectId,
    first_sent: Stamp,
) {
    let engine = Arc::clone(counted.engine());
    let mut caller = Caller::new(&engine, &hold, request, reply);
    let plan = Arc::clone(caller.plan());
    // The name is unique, and the watch reports the claim only once it is detached from its inline
    // guard below.
    let (registration, _) = match counted.register(hold.name(), &hold, Some(&plan)).await {
        Ok(registered) => registered,
        Err(detail) => return conflict(&mut caller, &hold, detail),
    };
    let store = engine.store().direct();
    let Some(claim) = store.and_then(|store| store.let_go(&id)) else {
        let gone = format!("{}: the claim was deleted while waiting", plan.shown);
        caller.fail(AcquireError::Unavailable(gone));
        return hold.end(Ok(()));
    };
    let claimed = Claimed {
        claim: Arc::new(claim),
        origin: Origin::Created { first_sent },
    };
    let life = Life::of(terms(&engine, &hold, &plan), claimed, &moment(&engine));
    let task = Task::new(life, caller, hold, registration, counted, None);
    task.run().await;
}

/// Resumes a detached claim. `pod` is the pod that this process runs in.
pub(crate) async fn resume(
    counted: Counted,
    hold: Arc<Hold>,
    claim: ClaimRef,
    pod: Option<Pod>,
    reply: Reply,
) {
    let engine = Arc::clone(counted.engine());
    let request = AcquireRequest {
        patience: Some(RESUME_PATIENCE),
        ..AcquireRequest::of(Plan {
            id: Some(claim.name.clone()),
            shown: format!("claim {}", claim.name),
            ..Plan::default()
        })
    };
    let mut caller = Caller::new(&engine, &hold, request, reply);
    // Pass no plan: a resumed claim has no request to compare with an earlier one.
    let ready = counted.register(hold.name(), &hold, None);
    let Some((registration, _)) = registered(&mut caller, &hold, ready).await else {
        return;
    };
    let mut terms = terms(&engine, &hold, caller.plan());
    terms.detached = Some((claim, pod.as_ref().map(Pod::reference)));
    let life = Life::new(terms, Vec::new());
    let task = Task::new(life, caller, hold, registration, counted, None);
    task.run().await;
}

/// Waits until the claim name is registered. Returns `None` if the caller gives up first or a
/// different request owns the name.
async fn registered<T>(
    caller: &mut Caller,
    hold: &Hold,
    ready: impl Future<Output = Result<T, String>>,
) -> Option<T> {
    let registered = tokio::select! {
        biased;
        registered = ready => registered,
        _ = caller.gives_up() => {
            hold.end(Ok(()));
            return None;
        }
    };
    match registered {
        Ok(registered) => Some(registered),
        Err(detail) => {
            conflict(caller, hold, detail);
            None
        }
    }
}

fn conflict(caller: &mut Caller, hold: &Hold, detail: String) {
    let id = hold.name().to_owned();
    caller.fail(AcquireError::IdConflict { id, detail });
    hold.end(Ok(()));
}

fn terms(engine: &Engine, hold: &Hold, plan: &Arc<Plan>) -> ClaimTerms {
    ClaimTerms {
        plan: Arc::clone(plan),
        name: hold.name().to_owned(),
        session: engine.session().to_owned(),
        namespace: engine.store().namespace().to_owned(),
        former: None,
        unanswered: engine.had_no_answer(hold.name()),
        detached: None,
    }
}
