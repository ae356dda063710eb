//! The watch cache behind the live views, and the reflector that fills it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kube::runtime::watcher::{self, Event};
use tokio::time::Instant;

use super::history::History;
use super::rates::ObservedLimit;
use super::route::Route;
use super::shared_limits::SharedLimits;
use crate::cli::api_error;
use crate::cli::query::model::request::{RequestInfo, Statement};
use crate::cli::query::read::controller_health::Controllers;
use crate::cli::query::read::events::Events;
use crate::cli::query::read::unhealthy::Unhealthy;
use crate::cli::query::report::explain::State;
use crate::cli::query::report::explain::advice::Advice;
use crate::cli::query::report::explain::deadlocks::Deadlocks;
use crate::controller::lists::Listable;
use crate::ledger::{LimitObject, Micros, Name, Uid};

/// How long an unmanaged pod stays visible after it was read.
const UNMANAGED_TTL: Duration = Duration::from_secs(25);
/// The maximum number of entries in each map of a [`DetailCache`].
const ENTRIES_MAX: usize = 1_000;

/// The namespace and name of an object.
pub(crate) type ObjectKey = (Name, Name);

/// Objects of one kind, by namespace and name.
pub(super) type ObjectMap<T> = BTreeMap<ObjectKey, T>;

/// The latest observed state of all watched objects.
#[derive(Default)]
pub(super) struct ObjectCache {
    pub(super) limits: ObjectMap<ObservedLimit>,
    pub(super) locks: ObjectMap<ObservedLimit>,
    pub(super) pods: ObjectMap<Arc<RequestInfo>>,
    pub(super) claims: ObjectMap<Arc<RequestInfo>>,
    /// Jobs that request slots as a whole.
    pub(super) jobs: ObjectMap<Arc<RequestInfo>>,
    /// The requested limits and locks of namespaces that are not watched.
    pub(super) shared: SharedLimits,
    /// The controller's events in the current namespace, with the UIDs of their objects. They are
    /// watched only for a user who cannot read everything.
    pub(super) events: ObjectMap<(Uid, Statement)>,
    /// Namespace labels.
    pub(super) labels: ObjectMap<BTreeMap<Name, Name>>,
    /// The health of the controllers.
    pub(super) controllers: Controllers,
    pub(super) history: History,
    /// Details of the pods and Jobs in open views.
    pub(super) details: DetailCache,
    /// All watched kinds.
    kinds: BTreeSet<&'static str>,
    /// Kinds that have not been listed since startup or since the last outage.
    pub(super) unlisted: BTreeSet<&'static str>,
    /// The error message of each failing watch.
    pub(super) broken: BTreeMap<&'static str, String>,
    /// The error of the last health probe, if it failed.
    pub(super) probe_error: Option<String>,
    /// The last time at which the cache was known to be current.
    pub(super) fresh_at: Micros,
}

impl ObjectCache {
    /// Records the result of a health probe that was sent at `sent_at`. After an outage, every kind
    /// must be listed again.
    pub(super) fn record_probe(&mut self, sent_at: Micros, probe_error: Option<String>) {
        if self.probe_error.is_some() && probe_error.is_none() {
            self.unlisted.clone_from(&self.kinds);
        }
        self.probe_error = probe_error;
        if self.stale_reason().is_none() {
            self.fresh_at = sent_at;
        }
    }

    /// Returns all limits and locks, with rate limits refilled up to `now`.
    pub(super) fn limits_at(&self, now: Micros) -> Vec<LimitObject> {
        self.limits
            .values()
            .chain(self.locks.values())
            .chain(self.shared.limits())
            .map(|limit| limit.as_of(now))
            .collect()
    }

    /// Iterates over the watched pods, claims and Jobs.
    pub(super) fn requests(&self) -> impl Iterator<Item = &Arc<RequestInfo>> {
        self.pods
            .values()
            .chain(self.claims.values())
            .chain(self.jobs.values())
    }

    /// Returns the reason why the cache has not been updated since `fresh_at`, if it is stale.
    pub(super) fn stale_reason(&self) -> Option<String> {
        match &self.probe_error {
            Some(message) => Some(format!("the API server is not responding: {message}")),
            None if self.unlisted.is_empty() => None,
            None => Some("the API server is responding again; reloading all objects".to_owned()),
        }
    }
}

/// Cached details of individual objects.
#[derive(Default)]
pub(super) struct DetailCache {
    /// The latest events of pods and Jobs whose events are not watched.
    pub(super) events: Events,
    /// Advice about each request, with the state for which it was read.
    pub(super) advice: BTreeMap<Uid, (State, Advice)>,
    /// The inspected holders that have a problem.
    pub(super) stuck: Vec<Unhealthy>,
    /// The deadlocked rollouts.
    pub(super) deadlocks: Deadlocks,
    /// When any view last started to inspect the rollouts.
    pub(super) rollouts_inspected_at: Option<Instant>,
    /// Unmanaged pods, with the time at which they were read.
    pub(super) unmanaged: BTreeMap<ObjectKey, (Instant, Arc<RequestInfo>)>,
    /// The time at which each route last looked up unmanaged pods.
    pub(super) searched: BTreeMap<Route, Instant>,
}

impl DetailCache {
    /// Returns the unmanaged pods that were read recently.
    pub(super) fn unmanaged(&self) -> impl Iterator<Item = &Arc<RequestInfo>> {
        self.unmanaged
            .values()
            .filter(|(read_at, _)| read_at.elapsed() < UNMANAGED_TTL)
            .map(|(_, request)| request)
    }

    /// Returns the routes whose unmanaged pods are still visible.
    pub(super) fn searched(&self) -> impl Iterator<Item = &Route> {
        self.searched
            .iter()
            .filter(|(_, read_at)| read_at.elapsed() < UNMANAGED_TTL)
            .map(|(route, _)| route)
    }

    /// Records that a route's lookup has finished. Returns whether the views did not know that yet.
    pub(super) fn record_search(&mut self, route: Route) -> bool {
        let is_new = !self.searched().any(|known| *known == route);
        self.searched.insert(route, Instant::now());
        is_new
    }

    /// Stores the latest events. Returns whether any of them changed.
    pub(super) fn update_events(&mut self, latest: Events) -> bool {
        let is_new = latest
            .iter()
            .any(|(uid, summary)| self.events.get(uid) != Some(summary));
        self.events.extend(latest);
        is_new
    }

    /// Clears the cache if it is full. Open views reload the details that they need.
    pub(super) fn clear_if_full(&mut self) {
        if self
            .events
            .len()
            .max(self.advice.len())
            .max(self.unmanaged.len())
            .max(self.searched.len())
            >= ENTRIES_MAX
        {
            *self = Self::default();
        }
    }
}

/// The cache, shared between the watches and the views.
#[derive(Clone, Default)]
pub(super) struct SharedCache(Arc<Mutex<ObjectCache>>);

impl SharedCache {
    pub(super) fn lock(&self) -> MutexGuard<'_, ObjectCache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Applies the events of one watch to the cache.
pub(super) struct Reflector<T> {
    /// The plural name of the kind, for messages.
    plural: &'static str,
    objects: fn(&mut ObjectCache) -> &mut ObjectMap<T>,
    /// The objects received so far in the current list.
    listed: BTreeSet<ObjectKey>,
}

impl<T> Reflector<T> {
    /// Registers a kind that has not been listed yet.
    pub(super) fn new(
        cache: &mut ObjectCache,
        plural: &'static str,
        objects: fn(&mut ObjectCache) -> &mut ObjectMap<T>,
    ) -> Self {
        cache.kinds.insert(plural);
        cache.unlisted.insert(plural);
        Self {
            plural,
            objects,
            listed: BTreeSet::new(),
        }
    }

    /// Applies a watch event. Returns whether the views need a refresh, which for a list is only at
    /// its end.
    pub(super) fn apply(
        &mut self,
        cache: &mut ObjectCache,
        event: watcher::Result<Event<(ObjectKey, Option<T>)>>,
    ) -> bool {
        cache.broken.remove(self.plural);
        let objects = (self.objects)(cache);

        match event {
            Ok(Event::Init) => {
                self.listed.clear();
                return false;
            }
            Ok(Event::InitApply((key, object))) => {
                self.listed.insert(key.clone());
                set(objects, key, object);
                return false;
            }
            Ok(Event::InitDone) => {
                let listed = std::mem::take(&mut self.listed);
                objects.retain(|key, _| listed.contains(key));
                cache.unlisted.remove(self.plural);
            }
            Ok(Event::Apply((key, object))) => set(objects, key, object),
            Ok(Event::Delete((key, _))) => set(objects, key, None),
            // A new list follows, which reports its own errors.
            Err(error) if has_expired(&error) => {}
            Err(error) => {
                let plural = self.plural;
                // A forbidden list will never complete, and must not keep the whole cache stale.
                if is_forbidden(&error) {
                    cache.unlisted.remove(plural);
                }
                cache.broken.insert(plural, describe(&error));
            }
        }
        true
    }
}

/// Returns whether the server no longer has the version of a watch, as after each compaction of etcd.
fn has_expired(error: &watcher::Error) -> bool {
    matches!(error, watcher::Error::WatchFailed(kube::Error::Api(status)) if status.code == 410)
}

fn describe(error: &watcher::Error) -> String {
    match error {
        watcher::Error::InitialListFailed(cause)
        | watcher::Error::WatchStartFailed(cause)
        | watcher::Error::WatchFailed(cause) => api_error::describe(cause),
        other => other.to_string(),
    }
}

fn is_forbidden(error: &watcher::Error) -> bool {
    matches!(error, watcher::Error::InitialListFailed(cause) if api_error::is_forbidden(cause))
}

fn set<T>(objects: &mut ObjectMap<T>, key: ObjectKey, object: Option<T>) {
    match object {
        Some(object) => objects.insert(key, object),
        None => objects.remove(&key),
    };
}

/// Maps the object in a watch event to its key and its cached form.
pub(super) fn map_event<K: Listable, T>(
    event: Event<K>,
    read: impl Fn(K) -> Option<T>,
) -> Event<(ObjectKey, Option<T>)> {
    let read = |object: K| {
        let text = |text: &Option<String>| Name::from(text.as_deref().unwrap_or_default());
        let key = (text(&object.meta().namespace), text(&object.meta().name));
        (key, read(object))
    };

    match event {
        Event::Init => Event::Init,
        Event::InitDone => Event::InitDone,
        Event::InitApply(object) => Event::InitApply(read(object)),
        Event::Apply(object) => Event::Apply(read(object)),
        Event::Delete(object) => Event::Delete(read(object)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(name: &str) -> (ObjectKey, Option<BTreeMap<Name, Name>>) {
        (("".into(), name.into()), Some(BTreeMap::new()))
    }

    #[test]
    fn relist_replaces_cached_objects() {
        let mut cache = ObjectCache::default();
        let mut reflector = Reflector::new(&mut cache, "namespaces", |cache| &mut cache.labels);
        let mut apply_all = |events: Vec<Event<_>>| {
            let changes = events
                .into_iter()
                .map(|event| reflector.apply(&mut cache, Ok(event)));
            let changes: Vec<bool> = changes.collect();
            let names: Vec<String> = cache.labels.keys().map(|it| it.1.to_string()).collect();
            (changes, names.concat(), cache.unlisted.is_empty())
        };
        let list = vec![
            Event::Init,
            Event::InitApply(labels("a")),
            Event::InitApply(labels("b")),
        ];
        assert_eq!(apply_all(list), (vec![false; 3], "ab".to_owned(), false));
        let rest = vec![Event::InitDone, Event::Apply(labels("c"))];
        assert_eq!(apply_all(rest), (vec![true; 2], "abc".to_owned(), true));
        // A relist does not refresh the views until it completes.
        let relist = vec![Event::Init, Event::InitApply(labels("b"))];
        assert_eq!(apply_all(relist), (vec![false; 2], "abc".to_owned(), true));
        let rest = vec![Event::InitDone, Event::Delete(labels("b"))];
        assert_eq!(apply_all(rest), (vec![true; 2], String::new(), true));
    }

    #[test]
    fn expired_version_is_no_watch_failure() {
        for (code, is_reported) in [(410, false), (429, true)] {
            let mut cache = ObjectCache::default();
            let mut reflector = Reflector::new(&mut cache, "namespaces", |cache| &mut cache.labels);
            let status = serde_json::from_value(serde_json::json!({"code": code})).unwrap();
            let error = watcher::Error::WatchFailed(kube::Error::Api(status));
            reflector.apply(&mut cache, Err(error));
            assert_eq!(
                cache.broken.contains_key("namespaces"),
                is_reported,
                "{code}"
            );
        }
    }

    #[test]
    fn watch_failure_is_reported_until_next_event() {
        let mut cache = ObjectCache::default();
        let mut reflector = Reflector::new(&mut cache, "namespaces", |cache| &mut cache.labels);
        assert!(reflector.apply(&mut cache, Err(watcher::Error::NoResourceVersion)));
        let message = &cache.broken["namespaces"];
        assert!(message.contains("resourceVersion"), "{message}");
        reflector.apply(&mut cache, Ok(Event::Init));
        assert!(cache.broken.is_empty());
    }
}
