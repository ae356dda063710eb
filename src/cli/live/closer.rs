//! Loads details on demand for the open view.
//!
//! For a pod or Job, the details are the latest controller event and advice about its Deployment.
//! Pods that Sluice does not manage are not watched, so they are read here too; a search finds them
//! only by their full name. For the overview, the details are the pods whose updates the API server
//! rejects, which only events reveal. Tested in `tests/it/cli/live.rs` and
//! `tests/it/cli/request_status.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kube::api::{DynamicObject, ListParams};
use tokio::time::Instant;

use super::known::{Known, Place};
use super::picture::Picture;
use super::views::Subject;
use super::watches::Live;
use crate::cli::look::events::{self, Word};
use crate::cli::look::explain::{holders, rollout};
use crate::cli::look::request::{self, RequestRead};
use crate::cli::look::{Server, pods};
use crate::ledger::{HolderKind, Name, Uid};

/// The interval at which the details of an open view are reloaded.
const EVERY: Duration = Duration::from_secs(10);
/// How long an unmanaged pod stays visible after it was read.
const SHOWN_FOR: Duration = Duration::from_secs(25);
/// The maximum number of entries in each map of the cache.
const KEPT_MAX: usize = 1_000;

/// Cached details of individual objects.
#[derive(Default)]
pub(super) struct More {
    /// The latest event of each pod or Job.
    pub(super) heard: BTreeMap<Uid, Word>,
    /// Advice to append to the message of each pod.
    pub(super) advice: BTreeMap<Uid, String>,
    /// Unmanaged pods, with the time at which they were read.
    others: BTreeMap<Place, (Instant, Arc<RequestRead>)>,
}

impl More {
    /// Returns the unmanaged pods that were read recently.
    pub(super) fn others(&self) -> impl Iterator<Item = &Arc<RequestRead>> {
        let recent = self.others.values();
        let recent = recent.filter(|it| it.0.elapsed() < SHOWN_FOR);
        recent.map(|it| &it.1)
    }

    /// Stores the latest events. Returns whether any of them changed.
    fn hear(&mut self, said: BTreeMap<Uid, Word>) -> bool {
        let is_new = said
            .iter()
            .any(|(uid, word)| self.heard.get(uid) != Some(word));
        self.heard.extend(said);
        is_new
    }

    /// Clears the cache if it is full. Open views reload the details that they need.
    fn make_room(&mut self) {
        if self
            .heard
            .len()
            .max(self.advice.len())
            .max(self.others.len())
            >= KEPT_MAX
        {
            *self = Self::default();
        }
    }
}

/// Loads the details for one open view.
pub(in crate::cli) struct Closer {
    live: Arc<Live>,
    subject: Subject,
    next: Instant,
}

impl Closer {
    pub(in crate::cli) fn new(live: Arc<Live>) -> Self {
        Self {
            live,
            subject: Subject::All,
            next: Instant::now(),
        }
    }

    /// Starts loading the details for a route, unless they were loaded recently. The results appear
    /// in later snapshots.
    pub(in crate::cli) fn look(&mut self, subject: &Subject, picture: &Arc<Picture>) {
        if self.subject == *subject && Instant::now() < self.next {
            return;
        }
        self.subject.clone_from(subject);
        self.next = Instant::now() + EVERY;
        let (live, picture) = (Arc::clone(&self.live), Arc::clone(picture));
        match subject.clone() {
            Subject::Request(kind @ (HolderKind::Pod | HolderKind::Job), namespace, name) => {
                tokio::spawn(async move { live.ask(kind, (namespace, name), &picture).await });
            }
            Subject::Found(text) => {
                tokio::spawn(async move { live.find(&text).await });
            }
            Subject::All => {
                tokio::spawn(async move { live.hear_refusals().await });
            }
            Subject::Limit(_) | Subject::Request(HolderKind::Claim, ..) => {}
        }
    }
}

impl Live {
    async fn ask(&self, kind: HolderKind, place: Place, picture: &Picture) {
        let known = {
            let known = self.known.lock();
            let shelf = match kind {
                HolderKind::Job => &known.jobs,
                HolderKind::Pod | HolderKind::Claim => &known.pods,
            };
            shelf.get(&place).cloned()
        };
        let Some(read) = known else {
            if kind == HolderKind::Pod {
                self.read_other(&place).await;
            }
            return;
        };
        if read.view.is_gate_open() {
            return;
        }
        let uid = &read.view.uid;
        let asked = (uid.clone(), place.0.clone());
        let server = Server {
            client: self.client.clone(),
            clock: self.clock.clone(),
            namespace: place.0.to_string(),
        };
        let (said, advice, blocking) = tokio::join!(
            events::last(&self.client, [asked]),
            rollout::advice(&server, &read, &picture.snapshot),
            holders::blocking(&server, &read, &picture.snapshot),
        );
        let advice = advice.into_iter().chain(blocking).reduce(|a, b| a + &b);
        self.keep(|known| {
            let is_new = known.more.advice.get(uid) != advice.as_ref();
            match advice {
                Some(advice) => known.more.advice.insert(uid.clone(), advice),
                None => known.more.advice.remove(uid),
            };
            known.more.hear(said) || is_new
        });
    }

    /// Loads the latest events of waiting pods and Jobs whose updates the API server rejected.
    async fn hear_refusals(&self) {
        let mut said = match events::refused(&self.client, None).await {
            Some(said) => said,
            None => {
                let own = events::refused(&self.client, Some(&self.namespace)).await;
                own.unwrap_or_default()
            }
        };
        let waiting: BTreeMap<Uid, Name> = {
            let known = self.known.lock();
            let requests = known.pods.values().chain(known.jobs.values());
            let waiting = requests.filter(|it| !it.view.is_gate_open());
            waiting
                .map(|it| (it.view.uid.clone(), it.view.namespace.clone()))
                .collect()
        };
        said.retain(|uid, _| waiting.contains_key(uid));
        // A newer event may show that the rejection is over and the pod is waiting for slots again.
        let refused = waiting.into_iter().filter(|it| said.contains_key(&it.0));
        let last = events::last(&self.client, refused).await;
        said.extend(last);
        self.keep(|known| known.more.hear(said));
    }

    /// Reads a pod that the watches do not cover.
    async fn read_other(&self, place: &Place) {
        let api = request::api(&self.client, HolderKind::Pod, Some(place.0.as_str()));
        // A pod that cannot be read is treated as deleted. The view's message mentions both cases.
        let found = api.get_opt(place.1.as_str()).await.ok().flatten();
        match found {
            Some(pod) => self.keep_others(vec![pod]),
            None => self.keep(|known| known.more.others.remove(place).is_some()),
        }
    }

    /// Finds pods that the watches do not cover, by their full name.
    async fn find(&self, text: &str) {
        let Some((Some(HolderKind::Pod) | None, name)) = request::spelled(text) else {
            return;
        };
        // The API server's watch cache is fresh enough for a search, and cheaper than a consistent
        // read.
        let called = ListParams::default()
            .fields(&format!("metadata.name={name}"))
            .match_any();
        for namespace in [None, Some(&*self.namespace)] {
            let api = request::api(&self.client, HolderKind::Pod, namespace);
            if let Ok(found) = api.list(&called).await {
                return self.keep_others(found.items);
            }
        }
    }

    fn keep_others(&self, pods: Vec<DynamicObject>) {
        let read = pods.iter().filter_map(|pod| pods::read(pod, None).ok());
        let read: Vec<RequestRead> = read.collect();
        self.keep(|known| {
            let mut is_new = false;
            for pod in read {
                let place: Place = (pod.view.namespace.clone(), pod.view.name.clone());
                is_new |= !known.pods.contains_key(&place);
                let other = (Instant::now(), Arc::new(pod));
                known.more.others.insert(place, other);
            }
            is_new
        });
    }

    /// Applies `change` to the cache, and refreshes the views if it returns true.
    fn keep(&self, change: impl FnOnce(&mut Known) -> bool) {
        let is_new = {
            let mut known = self.known.lock();
            known.more.make_room();
            change(&mut known)
        };
        if is_new {
            self.changed.send_replace(());
        }
    }
}
