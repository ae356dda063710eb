//! Starts acquisitions that use a dedicated claim. The guard is created before anything is granted.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{Slots, acquire, ended, left_behind, news};
use crate::data::{AcquireError, Explanation, Plan, random};
use crate::engine::{Counted, Engine};
use crate::hold::Hold;

/// The parameters of an acquisition.
pub(crate) struct AcquireRequest {
    pub(crate) plan: Plan,
    /// How long the caller waits.
    pub(crate) patience: Option<Duration>,
    /// Whether the request is tried once instead of waiting in the queue.
    pub(crate) tried_once: bool,
    /// If the controller reports a timeout within this time, the caller retries, so it needs no event or explanation.
    pub(crate) retries_within: Duration,
    pub(crate) cancel: Option<CancellationToken>,
    /// Receives the obstacles if the request times out.
    pub(crate) explanation: Option<Explanation>,
    /// The recall callback of a pooled claim.
    pub(crate) recalled: Option<Recalled>,
}

/// A callback that receives a claim when the controller recalls some of its slots.
pub(crate) type Recalled = Box<dyn Fn(&Arc<Hold>) + Send + Sync>;

/// Sends the result of an acquisition to its caller.
pub(crate) type Reply = oneshot::Sender<Result<(), AcquireError>>;

/// An acquisition in progress.
pub(crate) struct PendingAcquire {
    pub(crate) slots: Slots,
    /// Receives the result; `None` if the slots are already held.
    pub(crate) answer: Option<oneshot::Receiver<Result<(), AcquireError>>>,
}

impl AcquireRequest {
    /// Creates a request with no timeout, for the client's internal use.
    pub(crate) fn of(plan: Plan) -> Self {
        Self {
            plan,
            patience: None,
            tried_once: false,
            retries_within: Duration::ZERO,
            cancel: None,
            explanation: None,
            recalled: None,
        }
    }
}

impl PendingAcquire {
    /// Creates an acquisition that has already been granted.
    pub(crate) fn held_already(slots: Slots) -> Self {
        Self {
            slots,
            answer: None,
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
        let Some(answer) = self.answer else {
            return Ok(self.slots);
        };
        match answer.await {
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
    let hold = Hold::named_later(engine.clock());
    let hold = match request.plan.spec.reusable {
        true => hold.kept(),
        false => hold,
    };
    match (&request.plan.id, &request.plan.pod) {
        (Some(id), _) => hold.set_name(id),
        (None, None) => hold.set_name(&random::name("claim-")),
        // Locking a claim name in a pod costs a socket, so defer it until the request is admitted.
        (None, Some(pod)) => {
            if !engine.looked_for_left_behind.swap(true, Ordering::Relaxed) {
                left_behind::release_later(engine, pod.clone(), request.plan.lease());
            }
        }
    }
    let begun = launch(engine, hold, |counted, hold, reply| {
        acquire(counted, hold, request, reply)
    });
    // The reaper runs only while an acquisition is waiting, so start it after this one.
    ended::look(engine);
    begun
}

/// Adds an acquisition to the engine's task count and spawns its task.
pub(crate) fn launch<F>(
    engine: &Arc<Engine>,
    hold: Hold,
    work: impl FnOnce(Counted, Arc<Hold>, Reply) -> F,
) -> Result<PendingAcquire, AcquireError>
where
    F: Future<Output = ()> + Send + 'static,
{
    let hold = Arc::new(hold);
    let counted = Counted::new(engine, engine.count(&hold)?);
    Ok(follow(engine, counted, hold, work))
}

/// Like [`launch`], for an acquisition that is already counted.
pub(super) fn follow<F>(
    engine: &Arc<Engine>,
    counted: Counted,
    hold: Arc<Hold>,
    work: impl FnOnce(Counted, Arc<Hold>, Reply) -> F,
) -> PendingAcquire
where
    F: Future<Output = ()> + Send + 'static,
{
    news::listen(engine);
    let (reply, answer) = oneshot::channel();
    engine.spawn(work(counted, Arc::clone(&hold), reply));
    PendingAcquire {
        slots: Slots::of(hold, Arc::clone(engine)),
        answer: Some(answer),
    }
}
