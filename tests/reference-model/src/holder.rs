//! Where a running holder counts.
//!
//! "A holder counts where it was granted. If you add or remove `perWorker`, or change `podLabel`, it
//! also counts in the limit that would serve it now" (workers.md).

use std::collections::{BTreeMap, BTreeSet};

use crate::manifests::{Demand, Limit, Manifests, serves};
use crate::request::{Key, Kind, Request};

/// How long a controller may take to act on a timeout, in seconds.
const REACTION_SECONDS: u64 = 6;

/// A request that has started.
pub(crate) struct Holder {
    pub(crate) request: Request,
    /// The slots that it holds, as the manifests provided them at its start.
    pub(crate) granted: Vec<Demand>,
    /// The slot names that it received from each limit.
    names: BTreeMap<Key, Vec<String>>,
    started_at: u64,
    pub(crate) is_ready: bool,
    /// The limits that must or may count it. No other limit may.
    pub(crate) counts: BTreeMap<Key, Count>,
    /// The limits from which an administrator has released it.
    pub(crate) released: BTreeSet<Key>,
    /// Workers whose record of such a release may have been deleted with their idle limit.
    pub(crate) possibly_released: BTreeSet<Key>,
}

/// A holder's usage of one limit.
#[derive(Clone, Default)]
pub(crate) struct Count {
    pub(crate) slots: u64,
    pub(crate) names: Vec<String>,
    /// Whether the limit must count the holder. Otherwise, the manual permits both.
    pub(crate) is_required: bool,
    /// Since when it is required, in seconds.
    pub(crate) since: u64,
}

/// The current time and the time of the last change or failover, in seconds.
#[derive(Clone, Copy, Default)]
pub(crate) struct Clock {
    pub(crate) now: u64,
    pub(crate) round_start: u64,
}

impl Holder {
    pub(crate) fn new(
        request: Request,
        granted: Vec<Demand>,
        names: BTreeMap<Key, Vec<String>>,
        now: u64,
    ) -> Self {
        let mut holder = Self {
            request,
            granted,
            names,
            started_at: now,
            is_ready: false,
            counts: BTreeMap::new(),
            released: BTreeSet::new(),
            possibly_released: BTreeSet::new(),
        };
        for demand in &holder.granted {
            let count = Count {
                slots: demand.slots,
                names: Vec::new(),
                is_required: true,
                since: now,
            };
            holder.counts.insert(demand.key.clone(), count);
        }
        holder
    }

    /// Updates [`counts`](Self::counts) after a change, or after time has passed.
    pub(crate) fn recount(&mut self, manifests: &Manifests, clock: Clock) {
        let before = self.counts.clone();
        // A limit that no longer serves the holder may count it until it terminates.
        for count in self.counts.values_mut() {
            count.is_required = false;
        }

        for (key, mut count) in self.usage(manifests) {
            let Some(limit) = manifests.limit(&key) else {
                continue;
            };
            let previous = before.get(&key);
            if self.released.contains(&key) || previous.is_none() && !self.is_adopted_by(limit) {
                continue;
            }

            let required = previous.filter(|previous| previous.is_required);
            let unchanged = required.filter(|previous| previous.slots == count.slots);
            count.since = unchanged.map_or(clock.now, |previous| previous.since);
            count.is_required = (required.is_some() || self.is_adopted_by(limit))
                && !limit.is_disabled()
                && !self.possibly_released.contains(&key)
                && self.end_time(limit, self.started_at) > clock.now;
            if !count.is_required {
                count.slots = count.slots.max(previous.map_or(0, |count| count.slots));
            }
            self.counts.insert(key, count);
        }

        let mut counts = std::mem::take(&mut self.counts);
        counts.retain(|key, _| {
            let limit = manifests.limit(key);
            !limit.is_some_and(|limit| self.has_completed_startup(limit, clock))
        });
        self.counts = counts;
    }

    /// Returns the slots that the holder uses in each limit that granted them or would serve it now.
    fn usage(&self, manifests: &Manifests) -> BTreeMap<Key, Count> {
        let mut usage: BTreeMap<Key, Count> = BTreeMap::new();
        for demand in &self.granted {
            let mut keys = BTreeSet::from([demand.key.clone()]);
            keys.extend(self.successor(demand, manifests));
            for key in keys {
                let count = usage.entry(key).or_default();
                // The names of different workers can be equal, so a sum of their slots has none.
                count.names = match self.names.get(&demand.key) {
                    Some(names) if count.slots == 0 => names.clone(),
                    _ => Vec::new(),
                };
                count.slots += demand.slots;
            }
        }
        usage
    }

    /// Returns the limit that serves granted slots since their manifest changed its form or label.
    fn successor(&self, granted: &Demand, manifests: &Manifests) -> Option<Key> {
        let Some(pod_label) = manifests.pod_label(&granted.manifest) else {
            return Some(granted.manifest.clone());
        };
        let is_worker = granted.key != granted.manifest;
        let has_same_label = granted
            .pod_label
            .as_deref()
            .is_none_or(|it| it == pod_label);
        if is_worker && has_same_label {
            return None;
        }
        manifests.worker_by_label(&granted.manifest, &self.request)
    }

    /// "When you reactivate or recreate a limit, Sluice first counts the running pods." A startup
    /// limit counts a pod "only if this limit granted it" (pod-rules.md).
    fn is_adopted_by(&self, limit: Limit<'_>) -> bool {
        serves(limit.spec, self.request.namespace) && self.startup_timeout(limit).is_none()
    }

    fn startup_timeout(&self, limit: Limit<'_>) -> Option<u64> {
        if self.request.kind != Kind::Pod {
            return None;
        }
        limit.spec["startup"]["timeoutSeconds"].as_u64()
    }

    /// Returns when a hold ends, or when a startup timeout that counts from `start` elapses.
    fn end_time(&self, limit: Limit<'_>, start: u64) -> u64 {
        match (self.request.kind, self.startup_timeout(limit)) {
            (Kind::Hold { until }, _) => until,
            (_, Some(timeout)) => start + timeout,
            (_, None) => u64::MAX,
        }
    }

    /// A pod is counted "until it is Ready", and "for at most `timeoutSeconds`", which a failover
    /// restarts (pod-rules.md).
    fn has_completed_startup(&self, limit: Limit<'_>, clock: Clock) -> bool {
        let start = self.started_at.max(clock.round_start);
        self.startup_timeout(limit).is_some()
            && (self.is_ready || self.end_time(limit, start) + REACTION_SECONDS < clock.now)
    }
}
