//! List-and-watch loop for the claims of one session, and the single watch request for a lock.
//!
//! If the resource version has expired, the claims are relisted and the missing ones are reported
//! as gone. If only the connection was closed, the watch resumes. The `kube-runtime` watcher is not
//! used, so that the SDK does not depend on a controller library.

use std::collections::{BTreeMap, VecDeque};
use std::future::ready;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, TryFutureExt as _};
use kube::api::{ListParams, WatchEvent, WatchParams};
use kube::{Api, Client};
use tokio::time::{sleep, timeout};

use super::requests::store_error;
use crate::data::Backoff;
use crate::store::{StoreError, Watched, with_timeout};
use sluice_api::SlotClaim;
use sluice_api::key::QualifiedKey;
use sluice_api::lock::Lock;

/// Server-side timeout of one watch request, in seconds.
const WATCH_SECONDS: u32 = 240;
/// A connection that delivers nothing for this long, not even a bookmark, is considered dead.
const IDLE_TIMEOUT: Duration = Duration::from_secs(270);
/// Timeout for a list, and for starting a watch.
const START_TIMEOUT: Duration = Duration::from_secs(15);
/// Initial backoff after a failure.
const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// Maximum backoff after a failure.
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// HTTP status code for an expired resource version.
const GONE: u16 = 410;

type WatchStream = BoxStream<'static, kube::Result<WatchEvent<SlotClaim>>>;

struct ClaimWatcher {
    claims: Api<SlotClaim>,
    labels: String,
    /// The resource version to resume from. `None` triggers a relist.
    from: Option<String>,
    events: Option<WatchStream>,
    /// Name and UID of each claim that has been reported and still exists.
    known: BTreeMap<String, String>,
    ready: VecDeque<Watched>,
    backoff: Backoff,
}

/// Streams all claims with these labels, then every change to them.
pub(crate) fn watch(claims: Api<SlotClaim>, labels: String) -> BoxStream<'static, Watched> {
    let watch = ClaimWatcher {
        claims,
        labels,
        from: None,
        events: None,
        known: BTreeMap::new(),
        ready: VecDeque::new(),
        backoff: Backoff::new(BACKOFF_MIN, BACKOFF_MAX),
    };
    updates(watch).boxed()
}

fn updates(watch: ClaimWatcher) -> impl Stream<Item = Watched> + Send {
    futures::stream::unfold(watch, async |mut watch| {
        let update = watch.next().await;
        Some((update, watch))
    })
}

impl ClaimWatcher {
    async fn next(&mut self) -> Watched {
        loop {
            if let Some(update) = self.ready.pop_front() {
                return update;
            }

            let result = match (&self.from, self.events.as_mut()) {
                (None, _) => self.list().await,
                (Some(from), None) => {
                    let from = from.clone();
                    self.start(&from).await
                }
                (Some(_), Some(events)) => {
                    let event = timeout(IDLE_TIMEOUT, events.next()).await;
                    self.on_event(event.unwrap_or(None))
                }
            };

            if let Err(why) = result {
                self.events = None;
                self.ready.push_back(Watched::Broken(why));
                sleep(self.backoff.pause(fastrand::f64())).await;
            }
        }
    }

    async fn list(&mut self) -> Result<(), String> {
        let params = ListParams::default().labels(&self.labels);
        let listed = timeout(START_TIMEOUT, self.claims.list(&params)).await;
        let listed = listed
            .map_err(|_| "the list request timed out".to_owned())?
            .map_err(|error| error.to_string())?;
        self.from = listed.metadata.resource_version;

        let mut missing = std::mem::take(&mut self.known);
        for claim in listed.items {
            let (name, uid) = identity(&claim);
            if missing.get(&name) == Some(&uid) {
                missing.remove(&name);
            }
            self.known.insert(name, uid);
            self.ready
                .push_back(Watched::Version(Box::new(claim.into())));
        }

        let gone = missing.into_iter();
        self.ready
            .extend(gone.map(|(name, uid)| Watched::Gone { name, uid }));
        self.ready.push_back(Watched::Caught);
        Ok(())
    }

    async fn start(&mut self, from: &str) -> Result<(), String> {
        let params = WatchParams::default()
            .labels(&self.labels)
            .timeout(WATCH_SECONDS);
        let started = timeout(START_TIMEOUT, self.claims.watch(&params, from)).await;
        match started.map_err(|_| "the watch request timed out".to_owned())? {
            Ok(events) => {
                self.events = Some(events.boxed());
                Ok(())
            }
            Err(error) => Err(self.on_error(&error)),
        }
    }

    fn on_event(
        &mut self,
        event: Option<kube::Result<WatchEvent<SlotClaim>>>,
    ) -> Result<(), String> {
        let (claim, gone) = match event {
            // The watch ended or went silent: resume from the same version.
            None => {
                self.events = None;
                return Ok(());
            }
            Some(Err(error)) => return Err(self.on_error(&error)),
            Some(Ok(WatchEvent::Error(status))) => {
                if status.code == GONE {
                    self.from = None;
                }
                return Err(status.message.clone());
            }
            Some(Ok(WatchEvent::Bookmark(mark))) => {
                self.from = Some(mark.metadata.resource_version);
                return Ok(());
            }
            Some(Ok(WatchEvent::Added(claim) | WatchEvent::Modified(claim))) => (claim, false),
            Some(Ok(WatchEvent::Deleted(claim))) => (claim, true),
        };

        self.backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        if let Some(version) = &claim.metadata.resource_version {
            self.from = Some(version.clone());
        }

        let (name, uid) = identity(&claim);
        self.ready.push_back(if gone {
            self.known.remove(&name);
            Watched::Gone { name, uid }
        } else {
            self.known.insert(name, uid);
            Watched::Version(Box::new(claim.into()))
        });
        Ok(())
    }

    fn on_error(&mut self, error: &kube::Error) -> String {
        if matches!(error, kube::Error::Api(status) if status.code == GONE) {
            self.from = None;
        }
        error.to_string()
    }
}

fn identity(claim: &SlotClaim) -> (String, String) {
    let of = |text: &Option<String>| text.clone().unwrap_or_default();
    (of(&claim.metadata.name), of(&claim.metadata.uid))
}

/// Streams the tokens of a lock's holders, until the server ends the watch or it fails.
pub(crate) async fn watch_lock(
    client: &Client,
    own_namespace: &str,
    key: &str,
) -> Result<BoxStream<'static, Vec<i64>>, StoreError> {
    let key = QualifiedKey::parse(key).map_err(|why| StoreError::Invalid(why.to_string()))?;
    let namespace = key.namespace.as_deref().unwrap_or(own_namespace);
    let locks: Api<Lock> = Api::namespaced(client.clone(), namespace);
    let params = WatchParams::default()
        .fields(&format!("metadata.name={}", key.key.object_name()))
        .timeout(WATCH_SECONDS);

    // Version 0 starts with the lock's state in the server's cache.
    let start = locks
        .watch(&params, "0")
        .map_err(|error| store_error(&error, false));
    let events = with_timeout(START_TIMEOUT, start).await?;

    let versions = events
        .take_until(sleep(IDLE_TIMEOUT))
        .take_while(|event| ready(!matches!(event, Err(_) | Ok(WatchEvent::Error(_)))))
        .filter_map(|event| ready(event.ok().and_then(tokens_after)));
    Ok(versions.boxed())
}

/// Returns the tokens that a lock has after an event, unless that carries no version.
fn tokens_after(event: WatchEvent<Lock>) -> Option<Vec<i64>> {
    match event {
        WatchEvent::Added(lock) | WatchEvent::Modified(lock) => {
            let status = lock.status.unwrap_or_default();
            let leases = status.leases.iter().chain(&status.adopted);
            Some(leases.map(|lease| lease.token).collect())
        }
        WatchEvent::Deleted(_) => Some(Vec::new()),
        WatchEvent::Bookmark(_) | WatchEvent::Error(_) => None,
    }
}

#[cfg(test)]
mod tests {

    use serde_json::{Value, json};

    use super::*;
    use crate::cluster::mock::mock_client;

    fn claim(name: &str, version: u32) -> Value {
        json!({
            "apiVersion": "sluice.dev/v1alpha1", "kind": "SlotClaim",
            "metadata": {"name": name, "uid": format!("uid-{name}"), "resourceVersion": version.to_string()},
            "spec": {"holder": "h"},
        })
    }

    fn list(version: u32, items: &[Value]) -> String {
        json!({"metadata": {"resourceVersion": version.to_string()}, "items": items}).to_string()
    }

    #[tokio::test]
    async fn claim_missing_from_a_relist_is_reported_gone() {
        let gone =
            json!({"kind": "Status", "code": 410, "message": "too old", "status": "Failure"});
        let added = json!({"type": "ADDED", "object": claim("c", 6)});
        let responses = [
            list(5, &[claim("a", 1), claim("b", 2)]),
            format!("{added}\n{}\n", json!({"type": "ERROR", "object": gone})),
            list(9, &[claim("b", 2)]),
        ];
        let mut responses = responses.into_iter();
        let client = mock_client(move |_| (200, responses.next().unwrap_or_default()));
        let reports = watch(Api::default_namespaced(client), String::new()).take(9);
        let updates = reports.map(|update| match update {
            Watched::Version(claim) => claim.name,
            Watched::Gone { name, uid } => format!("{name} gone, {uid}"),
            Watched::Caught => "caught".to_owned(),
            Watched::Broken(why) => why,
        });
        assert_eq!(
            updates.collect::<Vec<_>>().await,
            [
                "a",
                "b",
                "caught",
                "c",
                "too old",
                "b",
                "a gone, uid-a",
                "c gone, uid-c",
                "caught"
            ],
        );
    }
}
