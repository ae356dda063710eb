//! Translates a step to calls of the SDK's public API.

use std::time::Duration;

use sluice::api::claim::ClaimIfMissing;
use sluice_client::{
    AcquireError, CancellationToken, LimitTemplate, LockManager as _, OnDemandLock, Request, Slots,
    TryAcquireError, Worker,
};
use tokio::time::{sleep, timeout};

use super::{Context, DEDICATED};
use crate::limit_spec::NAMESPACE;
use crate::workload::{GiveUp, LEASE, Limit, Step, Workload};

/// The worker of every family.
const WORKER: &str = "w";
/// A `max_hold` that no work reaches.
const MAX_HOLD: Duration = Duration::from_secs(7_200);

/// The result of a successful attempt.
pub(super) enum Grant {
    /// A guard.
    Slots(Slots),
    /// A take from rate limits.
    Taken,
    /// A lock of the lock manager, with its key and holder.
    Managed(String, String),
}

impl Context {
    /// Makes one attempt at a step.
    pub(super) async fn attempt(
        &self,
        step: &Step,
        give_up: Option<GiveUp>,
    ) -> Result<Grant, AcquireError> {
        let cancel = CancellationToken::new();
        match give_up {
            Some(GiveUp::Cancel(after)) => {
                let token = cancel.clone();
                tokio::spawn(async move {
                    sleep(after).await;
                    token.cancel();
                });
                self.send(step, None, &cancel).await
            }
            Some(GiveUp::Drop(after)) => {
                let dropped = timeout(after, self.send(step, None, &cancel)).await;
                let request = String::new();
                dropped.unwrap_or(Err(AcquireError::cancelled(request)))
            }
            _ => self.send(step, give_up, &cancel).await,
        }
    }

    async fn send(
        &self,
        step: &Step,
        give_up: Option<GiveUp>,
        cancel: &CancellationToken,
    ) -> Result<Grant, AcquireError> {
        if let Some(holder) = step.manager_holder {
            return self.lock_managed(step, holder).await;
        }
        if self.workload.is_take(step) {
            return self
                .take(step, give_up, cancel)
                .await
                .map(|()| Grant::Taken);
        }
        let request = self.request(step).cancel(cancel);
        let acquired = match give_up {
            Some(GiveUp::Timeout(Duration::ZERO)) => {
                request.try_acquire().await.map_err(full_as_timeout)
            }
            Some(GiveUp::Timeout(timeout)) => request.timeout(timeout).acquire().await,
            Some(GiveUp::Retries(retries)) => request.max_retries(retries).acquire().await,
            _ => request.no_timeout().acquire().await,
        };
        acquired.map(Grant::Slots)
    }

    async fn take(
        &self,
        step: &Step,
        give_up: Option<GiveUp>,
        cancel: &CancellationToken,
    ) -> Result<(), AcquireError> {
        let mut take = match self.worker(step) {
            Some(worker) => worker.rate_limit([""; 0]),
            None => self.client.rate_limit([""; 0]),
        };
        for &(limit, amount) in &step.demand {
            take = take.slots(self.key(step, limit), amount);
        }
        take = take
            .priority(step.priority)
            .holder(format!("holder {}", step.holder));
        take = take.if_missing(if_missing(step)).cancel(cancel);
        match give_up {
            Some(GiveUp::Timeout(Duration::ZERO)) => {
                take.try_acquire().await.map_err(full_as_timeout)
            }
            Some(GiveUp::Timeout(timeout)) => take.timeout(timeout).acquire().await,
            Some(GiveUp::Retries(retries)) => take.max_retries(retries).acquire().await,
            _ => take.acquire().await,
        }
    }

    fn request(&self, step: &Step) -> Request {
        let mut request = match self.worker(step) {
            Some(worker) => worker.request(),
            None => self.client.request(),
        };
        for &(limit, amount) in &step.demand {
            let (key, is_on_demand) = (
                self.key(step, limit),
                self.workload.settings(limit).is_on_demand,
            );
            request = match (self.workload.limits[limit], amount) {
                (Limit::Lock, _) if is_on_demand => {
                    let lock = OnDemandLock::new(Workload::name(limit));
                    request.lock_on_demand(if amount == 0 { lock.shared() } else { lock })
                }
                (Limit::Lock, 0) => request.lock_shared(key),
                (Limit::Lock, _) => request.lock(key),
                (Limit::Slots { slots, .. }, _) if is_on_demand => {
                    let template = LimitTemplate::with_slots(slots.cast_signed());
                    request.slots(key, amount).create_if_missing(template)
                }
                _ => request.slots(key, amount),
            };
        }
        if step.own_claim {
            request = request.own_claim();
        }
        if let Some(id) = step.id {
            request = request.id(format!("task-{id}")).lease(LEASE);
        }
        if step.has_max_hold {
            request = request.max_hold(MAX_HOLD);
        }
        request = if step.own_claim || step.id.is_some() || step.has_max_hold {
            request.holder(DEDICATED)
        } else {
            request.holder(format!("holder {}", step.holder))
        };
        request.priority(step.priority).if_missing(if_missing(step))
    }

    /// Waits without a timeout, because the lock manager measures timeouts in real time.
    async fn lock_managed(&self, step: &Step, holder: u32) -> Result<Grant, AcquireError> {
        let (key, holder) = (self.key(step, step.demand[0].0), format!("run-{holder}"));
        match self.locks.acquire(&key, &holder, None, None).await {
            Ok(true) => Ok(Grant::Managed(key, holder)),
            other => Err(AcquireError::Invalid(format!(
                "the lock manager returned {other:?}"
            ))),
        }
    }

    /// Releases a grant. Fails if it was lost in the meantime.
    pub(super) async fn release(&self, step: &Step, grant: Grant) -> Result<(), String> {
        match grant {
            Grant::Taken => Ok(()),
            Grant::Slots(slots) if step.drops_guard => {
                slots.check().map_err(|loss| loss.to_string())
            }
            Grant::Slots(slots) => slots.release().await.map_err(|error| error.to_string()),
            Grant::Managed(key, holder) => {
                let released = self.locks.release(&key, &holder).await;
                released.map_err(|error| error.to_string())
            }
        }
    }

    /// Reports that the work used this many slots more than were taken.
    pub(super) fn spent(&self, step: &Step, limit: usize, slots: i64) {
        match self.worker(step) {
            Some(worker) => worker.spent(self.key(step, limit), slots),
            None => self.client.spent(self.key(step, limit), slots),
        }
    }

    /// Suspends a rate limit.
    pub(super) fn back_off(&self, step: &Step, limit: usize, time: Duration) {
        match self.worker(step) {
            Some(worker) => worker.back_off(self.key(step, limit), time),
            None => self.client.back_off(self.key(step, limit), time),
        }
    }

    /// Returns the handle for a step that requests a family without naming the worker in its key.
    fn worker(&self, step: &Step) -> Option<Worker> {
        let is_family = |(limit, _): &(usize, u32)| self.workload.settings(*limit).is_family;
        let is_needed = !step.is_respelled && step.demand.iter().any(is_family);
        is_needed.then(|| self.client.worker(WORKER).ok())?
    }

    /// Returns the key of a limit, as a step spells it.
    pub(super) fn key(&self, step: &Step, limit: usize) -> String {
        let mut key = Workload::name(limit);
        if step.is_respelled || self.client.namespace() != NAMESPACE {
            key = format!("{NAMESPACE}/{key}");
        }
        if step.is_respelled && self.workload.settings(limit).is_family {
            format!("{key}:{WORKER}")
        } else {
            key
        }
    }
}

fn if_missing(step: &Step) -> ClaimIfMissing {
    if step.waits_if_missing {
        ClaimIfMissing::Wait
    } else {
        ClaimIfMissing::Deny
    }
}

fn full_as_timeout(error: TryAcquireError) -> AcquireError {
    match error {
        TryAcquireError::Acquire(error) => error,
        full => AcquireError::timeout(String::new(), Duration::ZERO, full.to_string()),
    }
}
