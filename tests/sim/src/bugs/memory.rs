//! State that a faulty transport retains from one controller's traffic in order to respond in place
//! of the server.

use std::collections::{BTreeMap, BTreeSet};

use sluice::controller::transport::{Address, Kind, Object, Watched};
use sluice::ledger::{
    HolderKind, LeaseSlotNames, LimitKey, LimitKind, LimitObject, Micros, Name, RequestView,
    StatusWrite, Uid,
};

/// How an object disappeared from a watch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lost {
    /// The watch delivered a deletion.
    Deleted,
    /// The object was missing from a relist.
    Missing,
}

/// State derived from the traffic through the transport.
#[derive(Debug, Default)]
pub(super) struct Memory {
    /// The controller's estimate of the server's clock.
    pub(super) server_time: Micros,
    /// That estimate when each object was first observed.
    first_seen: BTreeMap<Uid, Micros>,
    /// The newest version of each limit, lock, pod and claim.
    objects: BTreeMap<Address, Object>,
    /// The addresses of the objects that are currently visible to a watch.
    watched: BTreeSet<Address>,
    /// The uid of the first object that had each name.
    first: BTreeMap<Address, Uid>,
    lost: BTreeMap<Address, Lost>,
    /// The lists in progress, with the objects delivered so far.
    lists: BTreeMap<(Kind, Option<Name>), BTreeSet<Address>>,
    /// Limits and locks whose status this controller has written.
    written: BTreeSet<LimitKey>,
    /// Limits and locks that an earlier controller had counted when this one first observed them.
    inherited: BTreeSet<Uid>,
    /// The names in the first write of each lease, whether or not that write was applied.
    first_sent_names: BTreeMap<(LimitKey, Uid), LeaseSlotNames>,
}

/// Returns the address of a limit or lock.
pub(super) fn address_of(key: &LimitKey) -> Address {
    Address {
        kind: match key.kind {
            LimitKind::Limit => Kind::Limit,
            LimitKind::Lock => Kind::Lock,
        },
        namespace: Some(key.namespace.clone()),
        name: key.name.clone(),
    }
}

/// The address, the version and the uid of an object.
fn identity(object: &Object) -> Option<(Address, u128, &Uid)> {
    match object {
        Object::Limit(limit) => Some((address_of(&limit.key), limit.version.0, &limit.uid)),
        Object::Request(view) => {
            let kind = match view.kind() {
                HolderKind::Pod => Kind::Pod,
                HolderKind::Claim => Kind::Claim,
                HolderKind::Job => Kind::Job,
            };
            let at = Address {
                kind,
                namespace: Some(view.namespace.clone()),
                name: view.name.clone(),
            };
            Some((at, view.version.0, &view.uid))
        }
        Object::Namespace(..) | Object::Node { .. } | Object::Policy(_) | Object::Other => None,
    }
}

impl Memory {
    /// Returns the newest observed version of the object at this address.
    pub(super) fn object(&self, at: &Address) -> Option<&Object> {
        self.objects.get(at)
    }

    /// A limit or lock.
    pub(super) fn limit(&self, key: &LimitKey) -> Option<&LimitObject> {
        match self.objects.get(&address_of(key))? {
            Object::Limit(limit) => Some(limit),
            _ => None,
        }
    }

    /// A pod or a claim.
    pub(super) fn request(&self, at: &Address) -> Option<&RequestView> {
        match self.objects.get(at)? {
            Object::Request(view) => Some(view),
            _ => None,
        }
    }

    /// Returns all watched objects of a kind, in one namespace or in all.
    pub(super) fn watched(&self, kind: Kind, scope: Option<&Name>) -> Vec<Object> {
        let is_there = |at: &Address| {
            at.kind == kind
                && (scope.is_none() || at.namespace.as_ref() == scope)
                && self.watched.contains(at)
        };
        let objects = self.objects.iter().filter(|(at, _)| is_there(at));
        objects.map(|(_, object)| object.clone()).collect()
    }

    /// Returns how the object at this address disappeared from the watch, if it did.
    pub(super) fn lost(&self, at: &Address) -> Option<Lost> {
        self.lost.get(at).copied()
    }

    /// Returns `true` if this object has disappeared from the watch.
    pub(super) fn has_lost(&self, object: &Object) -> bool {
        identity(object).is_some_and(|(at, ..)| self.lost.contains_key(&at))
    }

    /// The uid of the first object that had this name.
    pub(super) fn first(&self, at: &Address) -> Option<&Uid> {
        self.first.get(at)
    }

    /// Returns the server time at which this controller first observed an object.
    pub(super) fn first_seen(&self, uid: &Uid) -> Option<Micros> {
        self.first_seen.get(uid).copied()
    }

    /// Whether this controller has written the status of this limit or lock.
    pub(super) fn has_written(&self, key: &LimitKey) -> bool {
        self.written.contains(key)
    }

    /// Returns the names in the first write of this holder's lease.
    pub(super) fn first_sent_names(&self, key: &LimitKey, uid: &Uid) -> Option<&LeaseSlotNames> {
        self.first_sent_names.get(&(key.clone(), uid.clone()))
    }

    /// Records a status write that was sent.
    pub(super) fn record_write(&mut self, write: &StatusWrite) {
        self.written.insert(write.limit.clone());
        for lease in &write.status.leases {
            if let Some(names) = &lease.slot_names {
                let key = (write.limit.clone(), lease.uid.clone());
                let first = self.first_sent_names.entry(key);
                first.or_insert_with(|| names.clone());
            }
        }
    }

    /// Returns `true` for a limit or lock that this controller took over from an earlier one.
    pub(super) fn has_inherited(&self, object: &Object) -> bool {
        matches!(object, Object::Limit(limit) if self.inherited.contains(&limit.uid))
    }

    /// Records an observed object.
    pub(super) fn observe(&mut self, object: &Object) {
        let Some((at, version, uid)) = identity(object) else {
            return;
        };
        let is_counted =
            matches!(object, Object::Limit(it) if it.status.read().is_some_and(|it| it.fenced));
        if is_counted && !self.first_seen.contains_key(uid) {
            self.inherited.insert(uid.clone());
        }
        self.first.entry(at.clone()).or_insert_with(|| uid.clone());
        self.first_seen
            .entry(uid.clone())
            .or_insert(self.server_time);
        let known = self.objects.get(&at).and_then(identity);
        if known.is_none_or(|(_, known, _)| known < version) {
            self.objects.insert(at, object.clone());
        }
    }

    /// Records a watch event.
    pub(super) fn watch(&mut self, kind: Kind, scope: Option<&Name>, event: &Watched) {
        let list = (kind, scope.cloned());
        match event {
            Watched::Listing => {
                self.lists.insert(list, BTreeSet::new());
            }
            Watched::Listed(object) | Watched::Seen(object) => {
                self.observe(object);
                if let Some((at, ..)) = identity(object) {
                    self.lost.remove(&at);
                    self.watched.insert(at.clone());
                    if let Some(listed) = self.lists.get_mut(&list) {
                        listed.insert(at);
                    }
                }
            }
            Watched::ListEnd => {
                let listed = self.lists.remove(&list).unwrap_or_default();
                let known = self.objects.keys().filter(|at| {
                    at.kind == kind && (scope.is_none() || at.namespace.as_ref() == scope)
                });
                let missing = known.filter(|at| !listed.contains(*at)).cloned();
                for at in missing.collect::<Vec<_>>() {
                    self.lose(at, Lost::Missing);
                }
            }
            Watched::Gone(object) => {
                self.observe(object);
                if let Some((at, ..)) = identity(object) {
                    self.lose(at, Lost::Deleted);
                }
            }
            Watched::Broken(_) | Watched::Denied(_) => {}
        }
    }

    /// Forgets a deleted limit or lock. The last version of a pod or claim is retained.
    fn lose(&mut self, at: Address, how: Lost) {
        if matches!(at.kind, Kind::Limit | Kind::Lock) {
            self.objects.remove(&at);
        }
        self.watched.remove(&at);
        self.lost.entry(at).or_insert(how);
    }
}
