//! Executes the state machine's requests against the store.

use std::sync::Arc;
use std::time::Duration;

use super::messages::{Answer, Call};
use crate::data::Plan;
use crate::engine::Engine;
use crate::store::{NewClaim, StoreError};
use sluice_api::claim::SlotClaimSpec;

/// Timeout for the first request of a try-once acquisition, so that an unresponsive server does not
/// block the caller.
const TRY_ANSWERED_WITHIN: Duration = Duration::from_secs(2);

/// Sends a request for the named claim and waits for the response, up to the request's timeout.
pub(super) async fn send(
    engine: &Engine,
    name: &str,
    plan: &Plan,
    request: Call,
) -> Result<Answer, StoreError> {
    let most = match request {
        Call::Renew(_, renewal) | Call::Confirm(renewal) => renewal.within,
        Call::User if plan.timeout == Some(Duration::ZERO) => TRY_ANSWERED_WITHIN,
        _ => engine.store().request_timeout(),
    };
    let late = |_| Err(StoreError::Unknown(format!("timed out after {most:?}")));
    let asked = tokio::time::timeout(most, ask(engine, name, plan, request));
    asked.await.unwrap_or_else(late)
}

async fn ask(
    engine: &Engine,
    name: &str,
    plan: &Plan,
    request: Call,
) -> Result<Answer, StoreError> {
    let store = engine.store();
    let written = |claim| Answer::Written(Arc::new(claim));
    match request {
        Call::User => store.user().await.map(Answer::User),
        Call::Limit(key) => {
            let Some((_, template)) = &plan.template else {
                return Ok(Answer::Done);
            };
            let created = store.create_limit(&key, template).await;
            if matches!(created, Ok(()) | Err(StoreError::Exists(_))) {
                engine.note_limit(&key, true);
            }
            created.map(|()| Answer::Done)
        }
        Call::Create(user) => {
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
        Call::Read | Call::Confirm(_) => {
            let found = store.get(name).await?;
            Ok(found.map_or(Answer::Missing, |claim| Answer::Found {
                settled: engine.is_settled(&claim.uid),
                claim: Arc::new(claim),
            }))
        }
        Call::TakeOver(swap) => store.adopt(&swap).await.map(written),
        Call::Release(at, after) => store.release_after(&at, after).await.map(written),
        Call::Delete(uid) => store.delete(name, &uid).await.map(|()| Answer::Done),
        Call::Renew(at, renewal) => {
            let renewed = store.renew_after(&at, renewal.after, renewal.seq, renewal.copies);
            renewed.await.map(written)
        }
        // Handled by the task without contacting the server.
        Call::TakeName => Ok(Answer::Done),
    }
}
