//! Merges a list of requests or namespaces with the watch that continues beside it.
//!
//! The list is a snapshot, so it must neither undo a later event, such as a deletion, nor make a
//! later creation look like a lost deletion.

use std::collections::{BTreeMap, BTreeSet};

use crate::controller::transport::{Object, Watched};
use crate::ledger::{End, Name, RequestView, Uid, Version};

/// The state of one list. A watch's own list uses it too, and has no concurrent events.
#[derive(Default)]
pub(super) struct Relist {
    /// The requests that the list or the watch has delivered.
    present: BTreeSet<Uid>,
    /// The requests that the watch has delivered since the list started.
    watched_requests: BTreeMap<Uid, Version>,
    watched_namespaces: BTreeSet<Name>,
}

impl Relist {
    pub(super) fn on_watch_event(&mut self, event: &Watched) {
        let (Watched::Seen(object) | Watched::Gone(object)) = event else {
            return;
        };
        match object {
            Object::Request(view) => {
                self.present.insert(view.uid.clone());
                self.watched_requests.insert(view.uid.clone(), view.version);
            }
            Object::Namespace(name, _) => {
                self.watched_namespaces.insert(name.clone());
            }
            Object::Limit(_) | Object::Node { .. } | Object::Policy(_) | Object::Other => {}
        }
    }

    /// Returns `true` if the watch has delivered this listed version or a later one.
    pub(super) fn is_outdated(&self, listed: &Object) -> bool {
        match listed {
            Object::Request(view) => self.watched_requests.get(&view.uid) >= Some(&view.version),
            Object::Namespace(name, _) => self.watched_namespaces.contains(name),
            Object::Limit(_) | Object::Node { .. } | Object::Policy(_) | Object::Other => false,
        }
    }

    pub(super) fn record_listed(&mut self, view: &RequestView) {
        // The set must not grow with the cluster's history. Omitting a finished request costs at
        // most a live read, if it still has a lease.
        if view.end() != End::Confirmed || view.needs_cleanup() {
            self.present.insert(view.uid.clone());
        }
    }

    pub(super) fn into_present(self) -> BTreeSet<Uid> {
        self.present
    }
}
