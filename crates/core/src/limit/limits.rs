//! The map of all limits and locks, with lookups between families and their worker limits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::standing::Inherited;
use super::{Limit, Standing};
use crate::data::bounds::WORKERS_MAX;
use crate::data::{FamilySpec, LimitKey, LimitSpec, Name, Owner, Uid};
use crate::messages::Cause;

/// Limits and locks that exist, or that a request names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Limits {
    by_key: BTreeMap<LimitKey, Limit>,
    /// The served namespaces that the controller cannot read. Every limit shares this set.
    denied: Arc<BTreeSet<Name>>,
    /// The possible workers that `ledger/worker_index.rs` must index again. Every mutable access to a
    /// limit marks it, so that no change can be overlooked.
    changed_workers: BTreeSet<LimitKey>,
}

impl Limits {
    pub(crate) fn get(&self, key: &LimitKey) -> Option<&Limit> {
        self.by_key.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &LimitKey) -> Option<&mut Limit> {
        self.mark_changed(key);
        self.by_key.get_mut(key)
    }

    /// Returns the limit with this key, inserting a placeholder if it is unknown.
    pub(crate) fn get_or_insert(&mut self, key: &LimitKey) -> &mut Limit {
        self.mark_changed(key);
        let new = || Limit {
            denied: Arc::clone(&self.denied),
            ..Limit::new(key.clone())
        };
        self.by_key.entry(key.clone()).or_insert_with(new)
    }

    /// Gives a limit the alias of `key`, if it was inserted without one. Returns whether it was.
    pub(crate) fn adopt_alias(&mut self, key: &LimitKey) -> bool {
        let lacks_alias = |limit: &Limit| limit.key.alias().is_none();
        let is_new = key.alias().is_some() && self.by_key.get(key).is_some_and(lacks_alias);
        if is_new && let Some(mut limit) = self.by_key.remove(key) {
            limit.key = key.clone();
            self.by_key.insert(key.clone(), limit);
        }
        is_new
    }

    /// Records that this limit, its queues or its requests have changed, if it can be a worker.
    pub(crate) fn mark_changed(&mut self, key: &LimitKey) {
        if key.may_be_worker() && !self.changed_workers.contains(key) {
            self.changed_workers.insert(key.clone());
        }
    }

    /// Removes the mark of a mutable access that has changed nothing.
    pub(crate) fn mark_unchanged(&mut self, key: &LimitKey) {
        self.changed_workers.remove(key);
    }

    pub(crate) fn has_changed_workers(&self) -> bool {
        !self.changed_workers.is_empty()
    }

    /// Takes the next marked worker.
    pub(crate) fn next_changed_worker(&mut self) -> Option<LimitKey> {
        self.changed_workers.pop_first()
    }

    /// Records whether a namespace is denied. Returns the limits whose quarantine has changed.
    pub(crate) fn set_denied(&mut self, namespace: &Name, is_denied: bool) -> Vec<LimitKey> {
        let denied = Arc::make_mut(&mut self.denied);
        if is_denied {
            denied.insert(namespace.clone());
        } else {
            denied.remove(namespace);
        }

        let mut changed = Vec::new();
        for (key, limit) in &mut self.by_key {
            if limit.set_denied(Arc::clone(&self.denied)) {
                changed.push(key.clone());
            }
        }
        changed
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&LimitKey, &Limit)> {
        self.by_key.iter()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &LimitKey> {
        self.by_key.keys()
    }

    /// Returns the keys with the same kind and namespace as `key`.
    pub(crate) fn siblings<'a>(&'a self, key: &'a LimitKey) -> impl Iterator<Item = &'a LimitKey> {
        let first = LimitKey::new(key.kind, key.namespace.clone(), "".into());
        self.by_key
            .range(first..)
            .map(|(key, _)| key)
            .take_while(|sibling| sibling.kind == key.kind && sibling.namespace == key.namespace)
    }

    /// Returns the keys with the same kind and name in other namespaces.
    ///
    /// Each namespace that has a limit or lock costs one lookup, so only the first `max_namespaces`
    /// are searched.
    pub(crate) fn namesakes(
        &self,
        key: &LimitKey,
        max_namespaces: usize,
    ) -> impl Iterator<Item = &LimitKey> {
        let kind = key.kind;
        let name = key.name.clone();
        let from = move |namespace: Name| {
            let first = LimitKey::new(kind, namespace, "".into());
            self.by_key
                .range(first..)
                .next()
                .map(|(key, _)| key)
                .filter(|key| key.kind == kind)
        };

        // Appending NUL yields the smallest name that sorts after this namespace.
        let after = move |last: &&LimitKey| from(format!("{}\0", last.namespace).into());
        let namespaces = std::iter::successors(from("".into()), after).take(max_namespaces);
        let matches = namespaces.filter_map(move |first| {
            let namesake = LimitKey::new(kind, first.namespace.clone(), name.clone());
            self.by_key.get_key_value(&namesake).map(|(key, _)| key)
        });
        let own = key.namespace.clone();
        matches.filter(move |namesake| namesake.namespace != own)
    }

    /// Returns the interned copy of `key`, which is cheaper to compare, unless that would lose its alias.
    pub(crate) fn intern_key(&self, key: &LimitKey) -> LimitKey {
        self.by_key
            .get_key_value(key)
            .filter(|_| key.alias().is_none())
            .map_or(key, |(interned, _)| interned)
            .clone()
    }

    /// Drops a limit that does not exist and that no request names.
    pub(crate) fn remove_if_unused(&mut self, key: &LimitKey) {
        if self.by_key.get(key).is_some_and(Limit::is_unused) {
            self.by_key.remove(key);
            self.mark_changed(key);
        }
    }

    /// Returns the limit with this key if its object exists.
    pub(crate) fn existing(&self, key: &LimitKey) -> Option<&Limit> {
        self.get(key).filter(|limit| limit.exists())
    }

    /// Returns the limit that a waiting request finds under this key. A former worker counts as
    /// missing.
    pub(crate) fn requestable(&self, key: &LimitKey) -> Option<&Limit> {
        self.existing(key)
            .filter(|limit| limit.standing() != Standing::Former)
    }

    /// Returns the spec that applies to a limit, which for an outdated worker is its family's.
    pub(crate) fn authoritative_spec(&self, key: &LimitKey) -> Option<&LimitSpec> {
        let limit = self.get(key)?;
        if limit.standing() != Standing::Outdated {
            return limit.spec();
        }
        let (family, _) = key.parent()?;
        self.get(&family)?.spec().or(limit.spec())
    }

    /// Returns the uid of the object with this key.
    pub(crate) fn uid(&self, key: &LimitKey) -> Option<&Uid> {
        Some(&self.get(key)?.object()?.uid)
    }

    /// Returns the family section of a limit's spec, if the limit is a family.
    pub(crate) fn family(&self, key: &LimitKey) -> Option<&FamilySpec> {
        self.get(key)?.spec()?.family.as_ref()
    }

    /// Returns the family and worker name if `key` names a worker limit of an existing family.
    pub(crate) fn parent_family(&self, key: &LimitKey) -> Option<(LimitKey, Name)> {
        key.parent()
            .filter(|(family, _)| self.family(family).is_some())
    }

    /// Returns `true` if the status of `family` lists this worker.
    pub(crate) fn is_registered(&self, family: &LimitKey, worker: &Name) -> bool {
        self.get(family)
            .and_then(Limit::status)
            .is_some_and(|status| status.workers.contains(worker))
    }

    /// Returns `true` if `key` is a worker that its family pauses individually, with or without a limit.
    pub(crate) fn is_paused_worker(&self, key: &LimitKey) -> bool {
        let Some((family, worker)) = key.parent() else {
            return false;
        };
        let spec = self.get(&family).and_then(Limit::spec);
        spec.is_some_and(|spec| spec.worker_pause(&worker).is_some()) && !self.is_user_limit(key)
    }

    /// Returns `true` if `worker` was created for `family`, which may have become a plain limit
    /// since.
    pub(crate) fn is_worker_of(&self, worker: &LimitKey, family: &LimitKey) -> bool {
        self.get(worker)
            .and_then(Limit::owner)
            .is_some_and(|owner| self.uid(family) == Some(&owner.uid))
    }

    /// Like [`is_worker_of`](Self::is_worker_of), but also accepts a limit that was restored from a
    /// backup without its owner.
    pub(crate) fn may_be_worker_of(&self, worker: &LimitKey, family: &LimitKey) -> bool {
        self.get(worker)
            .and_then(Limit::owner)
            .is_some_and(Owner::is_orphaned)
            || self.is_worker_of(worker, family)
    }

    /// Returns `true` if an object that does not belong to `family` has the name of its worker.
    pub(crate) fn is_name_taken(&self, worker: &LimitKey, family: &LimitKey) -> bool {
        self.existing(worker).is_some() && !self.may_be_worker_of(worker, family)
    }

    /// Returns `true` if a user has created the limit with this key, so that it cannot be a worker.
    pub(crate) fn is_user_limit(&self, key: &LimitKey) -> bool {
        self.existing(key)
            .is_some_and(|limit| !limit.is_worker_limit())
    }

    /// Returns the maximum number of active workers. A `Disabled` family limits nobody, so only the
    /// hard bound applies to it.
    pub(crate) fn workers_max(&self, family: &LimitKey) -> Option<usize> {
        let max = self.family(family)?.workers_max;
        let is_disabled = self.get(family)?.is_disabled();
        Some(if is_disabled { WORKERS_MAX } else { max })
    }

    /// Returns the limits whose keys are worker keys of `family`.
    pub(crate) fn workers<'a>(
        &'a self,
        family: &'a LimitKey,
    ) -> impl Iterator<Item = (&'a LimitKey, &'a Limit)> {
        self.by_key
            .range(family.worker_range())
            .filter(move |(key, _)| key.worker_in(family).is_some())
    }

    /// Recomputes what a limit and its workers inherit. Returns the limits for which that changed.
    pub(crate) fn update_inheritance(&mut self, key: &LimitKey) -> Vec<LimitKey> {
        let outdated: Vec<LimitKey> = self
            .workers(key)
            .map(|(worker, _)| worker)
            .chain([key])
            .filter(|key| !self.is_inheritance_current(key))
            .cloned()
            .collect();

        for key in &outdated {
            let inherited = self.inheritance(key).unwrap_or_default();
            if let Some(limit) = self.get_mut(key) {
                limit.inherited = inherited;
                limit.worker.forget_rejection();
            }
        }
        outdated
    }

    /// Returns `true` if a limit has what it inherits from the cached version of its family.
    pub(crate) fn is_inheritance_current(&self, key: &LimitKey) -> bool {
        let inherited = self.inheritance(key).unwrap_or_default();
        self.get(key)
            .is_none_or(|limit| limit.inherited == inherited)
    }

    fn inheritance(&self, key: &LimitKey) -> Option<Inherited> {
        let limit = self.get(key).filter(|limit| limit.is_worker_limit())?;
        let (parent, worker) = key.parent()?;
        Some(limit.inherit_from(self.get(&parent), &worker))
    }

    /// Returns the reason why a worker limit that a request needs does not exist.
    pub(crate) fn missing_worker_cause(
        &self,
        family: &LimitKey,
        worker: &Name,
        key: &LimitKey,
    ) -> Cause {
        let reserved = self
            .get(family)
            .and_then(|limit| Some(&limit.status()?.workers));
        let max = self.workers_max(family).unwrap_or(0);
        let full = reserved.is_some_and(|all| !all.contains(worker) && all.len() >= max)
            && !self.get(family).is_some_and(Limit::can_replace_workers);
        match self
            .get(key)
            .and_then(|limit| limit.update_rejection().cloned())
        {
            _ if full => Cause::TooManyWorkers(family.clone()),
            Some(message) => Cause::ChildRefused(key.clone(), message),
            None => Cause::ChildPending(key.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::LimitKind;

    #[test]
    fn namesake_search_is_bounded_by_namespace_count() {
        let key =
            |kind, namespace: &str, name: &str| LimitKey::new(kind, namespace.into(), name.into());
        let mut limits = Limits::default();
        for (namespace, name) in [
            ("a", "aaa"),
            ("a", "zzz"),
            ("a-b", "gpu"),
            ("ns", "gpu"),
            ("z", "gpu"),
        ] {
            limits.get_or_insert(&key(LimitKind::Limit, namespace, name));
        }
        limits.get_or_insert(&key(LimitKind::Lock, "b", "gpu"));
        let found = |kind, max_namespaces| {
            let missing = key(kind, "ns", "gpu");
            let found = limits.namesakes(&missing, max_namespaces);
            found.map(|it| it.namespace.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(found(LimitKind::Limit, 10), ["a-b", "z"]);
        assert_eq!(found(LimitKind::Limit, 2), ["a-b"]);
        assert_eq!(found(LimitKind::Lock, 10), ["b"]);
    }
}
