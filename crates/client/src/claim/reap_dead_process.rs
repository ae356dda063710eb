//! Releases idle claims left by dead processes on this host. Runs while this client has an
//! acquisition waiting.
//!
//! A process that dies without running its exit handlers releases nothing. Its unlocked idle-claims
//! file (`engine/idle_claims_file.rs`) proves that it has exited and was not using the claims
//! listed there. Processes on other hosts have no such proof and must wait for the leases to
//! expire. Tested by `tests/it/sdk/dead_process.rs`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tracing::debug;

use crate::engine::Engine;
use crate::engine::idle_claims_file::{self, DeadSession};
use crate::store::StoreError;

/// Interval between scans for dead processes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Spawns a task that scans immediately, and then periodically while any acquisition is waiting.
pub(super) fn spawn_reaper(engine: &Arc<Engine>) {
    let Some(address) = engine.store().address() else {
        return;
    };
    if engine.dead_reaper_running.swap(true, Ordering::AcqRel) {
        return;
    }

    let weak = Arc::downgrade(engine);
    engine.spawn(async move {
        loop {
            let Some(engine) = weak.upgrade() else {
                return;
            };
            for dead in idle_claims_file::dead_sessions(&address) {
                release(&engine, dead).await;
            }

            // An acquisition that starts between the two checks finds the flag cleared and spawns a
            // new task.
            engine.dead_reaper_running.store(false, Ordering::Release);
            if !engine.has_waiting() || engine.dead_reaper_running.swap(true, Ordering::AcqRel) {
                return;
            }

            drop(engine);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
}

async fn release(engine: &Engine, dead: DeadSession) {
    let store = engine.store();
    for (uid, name) in &dead.claims {
        let found = match store.get(name).await {
            Ok(Some(found)) => found,
            Ok(None) => continue,
            // Keep the file for the next scan.
            Err(_) => return,
        };
        if found.uid != *uid || found.spec.session != dead.session || found.is_ending() {
            continue;
        }

        match store.release(&found.at(), None).await {
            Ok(_) => {
                debug!(target: "sluice::client", claim = name, "released an idle claim left by a dead process");
            }
            Err(StoreError::NotFound(_) | StoreError::Refused(_)) => {}
            Err(_) => return,
        }
    }

    dead.delete();
}
