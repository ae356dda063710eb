//! Drives [`ClaimLifecycle`] while a claim that no client owns is waiting.
//!
//! `sluice hold` creates and confirms its claim itself, because other commands may share it. Its
//! timeout follows the same [`Deadline`] as a client's.

use std::sync::Arc;

use futures::StreamExt as _;
use tokio::time::Instant;

use super::claiming::{AcquireParams, Claimed};
pub use super::deadline::{Deadline, Expiry, LocalWait, Response};
use super::events::{Action, EventContext, LifecycleEvent, StoreCall, StoreResponse};
use super::lifecycle::ClaimLifecycle;
use super::recreate;
use crate::data::{OnDemandLock, Plan, Stamp, sleep};
use crate::holder::Origin;
use crate::store::{ClaimVersion, Store, StoreError, Watched, with_timeout};

/// Waits until a claim is no longer pending, and returns its last version, or `None` if the request
/// must be queued again. Recreates deleted `on_demand` locks, and passes each version that it reads to `report`.
pub async fn wait(
    store: &dyn Store,
    claim: ClaimVersion,
    on_demand: Vec<OnDemandLock>,
    report: impl Fn(&ClaimVersion),
) -> Result<Option<ClaimVersion>, StoreError> {
    let name = claim.name.clone();
    let session = claim.spec.session.clone();
    let spec = Box::new(claim.spec.clone());
    let plan = Arc::new(Plan {
        spec,
        on_demand,
        ..Plan::default()
    });

    // Polling the watch also refreshes the credentials.
    let mut changes = store.watch(&session);
    let started = Instant::now();
    let context = || context_since(started);

    let params = AcquireParams {
        plan: Arc::clone(&plan),
        session,
        ..AcquireParams::default()
    };
    let origin = Origin::Created {
        first_sent: Stamp::default(),
    };
    let claim = Arc::new(claim);
    let mut lifecycle = ClaimLifecycle::with_claim(params, Claimed { claim, origin }, &context());

    let mut event = LifecycleEvent::Timer;
    loop {
        let mut must_read = false;
        for action in lifecycle.handle(event, &mut None, &context()) {
            match action {
                Action::Requeue => return Ok(None),
                Action::Recreate => recreate::create(store, &plan)
                    .await
                    .map_err(|error| StoreError::Refused(error.to_string()))?,
                Action::Send(StoreCall::Read) => must_read = true,
                _ => {}
            }
        }
        if !lifecycle.is_pending() {
            return Ok(Some(lifecycle.claim().clone()));
        }

        if !must_read {
            event = tokio::select! {
                change = changes.next() => match change {
                    Some(Watched::Version(claim)) if claim.name == name && claim.is_held() => {
                        LifecycleEvent::Watched(claim.into())
                    }
                    _ => LifecycleEvent::MaybeStale,
                },
                () = sleep(lifecycle.next_wakeup(None, &context())) => LifecycleEvent::Timer,
            };
            continue;
        }

        let read = with_timeout(store.request_timeout(), store.get(&name)).await;
        store.startup().observe(&read);
        event = LifecycleEvent::Response(report_read(read, &report));
    }
}

/// Passes a claim that was read to `report`, and converts the result for the state machine.
fn report_read(
    read: Result<Option<ClaimVersion>, StoreError>,
    report: impl Fn(&ClaimVersion),
) -> Result<StoreResponse, StoreError> {
    match read {
        Ok(None) => Ok(StoreResponse::Missing),
        Ok(Some(claim)) => {
            report(&claim);
            Ok(StoreResponse::Found {
                claim: Arc::new(claim),
                is_excluded: false,
            })
        }
        Err(error) => Err(error),
    }
}

/// Returns the state machine's inputs, with time measured from `started`.
fn context_since(started: Instant) -> EventContext {
    EventContext {
        now: Stamp {
            monotonic: started.elapsed(),
            ..Stamp::default()
        },
        jitter: 0.0,
        watch_healthy: true,
        server_starting: false,
    }
}
