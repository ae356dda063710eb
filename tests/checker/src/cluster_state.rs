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
    pub(super) places: BTreeMap<ObjectRef, Place>,
    pub(super) pods: BTreeMap<String, Holder>,
    pub(super) claims: BTreeMap<String, Claimant>,
    /// When the latest write so far was made, in milliseconds since 1970.
    /// Later writes are not earlier than that. 0: no write had a time.
    pub(super) now: i64,
    /// uids of the pods and claims that are there.
    uids: BTreeMap<ObjectRef, String>,
    /// The number of limits, pods and claims that were created before this uid.
    born: BTreeMap<String, usize>,
    /// Nodes that are there and not declared to be off.
    nodes: BTreeSet<String>,
    /// Pods and claims of which nothing is proven.
    pub(super) excused: BTreeSet<String>,
    /// How far the server's clock is ahead of the times of the writes, in milliseconds.
    pub(super) clock_ahead_ms: i64,
    /// The last time at which a controller's estimate of the server's clock was too late.
    pub(super) clock_misread_at: Option<i64>,
    /// The revision up to which a controller's watch may have skipped or reordered writes.
    pub(super) watch_gap: i64,
    clocks_differ_percent: i64,
    blur_ms: i64,
}

/// One name of a limit or lock, with all objects that ever had it.
#[derive(Debug, Default)]
pub(super) struct Place {
    pub(super) current: Option<Arc<Limit>>,
    pub(super) incarnations: BTreeMap<String, Incarnation>,
    /// It was once a family with another label, or no family. Patches with grants from then may still arrive.
    pub(super) was_other_family: bool,
    /// uid of the incarnation before the present one.
    pub(super) former: Option<String>,
    /// Every (holder, token) that a status here ever named.
    issued: BTreeSet<(String, i64)>,
    pub(super) highest_token: i64,
    /// The highest `leaseDurationSeconds` of any version.
    pub(super) longest_lease_seconds: i64,
    /// Whether any version had no `leaseDurationSeconds`.
    pub(super) had_default_lease: bool,
    /// Holders whose end was proven, or who were released by an operator: their leases are gone for good.
    pub(super) settled: BTreeSet<String>,
}

/// One object that has, or had, this name.
#[derive(Debug)]
pub(super) struct Incarnation {
    /// Its last version.
    pub(super) last: Arc<Limit>,
    pub(super) deleted: bool,
    /// What each holder last had here.
    pub(super) held: BTreeMap<String, Held>,
    /// Holders that an operator ever released here.
    pub(super) released: BTreeSet<String>,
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

/// One pod, from its creation on.
#[derive(Debug)]
pub(super) struct Holder {
    pub(super) last: Arc<Pod>,
    pub(super) gone: bool,
    /// Strongest evidence of its end so far; evidence does not go away.
    pub(super) end: End,
    /// Its node was gone, or declared to be off, while the pod was bound to that node.
    pub(super) node_out: bool,
    /// When its gate was seen to be gone.
    pub(super) told_at: Option<i64>,
}

impl ClusterState {
    pub(super) fn new(assumptions: &Assumptions) -> Self {
        Self {
            clocks_differ_percent: assumptions.clocks_differ_percent(),
            blur_ms: assumptions.blur_ms(),
            ..Self::default()
        }
    }

    /// An empty world that remembers the tokens of this one, and proves nothing about its holders.
    pub(super) fn restored(self) -> Self {
        let places = self.places.into_iter().map(|(place, at)| {
            let tokens = Place {
                highest_token: at.highest_token,
                ..Place::default()
            };
            (place, tokens)
        });
        let known = self.pods.into_keys().chain(self.claims.into_keys());
        Self {
            places: places.collect(),
            excused: self.excused.into_iter().chain(known).collect(),
            now: self.now,
            clock_ahead_ms: self.clock_ahead_ms,
            clock_misread_at: self.clock_misread_at,
            clocks_differ_percent: self.clocks_differ_percent,
            blur_ms: self.blur_ms,
            ..Self::default()
        }
    }

    /// The most milliseconds that can have passed since this time. Times may be known only to the second.
    pub(super) fn passed_ms(&self, since: i64) -> i64 {
        self.longest_ms(since, self.now)
    }

    /// The most milliseconds that can lie between two times.
    pub(super) fn longest_ms(&self, from: i64, to: i64) -> i64 {
        to.saturating_sub(from).saturating_add(self.blur_ms)
    }

    /// How much time passes at least by the server's clock, while a controller's clock counts `time`.
    pub(super) fn at_least(&self, time: i64) -> i64 {
        time.saturating_mul(100_i64.saturating_sub(self.clocks_differ_percent)) / 100
    }

    /// How much time a controller's clock counts at most, while `time` passes by the server's clock.
    pub(super) fn shown_at_most(&self, time: i128) -> i128 {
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

    /// Takes the next version. Returns what it changed.
    pub(super) fn take(&mut self, version: &Version) -> Change {
        let place = version.object_ref();
        let write = Write::read(&place, version.object.as_deref());
        self.write(place, write, version.written_ms)
    }

    /// Takes the next write, made at this time, if that is known. Returns what it changed.
    pub(super) fn write(&mut self, place: ObjectRef, write: Write, at_ms: Option<i64>) -> Change {
        self.now = self.now.max(at_ms.unwrap_or(0));
        match write {
            Write::Limit(limit) => Change::Limit(self.take_limit(place, limit)),
            Write::Pod(pod) => Change::Pod(self.take_pod(place, pod)),
            Write::Claim(claim) => Change::Claim(self.take_claim(place, claim)),
            Write::Node(works) => {
                self.take_node(place.name, works);
                Change::Node
            }
        }
    }

    /// The limit that is at this place now.
    pub(super) fn limit(&self, place: &ObjectRef) -> Option<&Arc<Limit>> {
        self.places.get(place)?.current.as_ref()
    }

    /// The last version of the object that was at this place before the present one.
    pub(super) fn former(&self, place: &ObjectRef) -> Option<&Arc<Limit>> {
        let at = self.places.get(place)?;
        Some(&at.incarnations.get(at.former.as_ref()?)?.last)
    }

    /// The object with this uid at this place, even if it was deleted.
    pub(super) fn incarnation(&self, place: &ObjectRef, uid: &str) -> Option<&Incarnation> {
        self.places.get(place)?.incarnations.get(uid)
    }

    /// Whether a pod or claim was there before this limit was created.
    pub(super) fn is_older(&self, uid: &str, limit: &Limit) -> bool {
        self.born.get(uid) < self.born.get(&limit.uid)
    }

    /// Returns `true` if this UID belongs to an existing whole Job.
    pub(super) fn is_job(&self, uid: &str) -> bool {
        let mut uids = self.uids.iter();
        uids.any(|(place, it)| place.kind == Kind::Job && it == uid)
    }

    fn note_birth(&mut self, uid: &str) {
        let before = self.born.len();
        self.born.entry(uid.to_owned()).or_insert(before);
    }

    /// The pod or claim with this uid.
    pub(super) fn candidate(&self, uid: &str) -> Option<Candidate<'_>> {
        let pod = self.pods.get(uid).map(Candidate::Pod);
        pod.or_else(|| self.claims.get(uid).map(Candidate::Claim))
    }

    /// All pods and claims there ever were.
    pub(super) fn candidates(&self) -> impl Iterator<Item = (&String, Candidate<'_>)> {
        let pods = self
            .pods
            .iter()
            .map(|(uid, pod)| (uid, Candidate::Pod(pod)));
        let claims = self.claims.iter();
        pods.chain(claims.map(|(uid, claim)| (uid, Candidate::Claim(claim))))
    }

    fn take_limit(&mut self, place: ObjectRef, limit: Option<Limit>) -> LimitChange {
        let new = limit.map(Arc::new);
        if let Some(limit) = &new {
            self.note_birth(&limit.uid);
        }
        let fresh = new
            .as_ref()
            .map_or_else(Vec::new, |limit| self.fresh_entries(&place, limit));
        let old = self.places.get_mut(&place).and_then(|at| at.current.take());
        let gone_for_good = match (&old, &new) {
            (Some(old), Some(new)) => self.gone_for_good(&place, old, new),
            _ => Vec::new(),
        };
        let at = self.places.entry(place.clone()).or_default();
        let highest_before = at.highest_token;
        at.settled.extend(gone_for_good);
        match (&old, &new) {
            (Some(old), None) => at.bury(old),
            (Some(old), Some(new)) => at.was_other_family |= old.family_label != new.family_label,
            _ => {}
        }
        if let Some(limit) = &new {
            at.note(limit);
        }
        at.current.clone_from(&new);
        LimitChange {
            place,
            old,
            new,
            fresh,
            highest_before,
        }
    }

    /// The entries that carry a token for the first time. A recount gives a running holder the token of its record, or 0
    /// if it has no record; such tokens are not new.
    fn fresh_entries(&self, place: &ObjectRef, limit: &Limit) -> Vec<Entry> {
        let issued = self.places.get(place).map(|it| &it.issued);
        let is_fresh = |entry: &&Entry| {
            let seen = issued.is_some_and(|it| it.contains(&(entry.uid.clone(), entry.token)));
            let holder = self.candidate(&entry.uid);
            let runs = holder.is_none_or(Candidate::is_told);
            let untold = runs && entry.token == 0;
            let recorded = holder
                .and_then(|holder| holder.record()?.lease_on(place))
                .is_some_and(|lease| lease.token == entry.token);
            !(seen || recorded || untold || self.excused.contains(&entry.uid))
        };
        limit.status.entries().filter(is_fresh).cloned().collect()
    }

    fn take_pod(&mut self, place: ObjectRef, pod: Option<Pod>) -> HolderChange<Pod> {
        let new = pod.map(Arc::new);
        let uid = self.uid_at(&place, new.as_ref().map(|pod| &pod.uid));
        let old = self.pods.get(&uid).filter(|pod| !pod.gone);
        let old = old.map(|pod| Arc::clone(&pod.last));
        if let Some(pod) = new.as_ref().or(old.as_ref()) {
            let holder = self.pods.entry(uid.clone()).or_insert_with(|| Holder {
                last: Arc::clone(pod),
                gone: false,
                end: End::Live,
                node_out: false,
                told_at: None,
            });
            holder.last = Arc::clone(pod);
            holder.gone = new.is_none();
            if !pod.gated {
                holder.told_at.get_or_insert(self.now);
            }
            holder.end = holder.end.max(End::classify(pod, holder.gone));
            holder.node_out |= pod
                .node
                .as_ref()
                .is_some_and(|node| !self.nodes.contains(node));
        }
        HolderChange {
            place,
            uid,
            old,
            new,
        }
    }

    fn take_claim(&mut self, place: ObjectRef, claim: Option<Claim>) -> HolderChange<Claim> {
        let new = claim.map(Arc::new);
        let uid = self.uid_at(&place, new.as_ref().map(|claim| &claim.uid));
        let old = self.claims.get(&uid).filter(|claim| !claim.gone);
        let old = old.map(|claim| Arc::clone(&claim.last));
        let now = self.now;
        if let Some(claim) = new.as_ref().or(old.as_ref()) {
            let fresh = || Claimant::new(claim, now);
            let claimant = self.claims.entry(uid.clone());
            claimant
                .or_insert_with(fresh)
                .take(claim, new.is_none(), now);
        }
        HolderChange {
            place,
            uid,
            old,
            new,
        }
    }

    /// The uid of the pod or claim with this name. If it was just deleted, the uid that it had.
    fn uid_at(&mut self, place: &ObjectRef, new: Option<&String>) -> String {
        match new {
            Some(uid) => {
                self.note_birth(uid);
                self.uids.insert(place.clone(), uid.clone());
                uid.clone()
            }
            None => self.uids.remove(place).unwrap_or_default(),
        }
    }

    /// Holders whose entries this write removed for good.
    fn gone_for_good(&self, place: &ObjectRef, old: &Limit, new: &Limit) -> Vec<String> {
        let released = self.incarnation(place, &new.uid).map(|it| &it.released);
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

    fn take_node(&mut self, name: String, works: bool) {
        if works {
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

impl Place {
    fn bury(&mut self, deleted: &Limit) {
        self.former = Some(deleted.uid.clone());
        if let Some(incarnation) = self.incarnations.get_mut(&deleted.uid) {
            incarnation.deleted = true;
        }
    }

    /// Remembers what a version says.
    fn note(&mut self, limit: &Arc<Limit>) {
        let incarnation = self
            .incarnations
            .entry(limit.uid.clone())
            .or_insert_with(|| Incarnation {
                last: Arc::clone(limit),
                deleted: false,
                held: BTreeMap::new(),
                released: BTreeSet::new(),
            });
        self.had_default_lease |= limit.lease_seconds.is_none();
        let lease = limit.lease_seconds.unwrap_or(0);
        self.longest_lease_seconds = self.longest_lease_seconds.max(lease);
        incarnation.last = Arc::clone(limit);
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
