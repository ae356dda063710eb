//! Finds and releases orphaned claims: those that this client created but no longer wants.
//!
//! A claim is orphaned if the response to its create was lost and no task manages it, which the
//! watch may reveal later, or if its release got no response. Cleanup is best effort; an orphan
//! that is missed expires with its lease, unless it is pod-bound.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{debug, warn};

use crate::data::Backoff;
use crate::engine::Engine;
use crate::store::{ClaimAt, StoreError};

/// How long to search for a claim after a create with an unknown outcome.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);
/// Initial backoff between checks.
const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// Maximum backoff between checks.
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The result of one check.
enum OrphanCheck {
    Settled,
    Absent,
    Retry(StoreError),
}

/// Spawns a task that finds and releases this client's claim with this name.
pub(crate) fn reap(engine: &Arc<Engine>, name: &str) {
    if !engine.add_orphan(name) {
        return;
    }
    let (task, name) = (Arc::clone(engine), name.to_owned());
    engine.spawn(async move {
        // The guard unregisters the name even if this task panics or its runtime shuts down.
        let registration = OrphanRegistration { engine: task, name };
        search(&registration.engine, &registration.name).await;
    });
}

/// Spawns a task that repeats a release until the API server responds or the client is closed.
///
/// A new leader restarts every lease, so after an outage the claim would hold its slots for another
/// lease duration.
pub(super) fn release_later(engine: &Arc<Engine>, at: ClaimAt, last: i64) {
    let (weak, store) = (Arc::downgrade(engine), Arc::clone(engine.store()));
    engine.spawn(async move {
        let mut backoff = Backoff::new(BACKOFF_MAX, BACKOFF_MAX);
        let mut retry_after = Duration::ZERO;
        loop {
            tokio::time::sleep(backoff.pause(fastrand::f64()).max(retry_after)).await;
            if weak.upgrade().is_none_or(|engine| engine.is_closed()) {
                return;
            }
            let release = store.release_after(&at, last);
            retry_after = match tokio::time::timeout(store.request_timeout(), release).await {
                Err(_) => Duration::ZERO,
                Ok(Err(error @ (StoreError::Unknown(_) | StoreError::Busy { .. }))) => {
                    error.pause()
                }
                Ok(_) => return,
            };
        }
    });
}

struct OrphanRegistration {
    engine: Arc<Engine>,
    name: String,
}

impl Drop for OrphanRegistration {
    fn drop(&mut self) {
        self.engine.remove_orphan(&self.name);
    }
}

async fn search(engine: &Arc<Engine>, name: &str) {
    let deadline = Instant::now() + SEARCH_TIMEOUT;
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    loop {
        let timed_out = Instant::now() >= deadline;
        let retry_after = match check(engine, name).await {
            OrphanCheck::Settled => return,
            OrphanCheck::Absent if timed_out => return,
            OrphanCheck::Retry(why) if timed_out => {
                // An outage affects every call, so one warning is enough.
                if !matches!(why, StoreError::Unknown(_)) || engine.health.take_warning() {
                    warn!(target: "sluice::client", claim = name, %why, "failed to release an orphaned claim; its lease will expire");
                }
                return;
            }
            OrphanCheck::Absent => Duration::ZERO,
            OrphanCheck::Retry(error) => error.pause(),
        };
        tokio::time::sleep(backoff.pause(fastrand::f64()).max(retry_after)).await;
    }
}

async fn check(engine: &Arc<Engine>, name: &str) -> OrphanCheck {
    if engine.update_sender(name).is_some() {
        // A later acquisition with the same ID owns the claim.
        return OrphanCheck::Settled;
    }
    let found = match engine.store().get(name).await {
        Ok(Some(found)) => found,
        Ok(None) => return OrphanCheck::Absent,
        Err(error) => return OrphanCheck::Retry(error),
    };
    let is_ours = found.spec.session == engine.session();
    if !is_ours || found.is_ending() || engine.is_settled(&found.uid) {
        return OrphanCheck::Settled;
    }
    match engine.store().release(&found.at()).await {
        Ok(_) | Err(StoreError::NotFound(_)) => {
            debug!(target: "sluice::client", claim = name, "released an orphaned claim");
            engine.record_done(&found.uid);
            OrphanCheck::Settled
        }
        Err(error) => OrphanCheck::Retry(error),
    }
}
