//! Histograms of wait and hold times per limit, with a bounded number of series.
//!
//! The ledger folds workers into their family, and the locks on demand of a namespace into one
//! group. A group has series from its first use until its limits are deleted.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::histogram::Histogram;

use super::limits::{OTHERS, limit_labels};
use crate::ledger::{LimitGroup, Timing, TimingKind};

/// Maximum number of groups with separate series. Further ones are summed as [`OTHERS`].
const GROUPS_MAX: usize = 200;
/// Bucket bounds, in seconds. There are few, because each adds two series per group.
const BUCKETS: [f64; 10] = [
    0.25, 1.0, 5.0, 15.0, 60.0, 300.0, 900.0, 3_600.0, 14_400.0, 86_400.0,
];
/// The `name` label of the locks on demand. It is not a valid name.
const ON_DEMAND: &str = "_on_demand";

/// The kind, name and help text of each metric.
const METRICS: [(TimingKind, &str, &str); 2] = [
    (
        TimingKind::Wait,
        "limit_wait_seconds",
        "Time from the creation of a request until its grant, for each limit and lock that it was \
         granted. Workers count towards their family, and locks on demand towards the name \
         _on_demand. Limits beyond the first 200 in use are summed as _others",
    ),
    (
        TimingKind::Hold,
        "limit_hold_seconds",
        "Time from the grant until the release of a limit or lock, also across a failover. \
         Grouped like sluice_limit_wait_seconds",
    ),
];

/// A collector that exports the histograms of each group.
#[derive(Clone, Debug, Default)]
pub(super) struct TimingCollector(Arc<Mutex<Groups>>);

#[derive(Clone, Debug, Default)]
struct Groups {
    separate: BTreeMap<LimitGroup, Histograms>,
    /// The groups beyond [`GROUPS_MAX`].
    others: Option<Histograms>,
}

#[derive(Clone, Debug)]
struct Histograms {
    wait: Histogram,
    hold: Histogram,
    /// Whether a sample was added since the previous scrape.
    has_new_samples: bool,
}

impl Default for Histograms {
    fn default() -> Self {
        Self {
            wait: Histogram::new(BUCKETS),
            hold: Histogram::new(BUCKETS),
            has_new_samples: false,
        }
    }
}

impl Histograms {
    fn get(&self, kind: TimingKind) -> &Histogram {
        match kind {
            TimingKind::Wait => &self.wait,
            TimingKind::Hold => &self.hold,
        }
    }
}

impl Groups {
    fn get_or_insert(&mut self, group: LimitGroup) -> &mut Histograms {
        if self.separate.len() >= GROUPS_MAX && !self.separate.contains_key(&group) {
            return self.others.get_or_insert_default();
        }
        self.separate.entry(group).or_default()
    }
}

impl TimingCollector {
    /// Adds samples to the histograms of their groups.
    pub(super) fn observe(&self, timings: Vec<Timing>) {
        let mut groups = self.lock();
        for timing in timings {
            let histograms = groups.get_or_insert(timing.group);
            let seconds = Duration::from_millis(timing.duration.0).as_secs_f64();
            histograms.get(timing.kind).observe(seconds);
            histograms.has_new_samples = true;
        }
    }

    /// Prepares a scrape. `existing` has every group that exists, and whether it is in use.
    ///
    /// A deleted group is removed once its last samples have been scraped. A group in use gets
    /// series before its first sample, because `rate` ignores the value with which a series starts.
    pub(super) fn update_groups(&self, existing: BTreeMap<LimitGroup, bool>) {
        let mut groups = self.lock();
        groups.separate.retain(|group, histograms| {
            let has_new_samples = std::mem::take(&mut histograms.has_new_samples);
            has_new_samples || existing.contains_key(group)
        });

        for (group, is_in_use) in existing {
            if is_in_use {
                groups.get_or_insert(group);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Groups> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Collector for TimingCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // Clones share their histograms, so the reconciler does not wait for the encoding.
        let groups = self.lock().clone();
        let mut series = Vec::new();
        for (group, histograms) in &groups.separate {
            series.push((group_labels(group), histograms));
        }
        if let Some(others) = &groups.others {
            let labels = [("kind", OTHERS), ("namespace", OTHERS), ("name", OTHERS)];
            series.push((labels, others));
        }
        if series.is_empty() {
            return Ok(());
        }

        for (kind, name, help) in METRICS {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
            for (labels, histograms) in &series {
                histograms.get(kind).encode(family.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

fn group_labels(group: &LimitGroup) -> [(&'static str, &str); 3] {
    match group {
        LimitGroup::Limit(key) => limit_labels(key),
        LimitGroup::LocksOnDemand(namespace) => [
            ("kind", "lock"),
            ("namespace", namespace.as_str()),
            ("name", ON_DEMAND),
        ],
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;
    use crate::ledger::{LimitKey, LimitKind, Span};

    fn group(name: &str) -> LimitGroup {
        LimitGroup::Limit(LimitKey::new(LimitKind::Limit, "team".into(), name.into()))
    }

    fn wait(group: LimitGroup) -> Timing {
        Timing {
            group,
            kind: TimingKind::Wait,
            duration: Span::seconds(77),
        }
    }

    fn series(collector: &TimingCollector) -> Vec<String> {
        let mut registry = Registry::with_prefix("sluice");
        registry.register_collector(Box::new(collector.clone()));
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        lines.map(str::to_owned).collect()
    }

    /// Returns the value of a metric's series for one name.
    fn value(collector: &TimingCollector, metric: &str, name: &str) -> Option<f64> {
        let label = format!("name=\"{name}\"");
        let mut lines = series(collector).into_iter();
        let line = lines.find(|it| it.starts_with(metric) && it.contains(&label))?;
        line.rsplit(' ').next()?.parse().ok()
    }

    const WAITS: &str = "sluice_limit_wait_seconds_count";

    #[test]
    fn sample_counts_only_towards_its_group_and_kind() {
        let collector = TimingCollector::default();
        let on_demand = LimitGroup::LocksOnDemand("team".into());
        collector.observe(vec![
            wait(group("gpu")),
            wait(group("gpu")),
            wait(on_demand),
        ]);

        let value = |metric, name| value(&collector, metric, name);
        assert_eq!(value("sluice_limit_wait_seconds_sum", "gpu"), Some(154.0));
        assert_eq!(value("sluice_limit_hold_seconds_count", "gpu"), Some(0.0));
        assert_eq!(value(WAITS, "_on_demand"), Some(1.0));
    }

    #[test]
    fn series_last_from_the_first_use_until_a_scrape_after_the_deletion() {
        let collector = TimingCollector::default();
        collector.update_groups([(group("gpu"), true), (group("idle"), false)].into());
        assert_eq!(value(&collector, WAITS, "gpu"), Some(0.0));
        assert_eq!(value(&collector, WAITS, "idle"), None);

        collector.update_groups([(group("gpu"), false)].into());
        assert_eq!(value(&collector, WAITS, "gpu"), Some(0.0));

        collector.observe(vec![wait(group("gpu"))]);
        collector.update_groups(BTreeMap::new());
        assert_eq!(value(&collector, WAITS, "gpu"), Some(1.0));
        collector.update_groups(BTreeMap::new());
        assert!(series(&collector).is_empty());
    }

    /// `docs/monitoring.md` states these numbers.
    #[test]
    fn number_of_series_is_bounded() {
        let collector = TimingCollector::default();
        collector.observe(vec![wait(group("limit-0"))]);
        assert_eq!(series(&collector).len(), 26);

        let waits = (0..1_000).map(|index| wait(group(&format!("limit-{index}"))));
        collector.observe(waits.collect());
        assert_eq!(series(&collector).len(), 5_226);
        assert_eq!(value(&collector, WAITS, "limit-0"), Some(2.0));
        assert_eq!(value(&collector, WAITS, "_others"), Some(800.0));
    }
}
