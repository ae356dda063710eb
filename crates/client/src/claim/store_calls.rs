//! Executes the state machine's requests against the store.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::events::{StoreCall, StoreResponse};
use crate::data::{Plan, Wanted};
use crate::engine::Engine;
use crate::holder::{HolderState, Intent};
use crate::store::{
    ClaimVersion, HEDGE_AFTER, NewClaim, Priority, RESPONSE_TIMEOUT_MIN, RequestPermit, Store,
    StoreError, try_read_limit, with_timeout,
};
use sluice_api::claim::SlotClaimSpec;
use sluice_api::limit::{ConcurrencyLimitSpec, Decay};
use sluice_api::rate::Bucket;

/// Sends a request for the named claim and waits for the response. The request's timeout starts once
/// it has a permit.
pub(super) async fn send(
    engine: &Engine,
    name: &str,
    plan: &Plan,
    request: StoreCall,
) -> Result<StoreResponse, StoreError> {
    let holder_state = engine.holder_state(name);
    let holder_state = holder_state.as_deref();
    // The user name usually comes from a cache, which says nothing about the server.
    let is_user = request == StoreCall::User;

    let response = match request {
        StoreCall::User => query_user(engine, plan).await,
        StoreCall::Read if holder_state.is_some_and(has_pending_claim) => {
            let polled = engine.store().poll(engine.session(), name).await;
            polled.map(|claim| read_response(engine, claim))
        }
        StoreCall::Create(_) => {
            // The wait for a permit must not count against the controller either.
            let started = Instant::now();
            let now = engine.now().monotonic;
            engine.responsiveness().on_create_sent(now);
            let response = send_with_permit(engine, name, plan, request, holder_state).await;
            engine
                .responsiveness()
                .on_create_finished(started.elapsed());
            response
        }
        _ => send_with_permit(engine, name, plan, request, holder_state).await,
    };
    if matches!(response, Err(StoreError::Queued)) {
        return response;
    }

    let is_unknown = response.as_ref().is_err_and(StoreError::is_outage);
    engine.responsiveness().on_request_finished(!is_unknown);
    if !is_user || response.is_err() {
        engine.record_request(&response);
    }
    response
}

async fn query_user(engine: &Engine, plan: &Plan) -> Result<StoreResponse, StoreError> {
    let timeout = match plan.timeout {
        // A server that has never responded must not block a try-once caller for long.
        Some(Duration::ZERO) => RESPONSE_TIMEOUT_MIN,
        _ => engine.store().request_timeout(),
    };
    with_timeout(timeout, call_store(engine, "", plan, StoreCall::User)).await
}

async fn send_with_permit(
    engine: &Engine,
    name: &str,
    plan: &Plan,
    request: StoreCall,
    holder_state: Option<&HolderState>,
) -> Result<StoreResponse, StoreError> {
    let timeout = match request {
        StoreCall::Renew(_, renewal) | StoreCall::Confirm(renewal) => renewal.timeout,
        _ => engine.store().request_timeout(),
    };
    let is_create = matches!(request, StoreCall::Create(_));
    let is_watched = is_create || matches!(request, StoreCall::Renew(..));
    // The state machine never abandons these writes, because it considers them sent.
    let is_awaited = is_create || matches!(request, StoreCall::Limit(_));

    let priority = priority(&request, holder_state);
    let permit = tokio::select! {
        biased;
        permit = RequestPermit::acquire(engine.store().as_ref(), priority) => permit,
        () = guard_dropped(holder_state), if is_awaited => return Err(StoreError::Queued),
    };

    if let StoreCall::Renew(_, renewal) | StoreCall::Confirm(renewal) = &request
        && let Some(holder_state) = holder_state
    {
        holder_state.lease(|lease, now| lease.on_dequeued(renewal.seq, now));
    }
    let position = engine.watch.position();
    let sent = Instant::now();
    let response = permit
        .send(timeout, call_store(engine, name, plan, request))
        .await;

    let is_unknown = response.as_ref().is_err_and(StoreError::is_outage);
    if is_create && (is_unknown || sent.elapsed() >= HEDGE_AFTER) {
        engine.record_in_doubt(name);
    }
    if is_watched && response.is_ok() {
        engine.watch.on_write(position);
    }
    response
}

/// Returns the priority of a request. A holder's read has that of a renewal, which must wait for it.
fn priority(request: &StoreCall, holder_state: Option<&HolderState>) -> Priority {
    let is_running = holder_state.is_some_and(|holder_state| {
        holder_state.intent() == Intent::Keep
            && holder_state.lease(|lease, _| lease.was_valid()) == Some(true)
    });
    let is_claiming = holder_state.is_some_and(|holder_state| holder_state.uid().is_empty());
    match request {
        StoreCall::Renew(..) | StoreCall::Confirm(_) | StoreCall::Read if is_running => {
            Priority::Renewal
        }
        StoreCall::Create(_) | StoreCall::Limit(_) => Priority::Ordinary,
        StoreCall::Read if is_claiming => Priority::Ordinary,
        _ => Priority::Release,
    }
}

fn has_pending_claim(holder_state: &HolderState) -> bool {
    holder_state.is_waiting() && !holder_state.uid().is_empty()
}

/// Waits until the acquisition's guard is dropped. Never completes if there is no acquisition.
async fn guard_dropped(holder_state: Option<&HolderState>) {
    let Some(mut intents) = holder_state.map(HolderState::intents) else {
        return std::future::pending().await;
    };
    // The holder state owns the sender, so this cannot fail.
    let _ = intents.wait_for(|intent| *intent != Intent::Keep).await;
}

fn read_response(engine: &Engine, claim: Option<ClaimVersion>) -> StoreResponse {
    claim.map_or(StoreResponse::Missing, |claim| StoreResponse::Found {
        is_excluded: engine.is_excluded(&claim.uid),
        claim: Arc::new(claim),
    })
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
            store.create(&claim).await.map(written)
        }
        StoreCall::Read | StoreCall::Confirm(_) => {
            Ok(read_response(engine, store.get(name).await?))
        }
        StoreCall::TakeOver(swap) => store.adopt(&swap).await.map(written),
        StoreCall::Release(at, after) => store.release(&at, Some(after)).await.map(written),
        StoreCall::Delete(uid) => store.delete(name, &uid).await.map(|()| StoreResponse::Done),
        StoreCall::Renew(at, renewal) => store
            .renew(&at, renewal.after, renewal.seq, renewal.copies)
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
    let wanted = Wanted { lock: false, key };
    let Some(found) = try_read_limit(store.as_ref(), &wanted).await else {
        return;
    };
    let Some(actual) = found.slots.and_then(|slots| i32::try_from(slots).ok()) else {
        return;
    };

    let key = &wanted.key;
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
