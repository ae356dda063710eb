//! `if_unavailable(Proceed)`: races an acquisition against the detection of an outage.
//!
//! The client's health monitor (`engine/health`) decides what an outage is, so a full limit is never
//! mistaken for one. Tested by `tests/workloads/src/outage.rs`.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio_util::sync::CancellationToken;

use crate::claim::Slots;
use crate::data::{AcquireError, Health, IfUnavailable};
use crate::engine::HealthWatch;
use crate::request::Request;

/// Calls `acquire`, or returns a guard without slots if there is an outage.
pub(crate) async fn acquire<F>(
    mut request: Request,
    acquire: impl Fn(Request) -> F,
) -> Result<Slots, AcquireError>
where
    F: Future<Output = Result<Slots, AcquireError>>,
{
    request.draft.if_unavailable = IfUnavailable::Fail;
    let engine = Arc::clone(request.client.engine());
    engine.check_process()?;
    if engine.store().direct().is_some() || engine.is_closed() {
        return acquire(request).await;
    }
    if engine.health.current() != Health::Healthy {
        return bypass(request);
    }
    let started = engine.now();
    let mut acquiring = pin!(acquire(request.clone()));
    // Pooled slots are granted immediately, and need no monitoring.
    let immediate = match acquiring.as_mut().now_or_never() {
        Some(Ok(slots)) => return Ok(slots),
        immediate => immediate,
    };
    let watch = HealthWatch::start(&engine);
    let result = match immediate {
        Some(result) => result,
        None => tokio::select! {
            biased;
            result = acquiring => result,
            () = watch.outage() => return Ok(Slots::bypassed()),
        },
    };
    let error = match result {
        Ok(slots) => {
            watch.record_progress();
            return Ok(slots);
        }
        Err(error) => error,
    };
    let waited = engine.now().at_most_since(started);
    let was_interrupted = engine.responsive_part(waited) < waited;
    let is_in_doubt = match error {
        AcquireError::Unavailable(_) => true,
        AcquireError::Timeout { .. } => was_interrupted,
        _ => false,
    };
    // A short timeout can expire before the monitor has a result.
    if is_in_doubt && watch.confirms_outage().await {
        return Ok(Slots::bypassed());
    }
    if !is_in_doubt || !was_interrupted {
        return Err(error);
    }
    // An interruption that was too short for an outage has used up the timeout.
    (request.draft.timeout, request.max_retries) = (Some(Duration::ZERO), None);
    // The new claim must not supersede a request that arrived in the meantime.
    request.draft.only_latest = None;
    tokio::select! {
        biased;
        result = acquire(request) => result.or(Err(error)),
        () = watch.outage() => Ok(Slots::bypassed()),
    }
}

/// Returns a guard without slots, unless the request would fail even without the outage.
fn bypass(mut request: Request) -> Result<Slots, AcquireError> {
    for lock in &request.on_demand {
        request.draft.locks.push((lock.key()?, lock.mode));
    }
    let is_cancelled = request.cancel.as_ref();
    let is_cancelled = is_cancelled.is_some_and(CancellationToken::is_cancelled);
    match request.draft.plan()? {
        None => Ok(Slots::empty()),
        Some(plan) if is_cancelled => Err(AcquireError::Cancelled {
            request: plan.summary,
        }),
        Some(_) => Ok(Slots::bypassed()),
    }
}
