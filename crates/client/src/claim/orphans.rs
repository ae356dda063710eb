//! Finds and releases claims that this client created and no longer wants: the answer to the create was lost, or the watch
//! shows a claim that no task follows. Even if this fails, such a claim ends with its lease, unless it lives as long as its
//! pod.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{debug, warn};

use crate::data::Backoff;
use crate::engine::Engine;
use crate::store::StoreError;

/// How long to look for a claim after a create without an answer.
const SEARCH_MAX: Duration = Duration::from_secs(60);
/// First pause between two looks.
const PAUSE_MIN: Duration = Duration::from_millis(200);
/// Longest pause between two looks.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The result of one look.
enum Look {
    Settled,
    Absent,
    Again(StoreError),
}

/// Looks for this client's claim of this name, and releases it.
pub(crate) fn look_for(engine: &Arc<Engine>, name: &str) {
    if !engine.add_orphan(name) {
        return;
    }
    let (task, name) = (Arc::clone(engine), name.to_owned());
    engine.spawn(async move {
        // `Listed` takes the name off the list even if this task panics, or is cancelled with its runtime.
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
                warn!(target: "sluice::client", claim = name, %why, "not released: its lease will run out");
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
        // A later acquisition with the same id has the claim.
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
            debug!(target: "sluice::client", claim = name, "released a claim that is not wanted any more");
            engine.note_done(&found.uid);
            Look::Settled
        }
        Err(error) => Look::Again(error),
    }
}
