//! Finds and releases orphaned claims: those that this client created but no longer wants.
//!
//! A claim is orphaned if the response to its create was lost and no task manages it, which the
//! watch may reveal later, or if its release got no response. Cleanup is best effort; an orphan
//! that is missed expires with its lease, unless it is pod-bound.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{debug, warn};

use super::context::event_context;
use super::releasing::{DuringOutage, Fallback, Releasing};
use super::store_calls;
use crate::data::{Backoff, Plan};
use crate::engine::Engine;
use crate::holder::RenewalSequence;
use crate::store::{ClaimAt, ClaimVersion, Priority, StoreError, limiter};

/// How long to search for a claim after a create with an unknown outcome.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);
/// Initial backoff between checks.
const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// Maximum backoff between checks.
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// Spawns a task that finds and releases this client's claim with this name.
pub(crate) fn reap(engine: &Arc<Engine>, name: &str) {
    // An earlier create with this name may already have started a search.
    if !engine.add_orphan(name) {
        return;
    }

    let task = Arc::clone(engine);
    let name = name.to_owned();
    engine.spawn(async move {
        // The guard unregisters the name even if this task panics or its runtime shuts down.
        let registration = OrphanRegistration { engine: task, name };
        search(&registration.engine, &registration.name).await;
    });
}

/// Releases a claim that the watch has delivered, if a late create of this client made it.
pub(super) fn reap_if_stray(engine: &Arc<Engine>, claim: &ClaimVersion) {
    let is_ours = claim.spec.session == engine.session();
    if is_ours && !claim.is_ending() && engine.is_stray(&claim.name, &claim.uid) {
        debug!(target: "sluice::client", claim = claim.name, "found an orphaned claim");
        reap(engine, &claim.name);
    }
}

/// Releases a claim that holds nothing after one request timeout. If the process exits first, the
/// controller deletes the claim.
pub(super) fn release_after_late_creates(engine: &Arc<Engine>, at: ClaimAt, last: i64) {
    let delay = engine.store().request_timeout();
    let released = release(engine, at, last);
    engine.spawn(async move {
        tokio::time::sleep(delay).await;
        released.await;
    });
}

/// Drives [`Releasing`] until the API server responds or the client is closed.
///
/// A new leader restarts every lease, so after an outage the claim would hold its slots for another
/// lease duration.
pub(super) fn release(
    engine: &Arc<Engine>,
    at: ClaimAt,
    last: i64,
) -> impl Future<Output = ()> + use<> {
    let weak = Arc::downgrade(engine);
    let name = at.name.clone();
    let sequence = RenewalSequence::new(last);
    let mut releasing = Releasing::until_confirmed(
        at,
        sequence,
        Fallback::LeaseExpiry,
        Duration::ZERO,
        engine.now(),
    );

    async move {
        while let Some(engine) = weak.upgrade() {
            let response =
                store_calls::send(&engine, &name, &Plan::default(), releasing.request()).await;
            let retry_after = response.as_ref().err().map(StoreError::pause);
            let cx = event_context(&engine);
            match releasing.on_response(response, DuringOutage::KeepRetrying, &cx) {
                Some(Ok(())) => return,
                Some(Err(error)) => return warn_unreleased(&name, &error.to_string()),
                None if engine.is_closed() => return,
                // A pending retry must not keep a dropped client alive.
                None => drop(engine),
            }

            tokio::time::sleep(
                releasing
                    .due_in(cx.now)
                    .max(retry_after.unwrap_or_default()),
            )
            .await;
        }
    }
}

fn warn_unreleased(claim: &str, why: &str) {
    warn!(target: "sluice::client", claim, why, "failed to release an orphaned claim; its lease will expire");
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

    // A later acquisition with the same ID owns the claim.
    while engine.update_sender(name).is_none() {
        let timed_out = Instant::now() >= deadline;
        let store = engine.store().as_ref();
        let retry_after = match limiter::send(store, Priority::Ordinary, store.get(name)).await {
            Ok(Some(found)) => {
                // That acquisition may have started during the read.
                let is_ours =
                    found.spec.session == engine.session() && engine.update_sender(name).is_none();
                if is_ours && !found.is_ending() && !engine.is_excluded(&found.uid) {
                    debug!(target: "sluice::client", claim = name, "releasing an orphaned claim");
                    engine.record_done(&found.uid);
                    release(engine, found.at(), found.last_own_renewal()).await;
                }
                return;
            }
            Ok(None) if timed_out => return,
            Err(why) if timed_out => {
                // An outage affects every call, so one warning is enough.
                if !why.is_outage() || engine.health.take_warning() {
                    warn_unreleased(name, &why.to_string());
                }
                return;
            }
            // The create may still be in flight.
            Ok(None) => Duration::ZERO,
            Err(error) => error.pause(),
        };
        tokio::time::sleep(backoff.pause(fastrand::f64()).max(retry_after)).await;
    }
}
