//! Detects a lock with a try-once claim, which needs no permission to read the lock.
//!
//! The claim is granted if the lock is free, so it is shared and has the shortest lease: it blocks
//! only exclusive requests, and only until its release or, if the caller is cancelled, its expiry.

use std::time::Duration;

use sluice_api::claim::{ClaimLock, ClaimPhase, MIN_LEASE_DURATION_SECONDS, SlotClaimSpec};
use sluice_api::status::LockMode;
use sluice_core::Reason;

use super::{ClaimVersion, DECISION_TIMEOUT, NewClaim, Priority, Retry, Store, StoreError};
use crate::data::{Backoff, random};

/// The delays between polls for the controller's decision.
const POLL_BACKOFF: Backoff = Backoff::for_polls(Duration::from_millis(200));

/// Returns whether a lock exists and serves the store's namespace.
pub(super) async fn is_available(
    store: &dyn Store,
    key: &str,
    retry: Retry,
) -> Result<bool, StoreError> {
    let new = new_claim(key, retry.send(store, || store.user()).await?);
    let mut claim = match retry.send(store, || store.create(&new)).await {
        // The response to an earlier attempt was lost.
        Err(StoreError::Exists(_)) => read(store, &new.name, retry).await?,
        created => created?,
    };
    // Behind ordinary requests, the reads could outlast the controller's time for a decision.
    let retry = retry.with_priority(Priority::Release);

    let decided = tokio::time::timeout(
        DECISION_TIMEOUT,
        wait_for_decision(store, &mut claim, retry),
    )
    .await;

    // If this fails, the claim expires, and the controller deletes it.
    let at = claim.at();
    if claim.status.phase.is_final() {
        let _ = retry.send(store, || store.delete(&at.name, &at.uid)).await;
    } else {
        let _ = retry.send(store, || store.release(&at, None)).await;
    }

    decided.map_err(|_| {
        StoreError::Unknown(format!(
            "timed out checking whether lock {key} exists: the controller made no decision within \
             {} s (run `sluice check` for details)",
            DECISION_TIMEOUT.as_secs()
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
async fn wait_for_decision(
    store: &dyn Store,
    claim: &mut ClaimVersion,
    retry: Retry,
) -> Result<(), StoreError> {
    let mut backoff = POLL_BACKOFF;
    while claim.status.phase == ClaimPhase::Pending {
        tokio::time::sleep(backoff.pause(fastrand::f64())).await;
        *claim = read(store, &claim.name, retry).await?;
    }
    Ok(())
}

async fn read(store: &dyn Store, name: &str, retry: Retry) -> Result<ClaimVersion, StoreError> {
    retry
        .send(store, || store.get(name))
        .await?
        .ok_or_else(|| StoreError::Unknown(format!("claim {name} was deleted")))
}
