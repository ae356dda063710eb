//! Finds and releases orphaned claims: those that this client created but no longer wants.
//!
//! A claim is orphaned if the response to its create was lost and no task manages it, which the
//! watch may reveal later. Cleanup is best effort; an orphan that is missed expires with its lease,
//! unless it is pod-bound.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{debug, warn};

use crate::data::Backoff;
use crate::engine::Engine;
use crate::store::StoreError;

/// How long to search for a claim after a create with an unknown outcome.
const SEARCH_MAX: Duration = Duration::from_secs(60);
/// Initial backoff between checks.
const PAUSE_MIN: Duration = Duration::from_millis(200);
/// Maximum backoff between checks.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The result of one check.
enum Look {
    Settled,
    Absent,
    Again(StoreError),
}

/// Spawns a task that finds and releases this client's claim with this name.
pub(crate) fn look_for(engine: &Arc<Engine>, name: &str) {
    if !engine.add_orphan(name) {
        return;
    }
    let (task, name) = (Arc::clone(engine), name.to_owned());
    engine.spawn(async move {
        // The guard unregisters the name even if this task panics or its runtime shuts down.
        let listed = Listed { engine: task, name };
        search(&listed.engine, &listed.name).await;
    });
}

struct Listed {
    engine: Arc<Engine>,
    name: String,
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.engine.remove_orphan(&self.name);
    }
}

async fn search(engine: &Arc<Engine>, name: &str) {
    let end = Instant::now() + SEARCH_MAX;
    let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
    loop {
        let over = Instant::now() >= end;
        let asked = match look(engine, name).await {
            Look::Settled => return,
            Look::Absent if over => return,
            Look::Again(why) if over => {
                warn!(target: "sluice::client", claim = name, %why, "failed to release an orphaned claim; its lease will expire");
                return;
            }
            Look::Absent => Duration::ZERO,
            Look::Again(error) => error.pause(),
        };
        tokio::time::sleep(backoff.pause(fastrand::f64()).max(asked)).await;
    }
}

async fn look(engine: &Arc<Engine>, name: &str) -> Look {
    if engine.follower(name).is_some() {
        // A later acquisition with the same ID owns the claim.
        return Look::Settled;
    }
    let found = match engine.store().get(name).await {
        Ok(Some(found)) => found,
        Ok(None) => return Look::Absent,
        Err(error) => return Look::Again(error),
    };
    let is_ours = found.spec.session == engine.session();
    if !is_ours || found.is_ending() || engine.is_settled(&found.uid) {
        return Look::Settled;
    }
    match engine.store().release(&found.at()).await {
        Ok(_) | Err(StoreError::NotFound(_)) => {
            debug!(target: "sluice::client", claim = name, "released an orphaned claim");
            engine.note_done(&found.uid);
            Look::Settled
        }
        Err(error) => Look::Again(error),
    }
}
