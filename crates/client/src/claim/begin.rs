//! Starts acquisitions that use a dedicated claim. The guard is created before anything is granted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{Slots, acquire, reap_after_restart, reap_dead_process, watch_dispatch};
use crate::data::{AcquireError, Explanation, Plan, random};
use crate::engine::{Engine, TaskCountGuard};
use crate::hold::HolderState;

/// The parameters of an acquisition.
pub(crate) struct AcquireRequest {
    pub(crate) plan: Plan,
    /// How long the caller waits.
    pub(crate) timeout: Option<Duration>,
    /// Whether the request is tried once instead of waiting in the queue.
    pub(crate) tried_once: bool,
    /// Present for a short timeout, and set if it expires before the request has a claim. The caller
    /// then tries once, so it needs no event or explanation.
    pub(crate) had_no_claim: Option<Arc<AtomicBool>>,
    pub(crate) cancel: Option<CancellationToken>,
    /// Receives the obstacles if the request times out.
    pub(crate) explanation: Option<Explanation>,
    /// The recall callback of a pooled claim.
    pub(crate) on_recall: Option<RecallCallback>,
}

/// A callback that receives a claim when the controller recalls some of its slots.
pub(crate) type RecallCallback = Box<dyn Fn(&Arc<HolderState>) + Send + Sync>;

/// Sends the result of an acquisition to its caller.
pub(crate) type Reply = oneshot::Sender<Result<(), AcquireError>>;

/// An acquisition in progress.
pub(crate) struct PendingAcquire {
    pub(crate) slots: Slots,
    /// Receives the result; `None` if the slots are already held.
    pub(crate) receiver: Option<oneshot::Receiver<Result<(), AcquireError>>>,
}

impl AcquireRequest {
    /// Creates a request with no timeout, for the client's internal use.
    pub(crate) fn new(plan: Plan) -> Self {
        Self {
            plan,
            timeout: None,
            tried_once: false,
            had_no_claim: None,
            cancel: None,
            explanation: None,
            on_recall: None,
        }
    }
}

impl PendingAcquire {
    /// Creates an acquisition that has already been granted.
    pub(crate) fn ready(slots: Slots) -> Self {
        Self {
            slots,
            receiver: None,
        }
    }

    /// Marks the claim as possibly shared with other acquisitions.
    pub(crate) fn shared(self) -> Self {
        Self {
            slots: self.slots.shared(),
            ..self
        }
    }

    /// Waits until the slots are held. Dropping the future drops the guard, which cancels the
    /// acquisition.
    pub(crate) async fn held(self) -> Result<Slots, AcquireError> {
        let Some(receiver) = self.receiver else {
            return Ok(self.slots);
        };
        match receiver.await {
            Ok(Ok(())) => Ok(self.slots),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(AcquireError::Closed),
        }
    }
}

/// Starts an acquisition with a dedicated claim.
pub(crate) fn begin(
    engine: &Arc<Engine>,
    request: AcquireRequest,
) -> Result<PendingAcquire, AcquireError> {
    let hold = HolderState::named_later(engine.clock());
    let hold = if request.plan.spec.reusable {
        hold.pooled()
    } else {
        hold
    };
    match (&request.plan.id, &request.plan.pod) {
        (Some(id), _) => hold.set_name(id),
        (None, None) => hold.set_name(&random::name("claim-")),
        // Locking a claim name in a pod costs a socket, so defer it until the request is admitted.
        (None, Some(pod)) => {
            if !engine.restart_reaper_started.swap(true, Ordering::Relaxed) {
                reap_after_restart::spawn_reaper(engine, pod.clone(), request.plan.lease());
            }
        }
    }
    let pending = launch(engine, hold, |task_guard, hold, reply| {
        acquire(task_guard, hold, request, reply)
    });
    // The reaper runs only while an acquisition is waiting, so start it after this one.
    reap_dead_process::spawn_reaper(engine);
    pending
}

/// Adds an acquisition to the engine's task count and spawns its task.
pub(crate) fn launch<F>(
    engine: &Arc<Engine>,
    hold: HolderState,
    work: impl FnOnce(TaskCountGuard, Arc<HolderState>, Reply) -> F,
) -> Result<PendingAcquire, AcquireError>
where
    F: Future<Output = ()> + Send + 'static,
{
    let hold = Arc::new(hold);
    let task_guard = TaskCountGuard::new(engine, engine.track_task(&hold)?);
    Ok(spawn_task(engine, task_guard, hold, work))
}

/// Like [`launch`], for an acquisition that is already counted.
pub(super) fn spawn_task<F>(
    engine: &Arc<Engine>,
    task_guard: TaskCountGuard,
    hold: Arc<HolderState>,
    work: impl FnOnce(TaskCountGuard, Arc<HolderState>, Reply) -> F,
) -> PendingAcquire
where
    F: Future<Output = ()> + Send + 'static,
{
    watch_dispatch::start_watch(engine);
    let (reply, receiver) = oneshot::channel();
    engine.spawn(work(task_guard, Arc::clone(&hold), reply));
    PendingAcquire {
        slots: Slots::new(hold, Arc::clone(engine)),
        receiver: Some(receiver),
    }
}
