//! Watches of a session's claims, and of a lock, for the embedded store.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;

use super::limit_status::{key_of, status};
use super::store::EmbeddedShared;
use crate::data::Wanted;
use crate::store::{StoreError, Watched};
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

/// Streams the tokens of a lock's holders, initially and after each write of its status.
pub(super) fn of_lock(
    shared: &Arc<EmbeddedShared>,
    key: &str,
) -> Result<BoxStream<'static, Vec<i64>>, StoreError> {
    let wanted = Wanted {
        lock: true,
        key: key.to_owned(),
    };
    let lock = key_of(&wanted).ok_or_else(|| StoreError::Invalid(format!("lock {key}")))?;
    let mut writes = shared.with(|server| server.subscribe_to_status(lock));
    writes.mark_changed();

    let shared = Arc::clone(shared);
    let read_tokens = move |()| {
        let (lock, _) = shared.with(|server| status(server, &wanted));
        lock.found.unwrap_or_default().tokens
    };
    let writes = futures::stream::unfold(writes, |mut writes| async move {
        writes.changed().await.ok()?;
        Some(((), writes))
    });
    Ok(writes.map(read_tokens).boxed())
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
