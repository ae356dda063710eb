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
pub(crate) type Subject = (Name, Name);

/// The position of a request in creation order, as far as it is known. Greater is newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Came {
    /// The creation timestamp, which has a resolution of one second.
    arrival: Micros,
    /// Breaks ties within one second. `None` if the request may have been modified since its
    /// creation, in which case its version does not reflect creation order.
    version: Option<Version>,
}

/// The newest request for each key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Newest {
    subjects: BTreeMap<Subject, OfSubject>,
    known: BTreeMap<Uid, Subject>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct OfSubject {
    /// The creation order of the newest grantable request.
    came: Option<Came>,
    requests: BTreeSet<Uid>,
}

impl Came {
    pub(crate) fn new(arrival: Micros, version: Option<Version>) -> Self {
        Self { arrival, version }
    }

    /// Returns `true` if this request was definitely created before `newest`.
    fn is_before(self, newest: Self) -> bool {
        self.arrival < newest.arrival || self.version.is_some() && self < newest
    }
}

impl Newest {
    /// Records a request's current key, if any. `created` is set if the request is grantable. If it
    /// becomes the newest for its key, returns all other requests with that key.
    pub(crate) fn note(
        &mut self,
        uid: &Uid,
        subject: Option<Subject>,
        came: Option<Came>,
    ) -> BTreeSet<Uid> {
        if self.known.get(uid) != subject.as_ref() {
            self.forget(uid);
        }
        let Some(subject) = subject else {
            return BTreeSet::new();
        };
        if !self.known.contains_key(uid) {
            self.known.insert(uid.clone(), subject.clone());
        }
        let of = self.subjects.entry(subject).or_default();
        of.requests.insert(uid.clone());
        if came.is_none() || came <= of.came {
            return BTreeSet::new();
        }
        of.came = came;
        let others = of.requests.iter().filter(|other| *other != uid);
        others.cloned().collect()
    }

    /// Removes a request that no longer exists.
    pub(crate) fn forget(&mut self, uid: &Uid) {
        let Some(subject) = self.known.remove(uid) else {
            return;
        };
        if let Some(of) = self.subjects.get_mut(&subject) {
            of.requests.remove(uid);
            if of.requests.is_empty() {
                self.subjects.remove(&subject);
            }
        }
    }

    /// Returns `true` if a newer request with the same key has been recorded.
    pub(crate) fn is_outdated(&self, subject: &Subject, came: Came) -> bool {
        let newest = self.subjects.get(subject).and_then(|of| of.came);
        newest.is_some_and(|newest| came.is_before(newest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn came(second: u64, version: Option<u128>) -> Came {
        Came::new(Micros(second * 1_000_000), version.map(Version))
    }

    #[test]
    fn within_one_second_only_creation_versions_decide_the_order() {
        for (older, newer, is_certain) in [
            (came(1, Some(9)), came(2, Some(3)), true),
            (came(1, None), came(2, None), true),
            (came(1, Some(1)), came(1, Some(2)), true),
            (came(1, None), came(1, Some(2)), false),
            (came(1, Some(1)), came(1, None), false),
            (came(1, Some(2)), came(1, Some(1)), false),
            (came(1, Some(1)), came(1, Some(1)), false),
        ] {
            assert_eq!(older.is_before(newer), is_certain, "{older:?} {newer:?}");
        }
    }

    #[test]
    fn a_name_is_remembered_as_long_as_any_request_goes_by_it() {
        let (mut newest, subject) = (Newest::default(), Subject::from(("ns".into(), "x".into())));
        let [old, new] = ["old", "new"].map(Uid::from);
        let note = |newest: &mut Newest, uid: &Uid, second| {
            newest.note(uid, Some(subject.clone()), Some(came(second, None)))
        };
        assert!(note(&mut newest, &old, 1).is_empty());
        assert_eq!(note(&mut newest, &new, 2), [old.clone()].into());
        assert!(note(&mut newest, &new, 2).is_empty(), "nothing has changed");
        newest.forget(&new);
        assert!(newest.is_outdated(&subject, came(1, None)));
        newest.note(&old, None, None);
        assert_eq!(newest, Newest::default());
    }
}
