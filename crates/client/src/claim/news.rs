//! Routes events from the client's single claim watch to claim tasks. Updates are coalesced, so a
//! task receives only the latest.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::StreamExt as _;
use tracing::debug;

use super::orphans;
use crate::engine::{ClaimNews, Engine};
use crate::store::{ClaimVersion, Watched};

/// Starts the claim watch unless it is already running. It stops when the engine is dropped.
pub(super) fn listen(engine: &Arc<Engine>) {
    if engine.watches.swap(true, Ordering::Relaxed) {
        return;
    }
    let (weak, store) = (Arc::downgrade(engine), Arc::clone(engine.store()));
    let (session, mut closed) = (engine.session().to_owned(), engine.closing());
    engine.spawn(async move {
        // The thread may outlive the engine, so stop explicitly.
        let is_gone = async { while closed.changed().await.is_ok() {} };
        let mut stream = store.watch(&session);
        let hears = async {
            while let Some(watched) = stream.next().await {
                let Some(engine) = weak.upgrade() else {
                    return;
                };
                let works = !matches!(watched, Watched::Broken(_));
                engine.watch_works.store(works, Ordering::Relaxed);
                hear(&engine, watched);
            }
        };
        tokio::select! {
            () = hears => {}
            () = is_gone => {}
        }
    });
}

fn hear(engine: &Arc<Engine>, watched: Watched) {
    match watched {
        Watched::Version(version) => version_seen(engine, *version),
        Watched::Gone { name, .. } => {
            if let Some(news) = engine.follower(&name) {
                news.send_replace(Some(ClaimNews::Look));
            }
        }
        Watched::Caught => {
            for news in engine.followers() {
                // Only tasks that have received nothing need a read; the others have a version from
                // the watch.
                news.send_if_modified(|news| {
                    let nothing = news.is_none();
                    if nothing {
                        *news = Some(ClaimNews::Look);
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

fn version_seen(engine: &Arc<Engine>, version: ClaimVersion) {
    if let Some(news) = engine.follower(&version.name) {
        news.send_if_modified(|news| {
            let newer = match news {
                Some(ClaimNews::Version(known)) => {
                    known.uid != version.uid || known.version < version.version
                }
                Some(ClaimNews::Look) | None => true,
            };
            if newer {
                *news = Some(ClaimNews::Version(Arc::new(version)));
            }
            newer
        });
        return;
    }
    if version.spec.session == engine.session()
        && !version.is_ending()
        && engine.is_stray(&version.name, &version.uid)
    {
        debug!(target: "sluice::client", claim = version.name, "found an orphaned claim");
        orphans::look_for(engine, &version.name);
    }
}
