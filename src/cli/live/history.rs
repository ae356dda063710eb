//! Usage history: one hour of samples of slots in use, total slots and waiting requests for each
//! limit and lock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use serde::Serialize;

use crate::cli::query::model::leases;
use crate::cli::query::report::rows;
use crate::ledger::{LimitKey, LimitObject, Micros};

/// The sampling interval.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);
/// The number of samples per limit, which covers one hour.
const SAMPLES_MAX: usize = 120;

/// The usage of one limit at one point in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(into = "[u64; 4]")]
pub(crate) struct Sample {
    /// Unix time, in seconds.
    pub(crate) at: u64,
    pub(crate) in_use: u64,
    pub(crate) slots: u64,
    pub(crate) waiting: u64,
}

/// Samples are numerous, so they are serialized as arrays to save space.
impl From<Sample> for [u64; 4] {
    fn from(sample: Sample) -> Self {
        [sample.at, sample.in_use, sample.slots, sample.waiting]
    }
}

/// The samples of the last hour, for each limit and lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct History(BTreeMap<LimitKey, VecDeque<Sample>>);

impl History {
    /// Records a sample of each limit, and drops the history of limits that no longer exist.
    pub(crate) fn record(&mut self, limits: &[LimitObject], now: Micros) {
        let mut previous = std::mem::take(&mut self.0);
        for (key, sample) in samples(limits, now) {
            let mut samples = previous.remove(&key).unwrap_or_default();
            if samples.len() >= SAMPLES_MAX {
                samples.pop_front();
            }
            samples.push_back(sample);
            self.0.insert(key, samples);
        }
    }

    /// Returns the samples of one limit, oldest first.
    pub(crate) fn get(&self, limit: &LimitKey) -> Vec<Sample> {
        self.0.get(limit).into_iter().flatten().copied().collect()
    }
}

/// Samples every limit. A family's sample is the sum over its workers.
fn samples(limits: &[LimitObject], now: Micros) -> BTreeMap<LimitKey, Sample> {
    let mut samples: BTreeMap<LimitKey, Sample> = limits
        .iter()
        .map(|limit| (limit.key.clone(), sample(limit, now)))
        .collect();
    let families: BTreeSet<&LimitKey> = limits
        .iter()
        .filter(|limit| limit.is_family())
        .map(|limit| &limit.key)
        .collect();

    // A family's count of waiting requests already includes its workers.
    for worker in limits {
        let Some(sum) = worker
            .key
            .parent()
            .map(|(family, _)| family)
            .filter(|family| families.contains(family))
            .and_then(|family| samples.get_mut(&family))
        else {
            continue;
        };

        let one = sample(worker, now);
        sum.in_use = sum.in_use.saturating_add(one.in_use);
        sum.slots = sum.slots.saturating_add(one.slots);
    }
    samples
}

/// Samples the status of one limit. A family counts as having no slots.
fn sample(limit: &LimitObject, now: Micros) -> Sample {
    let row = rows::limit(limit);
    Sample {
        at: now.0 / 1_000_000,
        in_use: leases::used(limit).saturating_add(leases::external(limit)),
        slots: if limit.is_family() {
            0
        } else {
            row.slots.unwrap_or(1)
        },
        waiting: u64::try_from(row.waiting).unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn retains_one_hour_of_samples_for_existing_limits() {
        let read = |name| {
            let gpu = fixtures::limit(name, json!({"slots": 3}), &[("a", 2)]);
            fixtures::read(&gpu)
        };
        let (gpu, gone) = (read("gpu"), read("gone"));
        let mut history = History::default();
        history.record(&[gpu.clone(), gone.clone()], Micros(0));
        for second in 1..=200 {
            history.record(std::slice::from_ref(&gpu), Micros(second * 1_000_000));
        }
        assert_eq!(history.get(&gone.key), []);
        let known = history.get(&gpu.key);
        assert_eq!(known.len(), SAMPLES_MAX);
        let last = Sample {
            at: 200,
            in_use: 2,
            slots: 3,
            waiting: 1,
        };
        assert_eq!(known.last(), Some(&last));
    }
    #[test]
    fn family_history_sums_its_workers() {
        let read = |name, spec, holders: &[(&str, u32)]| {
            fixtures::read(&fixtures::limit(name, spec, holders))
        };
        let limits = [
            read("gpu", json!({"slots": 2, "perWorker": {}}), &[]),
            read("gpu--a", json!({"slots": 2}), &[("a", 2)]),
            read("gpu--b", json!({"slots": 3}), &[("b", 1)]),
            read("db--a", json!({"slots": 7}), &[]),
        ];
        let mut history = History::default();
        history.record(&limits, Micros(0));
        let numbers = |at: usize| {
            let one = history.get(&limits[at].key)[0];
            (one.in_use, one.slots, one.waiting)
        };
        assert_eq!([numbers(0), numbers(1)], [(3, 5, 1), (2, 2, 1)]);
    }
}
