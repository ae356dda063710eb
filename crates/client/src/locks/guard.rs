//! The guard of a lock that this process holds, and the task that maintains it.
//!
//! The process that creates a claim holds it through [`Slots`]. Once another process of the holder
//! renews the claim, `Slots` reports [`Loss::Adopted`], and the guard continues with
//! [shared renewal](super::shared).

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::oneshot;
use tracing::{info, warn};

use super::Locks;
use super::shared::{SharedClaim, SharedLease};
use crate::claim::Slots;
use crate::data::{Loss, locked, sleep};
use crate::holder::renewal_interval;
use crate::store::{Priority, Retry};

/// How much earlier than this process the controller may consider the hold timeout expired. It
/// measures from the grant, and this process from when it was notified.
const HOLD_SKEW_MAX: Duration = Duration::from_secs(2);

/// How this process holds a claim.
pub(super) enum Tenure {
    /// It created the claim, and has not observed a renewal by another process.
    Sole(Slots),
    /// Other processes may hold the claim too.
    Shared(SharedLease),
    /// It no longer holds the claim.
    Over,
}

/// A held lock. Dropping it releases a sole claim, and leaves a shared one to expire.
pub(super) struct Guard {
    pub(super) claim: SharedClaim,
    tenure: Arc<Mutex<Tenure>>,
    /// Dropping this stops the guard's task.
    _stop: oneshot::Sender<()>,
}

impl Guard {
    /// Returns whether the guard's task has given up the claim, and is about to remove the guard.
    pub(super) fn is_over(&self) -> bool {
        matches!(*locked(&self.tenure), Tenure::Over)
    }

    /// Checks that the lease is valid, without a request.
    pub(super) fn check(&self) -> Result<(), Loss> {
        let remaining = match &*locked(&self.tenure) {
            Tenure::Sole(slots) => match slots.check() {
                // The guard's task is about to switch to shared renewal.
                Err(Loss::Adopted) => slots.lease().unwrap_or_default().0,
                checked => return checked,
            },
            Tenure::Shared(lease) => lease.remaining(self.claim.clock.now()),
            Tenure::Over => return Err(Loss::Gone),
        };
        if remaining.is_zero() {
            Err(Loss::Expired)
        } else {
            Ok(())
        }
    }

    /// Stops the guard's task, and returns the slots if this process is their sole holder.
    pub(super) fn into_slots(self) -> Option<Slots> {
        match std::mem::replace(&mut *locked(&self.tenure), Tenure::Over) {
            Tenure::Sole(slots) => slots.check().is_ok().then_some(slots),
            Tenure::Shared(_) | Tenure::Over => None,
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        *locked(&self.tenure) = Tenure::Over;
    }
}

impl Locks {
    /// Returns the guard for a claim. Its task removes it when the lock is lost, and releases the
    /// lock after `hold`. The claim also carries that timeout, in whole seconds, in case this
    /// process exits first.
    pub(super) fn guard(
        &self,
        claim: SharedClaim,
        tenure: Tenure,
        hold: Option<Duration>,
    ) -> Guard {
        let (stop, stopped) = oneshot::channel();
        let guard = Guard {
            claim: claim.clone(),
            tenure: Arc::new(Mutex::new(tenure)),
            _stop: stop,
        };

        let held = Arc::downgrade(&self.held);
        let tenure = Arc::downgrade(&guard.tenure);
        let mut closing = self.client.engine().closing();
        self.client.engine().spawn(async move {
            let closed = async move { drop(closing.wait_for(|is_closing| *is_closing).await) };
            let mut hold_timer = std::pin::pin!(sleep(hold));
            let is_hold_over = tokio::select! {
                biased;
                _ = stopped => return,
                () = maintain(&claim, &tenure, closed) => false,
                () = &mut hold_timer => true,
            };

            // No notification is needed, because the caller set the hold timeout.
            if let Some(Tenure::Sole(slots)) = replace(&tenure, Tenure::Over) {
                let _ = slots.release().await;
            }
            let ends_soon = tokio::time::timeout(HOLD_SKEW_MAX, hold_timer);
            if is_hold_over || (hold.is_some() && ends_soon.await.is_ok()) {
                // If this fails, the controller enforces the timeout.
                let retry = Retry::SHORT.with_priority(Priority::Release);
                let _ = retry.send(claim.store.as_ref(), || claim.release()).await;
            }

            let entry = held
                .upgrade()
                .and_then(|held| locked(&held).get(&claim.name).cloned());
            if let Some(entry) = entry {
                let is_ours = |guard: &mut Guard| Arc::as_ptr(&guard.tenure) == tenure.as_ptr();
                entry.lock().await.take_if(is_ours);
            }
        });
        guard
    }
}

/// Changes the tenure unless it is over, and returns the previous one.
fn replace(tenure: &Weak<Mutex<Tenure>>, next: Tenure) -> Option<Tenure> {
    let tenure = tenure.upgrade()?;
    let mut tenure = locked(&tenure);
    if matches!(*tenure, Tenure::Over) {
        return None;
    }
    Some(std::mem::replace(&mut *tenure, next))
}

/// Returns when this process has lost the lock. Shared renewal also stops when `closed` completes.
async fn maintain(
    claim: &SharedClaim,
    tenure: &Weak<Mutex<Tenure>>,
    closed: impl Future<Output = ()>,
) {
    let Some((lease, delay)) = wait_until_shared(claim, tenure).await else {
        return;
    };

    let record = |lease| drop(replace(tenure, Tenure::Shared(lease)));
    record(lease);
    tokio::select! {
        biased;
        () = closed => {}
        loss = claim.keep_renewed(lease, delay, record) => {
            warn!(target: "sluice::client", claim = claim.name, loss, "lost a lock that other processes of its holder shared");
        }
    }
}

/// Waits until the claim is shared, and returns the lease and the delay until its next renewal.
/// Returns `None` if the claim is lost first.
async fn wait_until_shared(
    claim: &SharedClaim,
    tenure: &Weak<Mutex<Tenure>>,
) -> Option<(SharedLease, Duration)> {
    let lost = match &*locked(&*tenure.upgrade()?) {
        Tenure::Sole(slots) => slots.lost(),
        Tenure::Shared(lease) => return Some((*lease, renewal_interval(lease.duration))),
        Tenure::Over => return None,
    };
    if lost.await != Loss::Adopted {
        return None;
    }

    let since = claim.clock.now();
    let (validity, duration) = match &*locked(&*tenure.upgrade()?) {
        Tenure::Sole(slots) => slots.lease()?,
        Tenure::Shared(_) | Tenure::Over => return None,
    };

    info!(target: "sluice::client", claim = claim.name, "another process of the holder renewed the lock; both hold it");
    let lease = SharedLease {
        since,
        validity,
        duration,
    };
    Some((lease, Duration::ZERO))
}
