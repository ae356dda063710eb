//! Releases claims left by a previous process in this container that the current process does not
//! request again.
//!
//! Such claims are pod-bound and never expire, so an application that restarts with fewer tasks
//! would otherwise leak slots.
//!
//! The name lock ([`crate::engine::name_lock`]) indicates whether a process is using a claim. A
//! detached claim is unused until it is resumed, so the same rule applies as for ordinary claims: a
//! claim is freed only after it has been unused for a full lease. Tested in `tests/it/sdk/pods.rs`.

use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tracing::{debug, warn};

use crate::data::Pod;
use crate::engine::{Engine, host_id, name_lock};
use crate::store::{ClaimVersion, Retry, StoreError};

/// How long a scan is retried. The claims are pod-bound, so nothing else frees them.
const SCAN_WINDOW: Duration = Duration::from_secs(900);

/// The UID and session of a claim. The session changes when another process takes the claim over.
type ClaimIdentity = (String, String);

/// Scans for unused claims now and again after one lease, and releases those found both times.
pub(crate) fn spawn_reaper(engine: &Arc<Engine>, pod: Pod, lease: Duration) {
    // The engine may be dropped while this task is sleeping.
    let weak = Arc::downgrade(engine);
    engine.spawn(async move {
        let now = scan_with_retries(&weak, &pod, &HashSet::new()).await;
        if let Some(unused) = now.filter(|unused| !unused.is_empty()) {
            tokio::time::sleep(lease).await;
            scan_with_retries(&weak, &pod, &unused).await;
        }
    });
}

/// Calls [`scan`] with retries. Returns `None` if all attempts fail, permission is denied, or the
/// engine is gone.
async fn scan_with_retries(
    engine: &Weak<Engine>,
    pod: &Pod,
    before: &HashSet<ClaimIdentity>,
) -> Option<HashSet<ClaimIdentity>> {
    let attempt = || async {
        match engine.upgrade() {
            Some(engine) => scan(&engine, pod, before).await.map(Some),
            None => Ok(None),
        }
    };
    Retry::for_all_of(SCAN_WINDOW)
        .run(attempt)
        .await
        .unwrap_or_else(|error| {
            warn!(
                target: "sluice::client", %error,
                "failed to release claims left by a previous process in this container"
            );
            None
        })
}

/// Returns this container's claims that no process is using, and releases those that are also in
/// `before`.
async fn scan(
    engine: &Engine,
    pod: &Pod,
    before: &HashSet<ClaimIdentity>,
) -> Result<HashSet<ClaimIdentity>, StoreError> {
    let mut unused = HashSet::new();
    for claim in engine.store().of_pod(&pod.reference().uid).await? {
        if !pod.has_named(&claim.name, &claim.spec)
            || claim.is_ending()
            || !host_id::lock_proves_exit(&claim.spec.session, engine.session())
            || name_lock::is_taken(&claim.name)
        {
            continue;
        }

        let identity = (claim.uid.clone(), claim.spec.session.clone());
        if before.contains(&identity) {
            release(engine, &claim).await?;
        }
        unused.insert(identity);
    }
    Ok(unused)
}

async fn release(engine: &Engine, claim: &ClaimVersion) -> Result<(), StoreError> {
    // An acquisition may have locked the name since the check.
    let Some(name) = engine.claim_names.take(&claim.name) else {
        return Ok(());
    };
    if name.is_guarded() {
        let why = format!(
            "the command running under claim {} is still being terminated",
            claim.name
        );
        return Err(StoreError::Unknown(why));
    }

    // The server rejects the release if the claim has been taken over since it was listed.
    match engine.store().release(&claim.at(), None).await {
        Ok(_) => {
            debug!(target: "sluice::client", claim = claim.name, "released a claim left by a previous process");
            Ok(())
        }
        Err(StoreError::NotFound(_) | StoreError::Refused(_)) => Ok(()),
        Err(error) => Err(error),
    }
}
