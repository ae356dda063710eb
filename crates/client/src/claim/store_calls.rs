//! Executes the state machine's requests against the store.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::events::{StoreCall, StoreResponse};
use crate::data::{Plan, Wanted};
use crate::engine::Engine;
use crate::store::{HEDGE_AFTER, NewClaim, RESPONSE_TIMEOUT_MIN, Store, StoreError, with_timeout};
use sluice_api::claim::SlotClaimSpec;
use sluice_api::limit::{ConcurrencyLimitSpec, Decay};
use sluice_api::rate::Bucket;

/// Sends a request for the named claim and waits for the response, up to the request's timeout.
pub(super) async fn send(
    engine: &Engine,
    name: &str,
    plan: &Plan,
    request: StoreCall,
) -> Result<StoreResponse, StoreError> {
    let timeout = match request {
        StoreCall::Renew(_, renewal) | StoreCall::Confirm(renewal) => renewal.timeout,
        // A server that has never responded must not block a try-once caller for long.
        StoreCall::User if plan.timeout == Some(Duration::ZERO) => RESPONSE_TIMEOUT_MIN,
        _ => engine.store().request_timeout(),
    };
    // The user name usually comes from a cache, which says nothing about the server.
    let is_user = request == StoreCall::User;
    let is_create = matches!(request, StoreCall::Create(_));
    let is_watched = is_create || matches!(request, StoreCall::Renew(..));
    let position = engine.watch.position();

    let sent = Instant::now();
    if is_create {
        engine
            .responsiveness()
            .on_create_sent(engine.now().monotonic);
    }
    let response = with_timeout(timeout, call_store(engine, name, plan, request)).await;

    let is_unknown = response.as_ref().is_err_and(StoreError::is_outage);
    engine.responsiveness().on_request_finished(!is_unknown);
    if is_create {
        engine.responsiveness().on_create_finished(sent.elapsed());
    }
    if is_create && (is_unknown || sent.elapsed() >= HEDGE_AFTER) {
        engine.record_in_doubt(name);
    }
    if !is_user || response.is_err() {
        engine.record_request(&response);
    }
    if is_watched && response.is_ok() {
        engine.watch.on_write(position);
    }
    response
}

async fn call_store(
    engine: &Engine,
    name: &str,
    plan: &Plan,
    request: StoreCall,
) -> Result<StoreResponse, StoreError> {
    let store = engine.store();
    let written = |claim| StoreResponse::Written(Arc::new(claim));
    match request {
        StoreCall::User => store.user().await.map(StoreResponse::User),
        StoreCall::Limit(key) => {
            let Some((_, template)) = &plan.template else {
                return Ok(StoreResponse::Done);
            };
            let created = store.create_limit(&key, template).await;
            let existed = matches!(created, Err(StoreError::Exists(_)));
            if existed || created.is_ok() {
                // Concurrent requests all try to create the limit.
                let is_first = engine.record_limit(&key);
                if existed && is_first {
                    engine.spawn(warn_if_different(Arc::clone(store), key, template.clone()));
                }
            }
            created.map(|()| StoreResponse::Done)
        }
        StoreCall::Create(user) => {
            let spec = SlotClaimSpec {
                user,
                session: engine.session().to_owned(),
                ..(*plan.spec).clone()
            };
            let claim = NewClaim {
                name: name.into(),
                spec: Box::new(spec),
            };
            if plan.extension.is_empty() {
                store.create(&claim).await.map(written)
            } else {
                store
                    .create_extended(&claim, &plan.extension)
                    .await
                    .map(written)
            }
        }
        StoreCall::Read | StoreCall::Confirm(_) => {
            let found = store.get(name).await?;
            Ok(
                found.map_or(StoreResponse::Missing, |claim| StoreResponse::Found {
                    is_excluded: engine.is_excluded(&claim.uid),
                    claim: Arc::new(claim),
                }),
            )
        }
        StoreCall::TakeOver(swap) => store.adopt(&swap).await.map(written),
        StoreCall::Release(at, after) => store.release_after(&at, after).await.map(written),
        StoreCall::Delete(uid) => store.delete(name, &uid).await.map(|()| StoreResponse::Done),
        StoreCall::Renew(at, renewal) => store
            .renew_after(&at, renewal.after, renewal.seq, renewal.copies)
            .await
            .map(written),
        // Handled by the task without contacting the server.
        StoreCall::LockName => Ok(StoreResponse::Done),
    }
}

/// Warns if an existing limit has another size than the caller's template, or admits more than its rate.
async fn warn_if_different(
    store: Arc<dyn Store>,
    key: String,
    template: Box<ConcurrencyLimitSpec>,
) {
    let wanted = [Wanted { lock: false, key }];
    let status = store.limit_statuses(&wanted).await.pop();
    let Some(found) = status.and_then(|status| status.found) else {
        return;
    };
    let Some(actual) = found.slots.and_then(|slots| i32::try_from(slots).ok()) else {
        return;
    };

    let key = &wanted[0].key;
    let slots = template.slots;
    match template.decay {
        Some(decay) => warn_if_admits_more(key, actual, found.decay, Bucket { slots, decay }),
        None if actual != slots => tracing::warn!(
            target: "sluice::client",
            "limit {key} already exists with {actual} slots, so it is not created with {slots}; \
             to change it, run `sluice set slots {key} {slots}`"
        ),
        None => {}
    }
}

fn warn_if_admits_more(key: &str, slots: i32, decay: Option<Decay>, intended: Bucket) {
    if decay.is_some_and(|decay| !Bucket { slots, decay }.admits_more_than(intended)) {
        return;
    }

    let refill = match decay {
        Some(decay) => format!("a refill of {}/{}s", decay.slots, decay.per_seconds),
        None => "no refill rate".to_owned(),
    };
    tracing::warn!(
        target: "sluice::client",
        "limit {key} already exists with {slots} slots and {refill}, so it admits more than the \
         requested rate; to enforce that rate, set its spec to {}",
        serde_json::json!(intended)
    );
}
