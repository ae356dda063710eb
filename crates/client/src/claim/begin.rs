//! Begins an acquisition with a claim of its own. Its caller gets the guard before anything is granted.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{Slots, acquire, ended, left_behind, news};
use crate::data::{AcquireError, Explanation, Plan, random};
use crate::engine::{Counted, Engine};
use crate::hold::Hold;

/// An acquisition that is to begin.
pub(crate) struct AcquireRequest {
    pub(crate) plan: Plan,
    /// How long the caller waits.
    pub(crate) patience: Option<Duration>,
    /// The caller does not want to wait: the request is tried once.
    pub(crate) tried_once: bool,
    /// If the controller reports a timeout within this time, the caller retries, so it needs no event or explanation.
    pub(crate) retries_within: Duration,
    pub(crate) cancel: Option<CancellationToken>,
    /// Receives what stood in the way, if the caller wants to know that.
    pub(crate) explanation: Option<Explanation>,
    /// For a claim that serves several acquisitions: what to do when the controller asks for slots back.
    pub(crate) recalled: Option<Recalled>,
}

/// Gets the claim of which the controller asks for slots back.
pub(crate) type Recalled = Box<dyn Fn(&Arc<Hold>) + Send + Sync>;

/// Sends the result of an acquisition to its caller.
pub(crate) type Reply = oneshot::Sender<Result<(), AcquireError>>;

/// An acquisition that has begun.
pub(crate) struct PendingAcquire {
    pub(crate) slots: Slots,
    /// Receives the result; `None` if the slots are held already.
    pub(crate) answer: Option<oneshot::Receiver<Result<(), AcquireError>>>,
}

impl AcquireRequest {
    /// A request that the client makes for itself. It has no timeout.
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
    /// An acquisition whose slots are held already.
    pub(crate) fn held_already(slots: Slots) -> Self {
        Self {
            slots,
            answer: None,
        }
    }

    /// Notes that other acquisitions may use the same claim.
    pub(crate) fn shared(self) -> Self {
        Self {
            slots: self.slots.shared(),
            ..self
        }
    }

    /// Waits until the slots are held. Dropping the future drops the guard too, and so gives up.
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

/// Begins an acquisition with a claim of its own.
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
        // A name in a pod costs a socket, so it is taken only once the claim is admitted.
        (None, Some(pod)) => {
            if !engine.looked_for_left_behind.swap(true, Ordering::Relaxed) {
                left_behind::release_later(engine, pod.clone(), request.plan.lease());
            }
        }
    }
    let begun = launch(engine, hold, |counted, hold, reply| {
        acquire(counted, hold, request, reply)
    });
    // It goes on for as long as an acquisition waits, so it begins after this one.
    ended::look(engine);
    begun
}

/// Begins a task for an acquisition.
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

/// The same for an acquisition that is counted already.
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
