//! Per-session claim watches for the embedded store.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;

use super::store::EmbeddedShared;
use crate::store::Watched;
use sluice_core::Uid;

/// Streams all future changes to this session's claims.
pub(super) fn of(shared: &Arc<EmbeddedShared>, session: &str) -> BoxStream<'static, Watched> {
    let wake = shared.with(|server| server.sessions.open(session));
    let watch = SessionWatch {
        shared: Arc::clone(shared),
        session: session.to_owned(),
        ready: VecDeque::from([Watched::Caught]),
    };

    futures::stream::unfold((watch, wake), |(mut watch, wake)| async move {
        loop {
            if let Some(watched) = watch.ready.pop_front() {
                return Some((watched, (watch, wake)));
            }

            let notified = wake.notified();
            watch.collect_changes();
            if watch.ready.is_empty() {
                notified.await;
            }
        }
    })
    .boxed()
}

/// A watch and its undelivered events.
struct SessionWatch {
    shared: Arc<EmbeddedShared>,
    session: String,
    ready: VecDeque<Watched>,
}

impl SessionWatch {
    fn collect_changes(&mut self) {
        let session = &self.session;
        let ready = &mut self.ready;
        self.shared.with(|server| {
            for (name, uid) in server.sessions.take(session) {
                let Some(stored) = server
                    .stored(&Uid::from(uid.as_str()))
                    .filter(|stored| stored.spec.session == *session)
                else {
                    ready.push_back(Watched::Gone { name, uid });
                    continue;
                };
                ready.push_back(Watched::Version(Box::new(stored.read())));
            }
        });
    }
}

impl Drop for SessionWatch {
    fn drop(&mut self) {
        self.shared
            .with(|server| server.sessions.close(&self.session));
    }
}
