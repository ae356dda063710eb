//! `if_unavailable(Proceed)`: races an acquisition against the detection of an outage.
//!
//! The client's health monitor (`engine/health`) decides what an outage is, so a full limit is never
//! mistaken for one. Tested by `tests/sdk-sim/src/outage.rs`.

mod decision;

use std::pin::pin;
use std::sync::{Arc, Once};
use std::time::Duration;

use futures::FutureExt as _;
use tokio_util::sync::CancellationToken;

use crate::claim::Slots;
use crate::client::Client;
use crate::data::{AcquireError, IfUnavailable};
use crate::engine::HealthWatch;
use crate::request::Request;
use decision::{FailedCall, NextStep};

/// Calls `acquire`, or returns a guard without slots if there is an outage.
pub(crate) async fn acquire_or_proceed<F>(
    mut request: Request,
    acquire: impl Fn(Request) -> F,
) -> Result<Slots, AcquireError>
where
    F: Future<Output = Result<Slots, AcquireError>>,
{
    request.draft.if_unavailable = IfUnavailable::Fail;
    let engine = Arc::clone(request.client.engine());
    engine.check_process()?;
    if engine.store().direct().is_some() || engine.is_closed() || may_be_superseded(&request) {
        return acquire(request).await;
    }
    let is_login_overdue = engine.proceeds_in(request.draft.full_timeout()) == Some(Duration::ZERO);
    if is_login_overdue || engine.health.is_outage() {
        return bypass(request).inspect(|_| engine.health.record_proceeding());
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
            outage = watch.outage() => return outage.map(|()| Slots::bypassed()),
        },
    };
    let error = match result {
        Ok(slots) => {
            watch.record_grant();
            return Ok(slots);
        }
        Err(error) => error,
    };

    let waited = engine.now().at_most_since(started);
    let step = decision::next_step(FailedCall {
        failure: (&error).into(),
        waited: waited + request.draft.deducted,
        timeout: request.draft.full_timeout(),
        is_queued: watch.is_queued(),
        was_interrupted: engine.responsive_part(waited) < waited,
        is_healthy: !engine.health.is_outage(),
    });
    let needs_probe = matches!(step, NextStep::ProbeOrFail | NextStep::ProbeOrTryOnce);
    if needs_probe && watch.confirms_outage().await? {
        return Ok(Slots::bypassed());
    }
    let error = match step {
        NextStep::Fail | NextStep::ProbeOrFail => return Err(error),
        NextStep::TimeOut => return Err(queued_timeout(request, error, waited)),
        NextStep::TryOnce => queued_timeout(request.clone(), error, waited),
        NextStep::ProbeOrTryOnce => error,
    };

    request.draft.timeout = Some(Duration::ZERO);
    request.max_retries = None;
    tokio::select! {
        biased;
        result = acquire(request) => result.or(Err(error)),
        outage = watch.outage() => outage.map(|()| Slots::bypassed()),
    }
}

impl Client {
    /// Waits for an outage, so that a caller can abandon the reads that precede its request.
    #[doc(hidden)]
    pub async fn wait_for_outage(&self) -> Result<(), AcquireError> {
        if self.engine().overdue_login_age().is_some() {
            return Ok(());
        }
        HealthWatch::start(self.engine()).outage().await
    }
}

/// Returns whether the request must not proceed, because only a controller knows that it is the newest.
pub(crate) fn may_be_superseded(request: &Request) -> bool {
    static WARNED: Once = Once::new();
    if request.draft.only_latest.is_none() {
        return false;
    }

    WARNED.call_once(|| {
        tracing::warn!(
            target: "sluice::client", outage = "ignored",
            "an only-latest request does not proceed in an outage, because it may be \
             superseded; remove one of the options"
        )
    });
    true
}

/// Reports a timeout for a call whose limit was full, even if an outage has begun since.
fn queued_timeout(request: Request, error: AcquireError, waited: Duration) -> AcquireError {
    let AcquireError::Unavailable(detail) = error else {
        return error;
    };

    let request = request
        .draft
        .plan()
        .ok()
        .flatten()
        .map(|plan| plan.summary)
        .unwrap_or_default();
    AcquireError::Timeout {
        request,
        waited,
        detail,
    }
}

/// Returns a guard without slots, unless the request would fail even without the outage.
fn bypass(mut request: Request) -> Result<Slots, AcquireError> {
    for lock in &request.on_demand {
        request.draft.locks.push((lock.key()?, lock.mode));
    }

    let is_cancelled = request
        .cancel
        .as_ref()
        .is_some_and(CancellationToken::is_cancelled);
    match request.draft.plan()? {
        None => Ok(Slots::empty()),
        Some(plan) if is_cancelled => Err(AcquireError::Cancelled {
            request: plan.summary,
        }),
        Some(_) => Ok(Slots::bypassed()),
    }
}
