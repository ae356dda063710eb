//! The state of the model, and how actions and time change it.

use std::collections::{BTreeMap, BTreeSet};

use crate::action::{Action, Disruption};
use crate::bucket::Bucket;
use crate::holder::{Clock, Count, Holder};
use crate::manifests::{Limit, Manifests, parent};
use crate::request::{Key, Kind, Request};

/// The longest time from the end of a hold until its slots are free, in seconds: 15 s and the lock
/// delay (client-reference.md), or the first 30 s after a failover.
const HOLD_RELEASE_SECONDS: u64 = 40;

/// What the manual says about a cluster, given everything that its users have done.
#[derive(Default)]
pub struct Model {
    pub(crate) clock: Clock,
    pub(crate) manifests: Manifests,
    pub(crate) waiting: BTreeMap<String, Request>,
    pub(crate) holders: BTreeMap<String, Holder>,
    pub(crate) buckets: BTreeMap<Key, Bucket>,
    /// The workers for which `maxWorkers` has permitted a limit.
    pub(crate) admitted: BTreeSet<Key>,
    /// The latest usage report of each limit.
    pub(crate) reports: BTreeMap<Key, u64>,
    pub(crate) disruption: Option<Disruption>,
    /// The pods that were released before they started. If one does start, it must be counted.
    pub(crate) released_while_gated: BTreeSet<String>,
    /// When an edit last added `decay` to a manifest, in seconds.
    decay_added_at: BTreeMap<Key, u64>,
}

impl Model {
    /// Applies an action.
    pub fn apply(&mut self, action: &Action) {
        self.clock.round_start = self.clock.now;
        match action {
            Action::Create(key, spec) => {
                self.delete_object(key);
                self.manifests.apply(key, spec);
            }
            Action::Edit(key, spec) => {
                let previous = self.manifests.spec(key);
                if previous.is_none_or(|it| it["decay"].is_null()) && !spec["decay"].is_null() {
                    self.decay_added_at.insert(key.clone(), self.clock.now);
                }
                self.manifests.apply(key, spec);
                self.doubt_releases(key);
            }
            Action::Delete(key) => self.delete(key),
            Action::ScaleWorker(key, slots) => self.manifests.scale(key, *slots),
            Action::Release(key, name) => self.release(key, name),
            Action::Report(key, Some(slots)) => {
                self.reports.insert(key.clone(), *slots);
            }
            Action::Report(key, None) => {
                self.reports.remove(key);
            }
            Action::Disrupt(disruption) => self.disruption = Some(disruption.clone()),
            Action::Recover(_) => self.disruption = None,
            Action::Relabel(name, labels) => {
                if let Some(holder) = self.holders.get_mut(name) {
                    holder.request.labels.clone_from(labels);
                }
            }
            Action::Submit(request) => {
                self.waiting.insert(request.name.clone(), request.clone());
            }
            Action::Finish(name) => self.finish(name),
            // "Sluice reverts an edit" (workers.md), and readiness is observed.
            Action::EditWorker(..) | Action::MarkReady(_) => {}
        }
        self.advance(0);
        self.admit_workers();
    }

    /// Advances the clock.
    pub fn advance(&mut self, seconds: u64) {
        self.clock.now += seconds;
        for (key, bucket) in &mut self.buckets {
            bucket.refill(self.manifests.limit(key), seconds);
        }

        let mut ended = Vec::new();
        for (name, holder) in &mut self.holders {
            holder.recount(&self.manifests, self.clock);
            if let Kind::Hold { until } = holder.request.kind
                && until + HOLD_RELEASE_SECONDS <= self.clock.now
            {
                ended.push(name.clone());
            }
        }
        for name in ended {
            self.finish(&name);
        }
    }

    fn delete(&mut self, key: &str) {
        let counted = self.holders.values().flat_map(|it| it.counts.keys());
        let known = counted.chain(&self.admitted).chain(self.buckets.keys());
        let is_owned = |it: &&Key| parent(it) == Some(key) && self.manifests.spec(it).is_none();
        let workers: BTreeSet<Key> = known.filter(is_owned).cloned().collect();

        for worker in workers {
            self.delete_object(&worker);
            self.admitted.remove(&worker);
        }
        self.delete_object(key);
    }

    /// Forgets everything that is stored in one object.
    fn delete_object(&mut self, key: &str) {
        self.manifests.delete(key);
        self.buckets.remove(key);
        self.reports.remove(key);
        for holder in self.holders.values_mut() {
            holder.counts.remove(key);
            holder.released.remove(key);
            holder.possibly_released.remove(key);
        }
    }

    /// Records that an edit of a family may let its workers be deleted, and their releases with them.
    fn doubt_releases(&mut self, family: &str) {
        let is_worker =
            |key: &Key| parent(key) == Some(family) && self.manifests.spec(key).is_none();
        for holder in self.holders.values_mut() {
            let workers = holder.released.extract_if(.., is_worker);
            holder.possibly_released.extend(workers);
        }
    }

    fn release(&mut self, key: &str, name: &str) {
        let Some(holder) = self.holders.get_mut(name) else {
            self.released_while_gated.insert(name.to_owned());
            return;
        };
        holder.released.insert(key.to_owned());
        if let Some(count) = holder.counts.remove(key) {
            self.start_refill(key, &count);
        }
    }

    fn finish(&mut self, name: &str) {
        // On a real control plane, the request may start just before it is deleted.
        if self.undecided().any(|undecided| undecided == name) {
            for demand in self.manifests.resolve(&self.waiting[name]).demands {
                let count = Count {
                    slots: demand.slots,
                    ..Count::default()
                };
                self.start_refill(&demand.key, &count);
            }
        }
        self.waiting.remove(name);

        let counts = self.holders.remove(name).map(|holder| holder.counts);
        for (key, count) in counts.unwrap_or_default() {
            self.start_refill(&key, &count);
        }
    }

    /// "Held slots start to refill after they are released" (api.md).
    fn start_refill(&mut self, key: &str, count: &Count) {
        let limit = self.manifests.limit(key);
        // A former worker retains the spec that it had, which may have a `decay`.
        if limit.is_none() || limit.and_then(Limit::refill_rate).is_some() {
            // A holder that moves and terminates in one round may never be counted in its new limit.
            let is_counted = count.is_required && count.since < self.clock.now;
            let is_certain = is_counted && !self.is_decay_new(key);
            let bucket = self.buckets.entry(key.to_owned()).or_default();
            bucket.consume(count.slots, is_certain);
        }
    }

    /// "A slot that is released while you add `decay` may be free immediately" (rate-limits.md).
    fn is_decay_new(&self, key: &str) -> bool {
        let manifest = match parent(key) {
            Some(family) if self.is_worker_of(key, family) => family,
            _ => key,
        };
        self.decay_added_at.get(manifest) == Some(&self.clock.now)
    }
}
