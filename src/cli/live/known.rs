//! The watch cache behind the live views, and the reflector that fills it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kube::runtime::watcher::{self, Event};

use super::closer::More;
use super::past::Past;
use super::rates::Seen;
use crate::cli::look::controllers::Controllers;
use crate::cli::look::request::RequestRead;
use crate::controller::lists::Listed;
use crate::ledger::{LimitObject, Micros, Name};

/// The namespace and name of an object.
pub(in crate::cli) type Place = (Name, Name);

/// Objects of one kind, by namespace and name.
pub(super) type Shelf<T> = BTreeMap<Place, T>;

/// The latest observed state of all watched objects.
#[derive(Default)]
pub(super) struct Known {
    pub(super) limits: Shelf<Seen>,
    pub(super) locks: Shelf<Seen>,
    pub(super) pods: Shelf<Arc<RequestRead>>,
    pub(super) claims: Shelf<Arc<RequestRead>>,
    /// Jobs that request slots as a whole.
    pub(super) jobs: Shelf<Arc<RequestRead>>,
    /// Namespace labels.
    pub(super) labels: Shelf<BTreeMap<Name, Name>>,
    /// The health of the controllers.
    pub(super) controllers: Controllers,
    pub(super) past: Past,
    /// Details of the pods and Jobs in open views.
    pub(super) more: More,
    /// All watched kinds.
    kinds: BTreeSet<&'static str>,
    /// Kinds that have not been listed since startup or since the last outage.
    pub(super) unlisted: BTreeSet<&'static str>,
    /// The error message of each failing watch.
    pub(super) broken: BTreeMap<&'static str, String>,
    /// The error of the last health probe, if it failed.
    pub(super) silence: Option<String>,
    /// The last time at which the cache was known to be current.
    pub(super) fresh: Micros,
}

impl Known {
    /// Records the result of a health probe that was sent at `sent_at`. After an outage, every kind
    /// must be listed again.
    pub(super) fn hear(&mut self, asked: Micros, silence: Option<String>) {
        if self.silence.is_some() && silence.is_none() {
            self.unlisted.clone_from(&self.kinds);
        }
        self.silence = silence;
        if self.stopped().is_none() {
            self.fresh = asked;
        }
    }

    /// Returns all limits and locks, with rate limits refilled up to `now`.
    pub(super) fn limits_by(&self, now: Micros) -> Vec<LimitObject> {
        let all = self.limits.values().chain(self.locks.values());
        all.map(|it| it.by(now)).collect()
    }

    /// Returns the reason why the cache has not been updated since `fresh_at`, if it is stale.
    pub(super) fn stopped(&self) -> Option<String> {
        match &self.silence {
            Some(why) => Some(format!("the API server is not responding: {why}")),
            None if self.unlisted.is_empty() => None,
            None => Some("the API server is responding again; reloading all objects".to_owned()),
        }
    }
}

/// The cache, shared between the watches and the views.
#[derive(Clone, Default)]
pub(super) struct Shared(Arc<Mutex<Known>>);

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Applies the events of one watch to the cache.
pub(super) struct Shown<T> {
    /// The plural name of the kind, for messages.
    what: &'static str,
    shelf: fn(&mut Known) -> &mut Shelf<T>,
    /// The objects received so far in the current list.
    listed: BTreeSet<Place>,
}

impl<T> Shown<T> {
    /// Registers a kind that has not been listed yet.
    pub(super) fn of(
        known: &mut Known,
        what: &'static str,
        shelf: fn(&mut Known) -> &mut Shelf<T>,
    ) -> Self {
        known.kinds.insert(what);
        known.unlisted.insert(what);
        Self {
            what,
            shelf,
            listed: BTreeSet::new(),
        }
    }

    /// Applies a watch event. Returns whether the views need a refresh, which for a list is only at
    /// its end.
    pub(super) fn keep(
        &mut self,
        known: &mut Known,
        event: watcher::Result<Event<(Place, Option<T>)>>,
    ) -> bool {
        known.broken.remove(self.what);
        let shelf = (self.shelf)(known);
        match event {
            Ok(Event::Init) => {
                self.listed.clear();
                return false;
            }
            Ok(Event::InitApply((place, object))) => {
                self.listed.insert(place.clone());
                set(shelf, place, object);
                return false;
            }
            Ok(Event::InitDone) => {
                let listed = std::mem::take(&mut self.listed);
                shelf.retain(|place, _| listed.contains(place));
                known.unlisted.remove(self.what);
            }
            Ok(Event::Apply((place, object))) => set(shelf, place, object),
            Ok(Event::Delete((place, _))) => set(shelf, place, None),
            Err(error) => {
                let what = self.what;
                // A forbidden list will never complete, and must not keep the whole cache stale.
                if is_forbidden(&error) {
                    known.unlisted.remove(what);
                }
                let why = format!("failed to watch {what}, so they may be out of date: {error}");
                known.broken.insert(what, why);
            }
        }
        true
    }
}

fn is_forbidden(error: &watcher::Error) -> bool {
    matches!(error, watcher::Error::InitialListFailed(kube::Error::Api(status)) if status.code == 403)
}

fn set<T>(shelf: &mut Shelf<T>, place: Place, object: Option<T>) {
    match object {
        Some(object) => shelf.insert(place, object),
        None => shelf.remove(&place),
    };
}

/// Maps the object in a watch event to its key and its cached form.
pub(super) fn understood<K: Listed, T>(
    event: Event<K>,
    read: impl Fn(K) -> Option<T>,
) -> Event<(Place, Option<T>)> {
    let read = |object: K| {
        let text = |text: &Option<String>| Name::from(text.as_deref().unwrap_or_default());
        let place = (text(&object.meta().namespace), text(&object.meta().name));
        (place, read(object))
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

    fn labels(name: &str) -> (Place, Option<BTreeMap<Name, Name>>) {
        (("".into(), name.into()), Some(BTreeMap::new()))
    }

    #[test]
    fn a_list_replaces_what_was_known() {
        let mut known = Known::default();
        let mut shown = Shown::of(&mut known, "namespaces", |known| &mut known.labels);
        let mut keeps = |events: Vec<Event<_>>| {
            let changes = events
                .into_iter()
                .map(|event| shown.keep(&mut known, Ok(event)));
            let changes: Vec<bool> = changes.collect();
            let names: Vec<String> = known.labels.keys().map(|it| it.1.to_string()).collect();
            (changes, names.concat(), known.unlisted.is_empty())
        };
        let list = vec![
            Event::Init,
            Event::InitApply(labels("a")),
            Event::InitApply(labels("b")),
        ];
        assert_eq!(keeps(list), (vec![false; 3], "ab".to_owned(), false));
        let rest = vec![Event::InitDone, Event::Apply(labels("c"))];
        assert_eq!(keeps(rest), (vec![true; 2], "abc".to_owned(), true));
        // A relist does not refresh the views until it completes.
        let again = vec![Event::Init, Event::InitApply(labels("b"))];
        assert_eq!(keeps(again), (vec![false; 2], "abc".to_owned(), true));
        let rest = vec![Event::InitDone, Event::Delete(labels("b"))];
        assert_eq!(keeps(rest), (vec![true; 2], String::new(), true));
    }

    #[test]
    fn a_watch_that_fails_says_so_until_it_shows_something() {
        let mut known = Known::default();
        let mut shown = Shown::of(&mut known, "namespaces", |known| &mut known.labels);
        assert!(shown.keep(&mut known, Err(watcher::Error::NoResourceVersion)));
        let why = &known.broken["namespaces"];
        assert!(why.starts_with("failed to watch namespaces"), "{why}");
        shown.keep(&mut known, Ok(Event::Init));
        assert!(known.broken.is_empty());
    }
}
