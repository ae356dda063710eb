//! Reads more while a view shows it. About one pod or Job: the latest event of a controller, advice about its Deployment,
//! and the pod itself if Sluice does not manage it, because the watches leave such pods out. A search finds those by their
//! full names. About all: the pods whose start the API server refuses, which only events name. Tested on the real control
//! plane (`tests/it/cli/live.rs`, `told.rs`).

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

/// How often this is read again while a view shows it.
const EVERY: Duration = Duration::from_secs(10);
/// How long a pod that Sluice does not manage is shown after it was read.
const SHOWN_FOR: Duration = Duration::from_secs(25);
/// Most objects about which something is kept.
const KEPT_MAX: usize = 1_000;

/// What was read about single objects.
#[derive(Default)]
pub(super) struct More {
    /// The latest events about pods and Jobs.
    pub(super) heard: BTreeMap<Uid, Word>,
    /// What the user can do, beyond the message about the pod.
    pub(super) advice: BTreeMap<Uid, String>,
    /// Pods that Sluice does not manage, and when they were read.
    others: BTreeMap<Place, (Instant, Arc<RequestRead>)>,
}

impl More {
    /// The pods that were read lately and that Sluice does not manage.
    pub(super) fn others(&self) -> impl Iterator<Item = &Arc<RequestRead>> {
        let recent = self.others.values();
        let recent = recent.filter(|it| it.0.elapsed() < SHOWN_FOR);
        recent.map(|it| &it.1)
    }

    /// Keeps the latest events. Returns whether one of them is new.
    fn hear(&mut self, said: BTreeMap<Uid, Word>) -> bool {
        let is_new = said
            .iter()
            .any(|(uid, word)| self.heard.get(uid) != Some(word));
        self.heard.extend(said);
        is_new
    }

    /// Makes room if there is too much. Views read what they need again.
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

/// Reads more about what one view shows.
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

    /// Reads more about this, if it was not read lately. New pictures then show what was found.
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

    /// Reads the latest events about waiting pods that a controller could not start.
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
        // The refusal may be over, and the pod wait for slots again.
        let refused = waiting.into_iter().filter(|it| said.contains_key(&it.0));
        let last = events::last(&self.client, refused).await;
        said.extend(last);
        self.keep(|known| known.more.hear(said));
    }

    /// Reads a pod that the watches do not show.
    async fn read_other(&self, place: &Place) {
        let api = request::api(&self.client, HolderKind::Pod, Some(place.0.as_str()));
        // A pod that may not be read looks like one that is gone, and the view says so.
        let found = api.get_opt(place.1.as_str()).await.ok().flatten();
        match found {
            Some(pod) => self.keep_others(vec![pod]),
            None => self.keep(|known| known.more.others.remove(place).is_some()),
        }
    }

    /// Finds pods that the watches do not show, by their full name.
    async fn find(&self, text: &str) {
        let Some((Some(HolderKind::Pod) | None, name)) = request::spelled(text) else {
            return;
        };
        // What the server has in memory is new enough for a search, and costs it little.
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

    /// Changes what is known. Views are updated if the change returns that something is new.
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
