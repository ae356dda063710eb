//! Index of the newest request for each `sluice.dev/only-latest` key. Older waiting requests with
//! that key are superseded.
//!
//! The ledger maintains this index. A superseded request stays superseded even if the newer request
//! is deleted, so the index retains the newest creation time for as long as any request has the
//! key. `request/reconcile.rs` handles superseded requests. Tested in
//! `ledger/tests/only_latest.rs`.

use std::collections::{BTreeMap, BTreeSet};

use crate::data::{Micros, Name, Uid, Version};

/// A namespace and a value of `sluice.dev/only-latest`.
pub(crate) type OnlyLatestKey = (Name, Name);

/// The position of a request in creation order, as far as it is known. Greater is newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct CreationOrder {
    /// The creation timestamp, which has a resolution of one second.
    arrival: Micros,
    /// Breaks ties within one second. `None` if the request may have been modified since its
    /// creation, in which case its version does not reflect creation order.
    version: Option<Version>,
}

/// The newest request for each key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct OnlyLatestIndex {
    groups: BTreeMap<OnlyLatestKey, OnlyLatestGroup>,
    keys: BTreeMap<Uid, OnlyLatestKey>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct OnlyLatestGroup {
    /// The creation order of the newest grantable request.
    created: Option<CreationOrder>,
    requests: BTreeSet<Uid>,
}

impl CreationOrder {
    pub(crate) fn new(arrival: Micros, version: Option<Version>) -> Self {
        Self { arrival, version }
    }

    /// Returns `true` if this request was definitely created before `newest`.
    fn is_before(self, newest: Self) -> bool {
        self.arrival < newest.arrival || (self.version.is_some() && self < newest)
    }
}

impl OnlyLatestIndex {
    /// Records a request's current key, if any. `created` is set if the request is grantable. If it
    /// becomes the newest for its key, returns all other requests with that key.
    pub(crate) fn record(
        &mut self,
        uid: &Uid,
        key: Option<OnlyLatestKey>,
        created: Option<CreationOrder>,
    ) -> BTreeSet<Uid> {
        if self.keys.get(uid) != key.as_ref() {
            self.remove(uid);
        }
        let Some(key) = key else {
            return BTreeSet::new();
        };
        if !self.keys.contains_key(uid) {
            self.keys.insert(uid.clone(), key.clone());
        }

        let group = self.groups.entry(key).or_default();
        group.requests.insert(uid.clone());
        if created.is_none() || created <= group.created {
            return BTreeSet::new();
        }

        group.created = created;
        group
            .requests
            .iter()
            .filter(|other| *other != uid)
            .cloned()
            .collect()
    }

    /// Removes a request that no longer exists.
    pub(crate) fn remove(&mut self, uid: &Uid) {
        let Some(key) = self.keys.remove(uid) else {
            return;
        };
        if let Some(group) = self.groups.get_mut(&key) {
            group.requests.remove(uid);
            if group.requests.is_empty() {
                self.groups.remove(&key);
            }
        }
    }

    /// Returns `true` if a newer request with the same key has been recorded.
    pub(crate) fn is_superseded(&self, key: &OnlyLatestKey, created: CreationOrder) -> bool {
        let newest = self.groups.get(key).and_then(|group| group.created);
        newest.is_some_and(|newest| created.is_before(newest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn created(second: u64, version: Option<u128>) -> CreationOrder {
        CreationOrder::new(Micros(second * 1_000_000), version.map(Version))
    }

    #[test]
    fn within_one_second_only_creation_versions_decide_the_order() {
        for (older, newer, is_certain) in [
            (created(1, Some(9)), created(2, Some(3)), true),
            (created(1, None), created(2, None), true),
            (created(1, Some(1)), created(1, Some(2)), true),
            (created(1, None), created(1, Some(2)), false),
            (created(1, Some(1)), created(1, None), false),
            (created(1, Some(2)), created(1, Some(1)), false),
            (created(1, Some(1)), created(1, Some(1)), false),
        ] {
            assert_eq!(older.is_before(newer), is_certain, "{older:?} {newer:?}");
        }
    }

    #[test]
    fn key_is_retained_while_any_request_uses_it() {
        let (mut newest, key) = (
            OnlyLatestIndex::default(),
            OnlyLatestKey::from(("ns".into(), "x".into())),
        );
        let [old, new] = ["old", "new"].map(Uid::from);
        let record = |newest: &mut OnlyLatestIndex, uid: &Uid, second| {
            newest.record(uid, Some(key.clone()), Some(created(second, None)))
        };
        assert!(record(&mut newest, &old, 1).is_empty());
        assert_eq!(record(&mut newest, &new, 2), [old.clone()].into());
        assert!(
            record(&mut newest, &new, 2).is_empty(),
            "nothing has changed"
        );
        newest.remove(&new);
        assert!(newest.is_superseded(&key, created(1, None)));
        newest.record(&old, None, None);
        assert_eq!(newest, OnlyLatestIndex::default());
    }
}
