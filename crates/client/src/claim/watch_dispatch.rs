//! Routes events from the client's single claim watch to claim tasks. Updates are coalesced, so a
//! task receives only the latest.

use std::sync::Arc;

use futures::StreamExt as _;
use tracing::debug;

use super::orphans;
use crate::engine::{ClaimUpdate, Engine};
use crate::store::{ClaimVersion, Watched};

/// Starts the claim watch unless it is already running. It stops when the engine is dropped.
pub(super) fn start_watch(engine: &Arc<Engine>) {
    if !engine.watch.start() {
        return;
    }

    let weak = Arc::downgrade(engine);
    let store = Arc::clone(engine.store());
    let session = engine.session().to_owned();
    let mut closed = engine.closing();
    let status = Arc::clone(&engine.watch);
    engine.spawn(async move {
        // The thread may outlive the engine, so stop explicitly.
        let is_gone = async { while closed.changed().await.is_ok() {} };
        let watch = async || {
            let mut stream = store.watch(&session);
            while let Some(watched) = stream.next().await {
                let Some(engine) = weak.upgrade() else {
                    return;
                };
                status.on_event(!matches!(watched, Watched::Broken(_)));
                dispatch(&engine, watched);
            }
        };
        let dispatching = async {
            loop {
                tokio::select! {
                    biased;
                    () = watch() => return,
                    () = status.went_silent() => {
                        debug!(target: "sluice::client", "claim watch missed a write; restarting it");
                    }
                }
            }
        };

        tokio::select! {
            biased;
            () = is_gone => {}
            () = dispatching => {}
        }
    });
}

fn dispatch(engine: &Arc<Engine>, watched: Watched) {
    match watched {
        Watched::Version(version) => on_version(engine, *version),
        Watched::Gone { name, .. } => {
            if let Some(update) = engine.update_sender(&name) {
                update.send_replace(Some(ClaimUpdate::NeedsRead));
            }
        }
        Watched::Caught => {
            for update in engine.update_senders() {
                // Only tasks that have received nothing need a read; the others have a version from
                // the watch.
                update.send_if_modified(|update| {
                    let nothing = update.is_none();
                    if nothing {
                        *update = Some(ClaimUpdate::NeedsRead);
                    }
                    nothing
                });
            }
        }
        Watched::Broken(why) => {
            debug!(target: "sluice::client", why, "claim watch failed")
        }
    }
}

fn on_version(engine: &Arc<Engine>, version: ClaimVersion) {
    if let Some(update) = engine.update_sender(&version.name) {
        update.send_if_modified(|update| {
            let newer = match update {
                Some(ClaimUpdate::Version(known)) => {
                    known.uid != version.uid || known.version < version.version
                }
                Some(ClaimUpdate::NeedsRead) | None => true,
            };
            if newer {
                *update = Some(ClaimUpdate::Version(Arc::new(version)));
            }
            newer
        });
        return;
    }

    orphans::reap_if_stray(engine, &version);
}
