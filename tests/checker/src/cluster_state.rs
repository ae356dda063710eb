//! The cluster state at one revision of a history, plus the earlier state that the rules need.
//!
//! Applies versions in order and returns the change each one made.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::assumptions::Assumptions;
use super::candidate::{Candidate, Claimant};
use super::change::{Change, HolderChange, LimitChange};
use super::claim::Claim;
use super::evidence::End;
use super::limit::Limit;
use super::pod::Pod;
use super::request::Entry;
use super::version::{Kind, ObjectRef, Version};
use super::write::Write;

/// All objects that exist or existed.
#[derive(Debug, Default)]
pub(super) struct ClusterState {
    pub(super) limits: BTreeMap<ObjectRef, LimitHistory>,
    pub(super) pods: BTreeMap<String, Holder>,
    pub(super) claims: BTreeMap<String, Claimant>,
    /// Time of the latest write, in milliseconds since 1970. Later writes are never earlier. 0 if no write had a timestamp.
    pub(super) now: i64,
    /// UIDs of the existing pods and claims.
    uids: BTreeMap<ObjectRef, String>,
    /// For each UID, the number of limits, pods and claims created before it.
    creation_order: BTreeMap<String, usize>,
    /// Nodes that exist and are not marked out of service.
    nodes: BTreeSet<String>,
    /// Pods and claims that are exempt from all checks.
    pub(super) exempt_holders: BTreeSet<String>,
    /// How far the server's clock is ahead of the times of the writes, in milliseconds.
    pub(super) clock_ahead_ms: i64,
    /// The last time at which a controller overestimated the server's clock.
    pub(super) clock_misread_at: Option<i64>,
    /// The revision up to which a controller's watch may have skipped or reordered writes.
    pub(super) watch_gap: i64,
    clocks_differ_percent: i64,
    uncertainty_ms: i64,
}

/// All incarnations of the limit or lock with one name.
#[derive(Debug, Default)]
pub(super) struct LimitHistory {
    pub(super) current: Option<Arc<Limit>>,
    pub(super) incarnations: BTreeMap<String, Incarnation>,
    /// Whether it once had a different family label, or was not a family. Grant patches from that time may still arrive.
    pub(super) was_other_family: bool,
    /// UIDs of the deleted incarnations, oldest first, starting with the last one that had finished its recount.
    predecessors: Vec<String>,
    /// Every (holder, token) pair that appeared in any of its statuses.
    issued: BTreeSet<(String, i64)>,
    pub(super) highest_token: i64,
    /// The highest `leaseDurationSeconds` of any version.
    pub(super) longest_lease_seconds: i64,
    /// Whether any version had no `leaseDurationSeconds`.
    pub(super) had_default_lease: bool,
    /// Holders whose leases were removed permanently, because their termination was proven or an operator released them.
    pub(super) settled: BTreeSet<String>,
}

/// One object that has, or had, this name.
#[derive(Debug)]
pub(super) struct Incarnation {
    /// Its last version.
    pub(super) last: Arc<Limit>,
    pub(super) deleted: bool,
    /// The last entry of each holder.
    pub(super) held: BTreeMap<String, Held>,
    /// Holders that an operator ever released here.
    pub(super) released: BTreeSet<String>,
    /// The shortest startup timeout of any version. A release is retried even if the timeout is raised.
    pub(super) shortest_startup_seconds: Option<i64>,
}

/// The entry that a holder has, or had.
#[derive(Clone, Debug)]
pub(super) struct Held {
    pub(super) entry: Entry,
    /// The largest capacity of the limit while the holder had this entry.
    pub(super) capacity: i64,
    /// The highest `lingerSeconds` that the entry had.
    pub(super) longest_linger_seconds: Option<i64>,
}

/// The tracked state of one pod since its creation.
#[derive(Debug)]
pub(super) struct Holder {
    pub(super) last: Arc<Pod>,
    pub(super) gone: bool,
    /// The strongest evidence of termination so far. It never weakens.
    pub(super) end: End,
    /// Whether its node was deleted or marked out of service while the pod was bound to it.
    pub(super) node_out: bool,
    /// When its gate was first observed to be removed.
    pub(super) granted_at: Option<i64>,
    /// Whether any version without our gate was Ready.
    pub(super) was_ready: bool,
    /// Its first deletion, if it had a node by then.
    pub(super) deletion: Option<Deletion>,
}

/// The first deletion of a pod. A later one does not shorten the time that its kubelet waits.
#[derive(Debug)]
pub(super) struct Deletion {
    pub(super) at: i64,
    pub(super) grace_seconds: i64,
    /// The leaders that the statuses named at the time. One that still leads later has observed it.
    pub(super) leaders: BTreeSet<String>,
    /// The UIDs of the limits that recorded a `lingerSeconds` while the pod still existed.
    pub(super) recorded_by: BTreeSet<String>,
}

impl ClusterState {
    pub(super) fn new(assumptions: &Assumptions) -> Self {
        Self {
            clocks_differ_percent: assumptions.clocks_differ_percent(),
            uncertainty_ms: assumptions.uncertainty_ms(),
            ..Self::default()
        }
    }

    /// Returns an empty state that retains the highest tokens and exempts all known holders.
    pub(super) fn restored(self) -> Self {
        let limits = self.limits.into_iter().map(|(object_ref, at)| {
            let tokens = LimitHistory {
                highest_token: at.highest_token,
                ..LimitHistory::default()
            };
            (object_ref, tokens)
        });
        let known = self.pods.into_keys().chain(self.claims.into_keys());
        Self {
            limits: limits.collect(),
            exempt_holders: self.exempt_holders.into_iter().chain(known).collect(),
            now: self.now,
            clock_ahead_ms: self.clock_ahead_ms,
            clock_misread_at: self.clock_misread_at,
            clocks_differ_percent: self.clocks_differ_percent,
            uncertainty_ms: self.uncertainty_ms,
            ..Self::default()
        }
    }

    /// Returns an upper bound on the milliseconds elapsed since `since`. Timestamps may have only second precision.
    pub(super) fn passed_ms(&self, since: i64) -> i64 {
        self.longest_ms(since, self.now)
    }

    /// Returns an upper bound on the milliseconds between two timestamps.
    pub(super) fn longest_ms(&self, from: i64, to: i64) -> i64 {
        to.saturating_sub(from).saturating_add(self.uncertainty_ms)
    }

    /// Returns the minimum server time that elapses while a controller's clock advances by `time`.
    pub(super) fn at_least(&self, time: i64) -> i64 {
        time.saturating_mul(100_i64.saturating_sub(self.clocks_differ_percent)) / 100
    }

    /// Returns the maximum that a controller's clock advances while `time` elapses on the server.
    pub(super) fn at_most(&self, time: i128) -> i128 {
        time.saturating_mul(i128::from(self.clocks_differ_percent).saturating_add(100)) / 100
    }

    /// Returns the earliest time at which a controller may treat `until` as past, or `None` if the
    /// claim is not a hold. That is any time if a controller misread the server's clock since the
    /// last renewal.
    pub(super) fn hold_end(&self, claimant: &Claimant) -> Option<i64> {
        let until = claimant.last.until_ms?.saturating_sub(self.clock_ahead_ms);
        let is_misread = self.clock_misread_at >= Some(claimant.renewed_at);
        Some(if is_misread { 0 } else { until })
    }

    /// Applies the next version and returns the change.
    pub(super) fn apply(&mut self, version: &Version) -> Change {
        let object_ref = version.object_ref();
        let write = Write::read(&object_ref, version.object.as_deref());
        self.write(object_ref, write, version.written_ms)
    }

    /// Applies the next write, made at `at_ms` if known, and returns the change.
    pub(super) fn write(
        &mut self,
        object_ref: ObjectRef,
        write: Write,
        at_ms: Option<i64>,
    ) -> Change {
        self.now = self.now.max(at_ms.unwrap_or(0));
        match write {
            Write::Limit(limit) => Change::Limit(self.apply_limit(object_ref, limit)),
            Write::Pod(pod) => Change::Pod(self.apply_pod(object_ref, pod)),
            Write::Claim(claim) => Change::Claim(self.apply_claim(object_ref, claim)),
            Write::Node(is_in_service) => {
                self.apply_node(object_ref.name, is_in_service);
                Change::Node
            }
        }
    }

    /// Returns the current version of a limit.
    pub(super) fn limit(&self, object_ref: &ObjectRef) -> Option<&Arc<Limit>> {
        self.limits.get(object_ref)?.current.as_ref()
    }

    /// Returns the last version of a limit's previous incarnation.
    pub(super) fn previous(&self, object_ref: &ObjectRef) -> Option<&Arc<Limit>> {
        let at = self.limits.get(object_ref)?;
        Some(&at.incarnations.get(at.predecessors.last()?)?.last)
    }

    /// Returns the last versions of the deleted incarnations whose grants can arrive until the next recount finishes.
    pub(super) fn predecessors(&self, object_ref: &ObjectRef) -> Vec<&Arc<Limit>> {
        let Some(history) = self.limits.get(object_ref) else {
            return Vec::new();
        };
        let last_version = |uid| Some(&history.incarnations.get(uid)?.last);
        let uids = history.predecessors.iter();
        uids.filter_map(last_version).collect()
    }

    /// Returns the incarnation with this UID, even if it was deleted.
    pub(super) fn incarnation(&self, object_ref: &ObjectRef, uid: &str) -> Option<&Incarnation> {
        self.limits.get(object_ref)?.incarnations.get(uid)
    }

    /// Returns `true` if the pod or claim was created before this limit.
    pub(super) fn is_older(&self, uid: &str, limit: &Limit) -> bool {
        self.creation_order.get(uid) < self.creation_order.get(&limit.uid)
    }

    /// Returns `true` if this UID belongs to an existing whole Job.
    pub(super) fn is_job(&self, uid: &str) -> bool {
        let mut uids = self.uids.iter();
        uids.any(|(object_ref, it)| object_ref.kind == Kind::Job && it == uid)
    }

    fn record_creation(&mut self, uid: &str) {
        let before = self.creation_order.len();
        self.creation_order.entry(uid.to_owned()).or_insert(before);
    }

    /// The pod or claim with this UID.
    pub(super) fn candidate(&self, uid: &str) -> Option<Candidate<'_>> {
        let pod = self.pods.get(uid).map(Candidate::Pod);
        pod.or_else(|| self.claims.get(uid).map(Candidate::Claim))
    }

    /// Returns all pods and claims, including deleted ones.
    pub(super) fn candidates(&self) -> impl Iterator<Item = (&String, Candidate<'_>)> {
        let pods = self
            .pods
            .iter()
            .map(|(uid, pod)| (uid, Candidate::Pod(pod)));
        let claims = self.claims.iter();
        pods.chain(claims.map(|(uid, claim)| (uid, Candidate::Claim(claim))))
    }

    fn record_grace_periods(&mut self, limit: &Limit) {
        let entries = limit.status.entries();
        for entry in entries.filter(|it| it.linger_seconds > Some(0)) {
            let holder = self.pods.get_mut(&entry.uid).filter(|it| !it.gone);
            if let Some(deletion) = holder.and_then(|it| it.deletion.as_mut()) {
                deletion.recorded_by.insert(limit.uid.clone());
            }
        }
    }

    fn apply_limit(&mut self, object_ref: ObjectRef, limit: Option<Limit>) -> LimitChange {
        let new = limit.map(Arc::new);
        if let Some(limit) = &new {
            self.record_creation(&limit.uid);
            self.record_grace_periods(limit);
        }

        let fresh = new
            .as_ref()
            .map_or_else(Vec::new, |limit| self.fresh_entries(&object_ref, limit));
        let old = self
            .limits
            .get_mut(&object_ref)
            .and_then(|at| at.current.take());
        let permanently_removed = match (&old, &new) {
            (Some(old), Some(new)) => self.permanently_removed(&object_ref, old, new),
            _ => Vec::new(),
        };
        let at = self.limits.entry(object_ref.clone()).or_default();
        let highest_before = at.highest_token;
        at.settled.extend(permanently_removed);

        match (&old, &new) {
            (Some(old), None) => at.mark_deleted(old),
            (Some(old), Some(new)) => at.was_other_family |= old.family_label != new.family_label,
            _ => {}
        }

        if let Some(limit) = &new {
            at.record_version(limit);
        }
        at.current.clone_from(&new);
        LimitChange {
            object_ref,
            old,
            new,
            fresh,
            highest_before,
        }
    }

    /// The entries that carry a token for the first time. A recount gives a running holder the token of its record, or 0
    /// if it has no record; such tokens are not new.
    fn fresh_entries(&self, object_ref: &ObjectRef, limit: &Limit) -> Vec<Entry> {
        let issued = self.limits.get(object_ref).map(|it| &it.issued);
        let is_fresh = |entry: &&Entry| {
            let seen = issued.is_some_and(|it| it.contains(&(entry.uid.clone(), entry.token)));
            let holder = self.candidate(&entry.uid);
            let runs = holder.is_none_or(Candidate::is_granted);
            let has_no_token = runs && entry.token == 0;
            let recorded = holder
                .and_then(|holder| holder.record()?.lease_on(object_ref))
                .is_some_and(|lease| lease.token == entry.token);
            !(seen || recorded || has_no_token || self.exempt_holders.contains(&entry.uid))
        };
        limit.status.entries().filter(is_fresh).cloned().collect()
    }

    fn apply_pod(&mut self, object_ref: ObjectRef, pod: Option<Pod>) -> HolderChange<Pod> {
        let new = pod.map(Arc::new);
        let uid = self.uid_at(&object_ref, new.as_ref().map(|pod| &pod.uid));
        let old = self.pods.get(&uid).filter(|pod| !pod.gone);
        let old = old.map(|pod| Arc::clone(&pod.last));
        if let Some(pod) = new.as_ref().or(old.as_ref()) {
            let holder = self.pods.entry(uid.clone()).or_insert_with(|| Holder {
                last: Arc::clone(pod),
                gone: false,
                end: End::Live,
                node_out: false,
                granted_at: None,
                was_ready: false,
                deletion: None,
            });
            holder.last = Arc::clone(pod);
            holder.gone = new.is_none();
            if !pod.gated {
                holder.granted_at.get_or_insert(self.now);
                holder.was_ready |= pod.ready;
            }
            if pod.deleting && pod.node.is_some() {
                holder.deletion.get_or_insert_with(|| Deletion {
                    at: self.now,
                    grace_seconds: pod.grace_seconds,
                    leaders: self
                        .limits
                        .values()
                        .filter_map(|it| it.current.as_ref()?.status.leader.clone())
                        .collect(),
                    recorded_by: BTreeSet::new(),
                });
            }
            holder.end = holder.end.max(End::classify(pod, holder.gone));
            holder.node_out |= pod
                .node
                .as_ref()
                .is_some_and(|node| !self.nodes.contains(node));
        }

        HolderChange {
            object_ref,
            uid,
            old,
            new,
        }
    }

    fn apply_claim(&mut self, object_ref: ObjectRef, claim: Option<Claim>) -> HolderChange<Claim> {
        let new = claim.map(Arc::new);
        let uid = self.uid_at(&object_ref, new.as_ref().map(|claim| &claim.uid));
        let old = self.claims.get(&uid).filter(|claim| !claim.gone);
        let old = old.map(|claim| Arc::clone(&claim.last));
        let now = self.now;
        if let Some(claim) = new.as_ref().or(old.as_ref()) {
            let fresh = || Claimant::new(claim, now);
            let claimant = self.claims.entry(uid.clone());
            claimant
                .or_insert_with(fresh)
                .apply(claim, new.is_none(), now);
        }

        HolderChange {
            object_ref,
            uid,
            old,
            new,
        }
    }

    /// Returns the UID of the pod or claim with this name, including one that was just deleted.
    fn uid_at(&mut self, object_ref: &ObjectRef, new: Option<&String>) -> String {
        match new {
            Some(uid) => {
                self.record_creation(uid);
                self.uids.insert(object_ref.clone(), uid.clone());
                uid.clone()
            }
            None => self.uids.remove(object_ref).unwrap_or_default(),
        }
    }

    /// Returns the holders whose entries this write removed permanently.
    fn permanently_removed(&self, object_ref: &ObjectRef, old: &Limit, new: &Limit) -> Vec<String> {
        let released = self
            .incarnation(object_ref, &new.uid)
            .map(|it| &it.released);
        let is_over = |uid: &String| {
            let ended = self.candidate(uid).is_none_or(|it| it.is_over(new));
            let freed = new.released.contains(uid) || released.is_some_and(|it| it.contains(uid));
            ended || freed
        };
        let left = old.status.entries().map(|entry| &entry.uid);
        left.filter(|uid| new.status.entry(uid).is_none() && is_over(uid))
            .cloned()
            .collect()
    }

    fn apply_node(&mut self, name: String, is_in_service: bool) {
        if is_in_service {
            self.nodes.insert(name);
            return;
        }
        self.nodes.remove(&name);
        let bound = |holder: &&mut Holder| holder.last.node.as_ref() == Some(&name);
        for holder in self.pods.values_mut().filter(bound) {
            holder.node_out = true;
        }
    }
}

impl LimitHistory {
    fn mark_deleted(&mut self, deleted: &Limit) {
        if deleted.status.fenced {
            self.predecessors.clear();
        }
        self.predecessors.push(deleted.uid.clone());
        if let Some(incarnation) = self.incarnations.get_mut(&deleted.uid) {
            incarnation.deleted = true;
        }
    }

    /// Records a new version.
    fn record_version(&mut self, limit: &Arc<Limit>) {
        let incarnation = self
            .incarnations
            .entry(limit.uid.clone())
            .or_insert_with(|| Incarnation {
                last: Arc::clone(limit),
                deleted: false,
                held: BTreeMap::new(),
                released: BTreeSet::new(),
                shortest_startup_seconds: None,
            });
        self.had_default_lease |= limit.lease_seconds.is_none();

        let lease = limit.lease_seconds.unwrap_or(0);
        self.longest_lease_seconds = self.longest_lease_seconds.max(lease);
        incarnation.last = Arc::clone(limit);
        let timeouts = [incarnation.shortest_startup_seconds, limit.startup_seconds];
        incarnation.shortest_startup_seconds = timeouts.into_iter().flatten().min();
        incarnation.released.extend(limit.released.iter().cloned());
        for entry in limit.status.entries() {
            let held = incarnation
                .held
                .entry(entry.uid.clone())
                .or_insert_with(|| Held {
                    entry: entry.clone(),
                    capacity: limit.slots,
                    longest_linger_seconds: None,
                });
            if held.entry.token != entry.token {
                held.capacity = limit.slots;
                held.longest_linger_seconds = None;
            }
            held.longest_linger_seconds = held.longest_linger_seconds.max(entry.linger_seconds);
            held.entry = entry.clone();
            held.capacity = held.capacity.max(limit.slots);
            self.issued.insert((entry.uid.clone(), entry.token));
            self.highest_token = self.highest_token.max(entry.token);
            self.settled.remove(&entry.uid);
        }
    }
}
