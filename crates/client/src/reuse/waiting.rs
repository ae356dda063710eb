//! The task of an acquisition that is waiting for a pooled claim to be returned or granted. Tested
//! by `tests/it/sdk/reuse.rs`.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::shelf::WAITS_LONG;
use super::{Kept, ReusedClaim};
use crate::claim::{AcquireRequest, Caller, PendingAcquire, launch};
use crate::data::AcquireError;
use crate::engine::Counted;
use crate::hold::{Hold, Intent};

/// How long an acquisition waits before a claim is ordered. A borrowed claim may be returned in
/// that time, and acquisitions that start together can share one order.
const ORDER_AFTER: Duration = Duration::from_millis(2);

struct Waiting {
    kept: Arc<Kept>,
    counted: Counted,
    hold: Arc<Hold>,
    pool: Arc<str>,
    /// The acquisition's ticket in its pool's queue.
    ticket: u64,
    caller: Caller,
}

impl Kept {
    /// Starts an acquisition that waits in its pool's queue.
    pub(crate) fn wait(
        self: &Arc<Self>,
        request: AcquireRequest,
    ) -> Result<PendingAcquire, AcquireError> {
        let hold = Hold::unnamed(self.engine.clock());
        launch(&self.engine, hold, |counted, hold, reply| {
            let (waits, served) = oneshot::channel();
            let pool: Arc<str> = request.plan.pool.as_deref().unwrap_or_default().into();
            let reusable = || Arc::new(request.plan.reusable());
            let ticket = self.shelf().wait(&pool, waits, reusable, self.engine.now());
            let caller = Caller::new(&self.engine, &hold, request, reply);
            let waiting = Waiting {
                kept: Arc::clone(self),
                counted,
                hold,
                pool,
                ticket,
                caller,
            };
            waiting.run(served)
        })
    }
}

impl Waiting {
    async fn run(mut self, mut served: oneshot::Receiver<Result<ReusedClaim, AcquireError>>) {
        let mut looks = [ORDER_AFTER, WAITS_LONG].into_iter();
        let mut look = looks.next();
        let came = loop {
            tokio::select! {
                biased;
                came = &mut served => break came.ok(),
                _ = self.caller.gives_up() => break None,
                () = tokio::time::sleep(look.unwrap_or_default()), if look.is_some() => {
                    look = looks.next();
                    self.kept.order(&self.pool);
                }
            }
        };
        match came {
            Some(Ok(kept)) => return self.holds(kept),
            Some(Err(error)) => self.caller.fail(error),
            None if self.kept.shelf().leave(&self.pool, self.ticket) => {}
            None => {
                // A claim arrived just as the caller gave up, so return it to the pool.
                if let Ok(Ok(kept)) = served.try_recv() {
                    self.kept.put_back(kept);
                }
            }
        }
        self.hold.end(Ok(()));
    }

    fn holds(mut self, kept: ReusedClaim) {
        let (waited, shown) = (self.caller.waited(), self.caller.plan().shown.clone());
        let task = self.counted.stay();
        self.kept.hand_to(&self.hold, task, kept, shown, waited);
        if !self.caller.succeed() {
            self.hold.intend(Intent::Release);
        }
    }
}
