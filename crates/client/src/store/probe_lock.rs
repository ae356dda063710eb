//! Detects a lock with a try-once claim, which needs no permission to read the lock.
//!
//! The claim is granted if the lock is free, so it is shared and has the shortest lease: it blocks
//! only exclusive requests, and only until its release or, if the caller is cancelled, its expiry.

use std::time::Duration;

use sluice_api::claim::{ClaimLock, ClaimPhase, MIN_LEASE_DURATION_SECONDS, SlotClaimSpec};
use sluice_api::status::LockMode;
use sluice_core::Reason;

use super::explain::NO_CONTROLLER;
use super::{ClaimVersion, NewClaim, Store, StoreError};
use crate::data::random;

/// Poll interval for the controller's decision.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns whether a lock exists and serves the store's namespace.
pub(super) async fn is_available(store: &dyn Store, key: &str) -> Result<bool, StoreError> {
    let mut claim = store.create(&new_claim(key, store.user().await?)).await?;
    // Callers allow one request timeout for the whole creation of a lock.
    let timeout = store.request_timeout() / 2;
    let decided = tokio::time::timeout(timeout, wait_for_decision(store, &mut claim)).await;
    // If this fails, the claim expires, and the controller deletes it.
    let _ = match claim.status.phase.is_final() {
        true => store.delete(&claim.name, &claim.uid).await,
        false => store.release(&claim.at()).await.map(drop),
    };
    decided.map_err(|_| {
        StoreError::Unknown(format!(
            "timed out checking whether lock {key} exists: {NO_CONTROLLER}"
        ))
    })??;
    let is_out_of_reach = matches!(
        Reason::parse(&claim.status.reason),
        Reason::LimitNotFound | Reason::NamespaceNotAllowed
    );
    Ok(!is_out_of_reach)
}

fn new_claim(key: &str, user: String) -> NewClaim {
    let session = format!("{:016x}", random::bits() >> 64);
    NewClaim {
        name: format!("probe-{session}").into(),
        spec: Box::new(SlotClaimSpec {
            holder: "checking whether the lock exists".to_owned(),
            locks: vec![ClaimLock {
                lock: key.to_owned(),
                mode: LockMode::Shared,
            }],
            timeout_seconds: Some(0),
            lease_duration_seconds: Some(MIN_LEASE_DURATION_SECONDS),
            user,
            session,
            ..SlotClaimSpec::default()
        }),
    }
}

/// Updates `claim` until it is no longer pending.
async fn wait_for_decision(store: &dyn Store, claim: &mut ClaimVersion) -> Result<(), StoreError> {
    while claim.status.phase == ClaimPhase::Pending {
        tokio::time::sleep(POLL_INTERVAL).await;
        let deleted = || StoreError::Unknown(format!("claim {} was deleted", claim.name));
        *claim = store.get(&claim.name).await?.ok_or_else(deleted)?;
    }
    Ok(())
}
