//! Gauges for each limit and lock, and for waiting requests by reason.
//!
//! Scrapes run on a different thread from the reconciler. The reconciler swaps in a complete
//! [`GaugeSnapshot`] atomically, so a scrape never misses a series during an update. Tested by
//! `tests/it/scenarios/observability.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::ledger::{
    Ledger, LimitGroup, LimitKey, LimitKind, LimitSummary, Mode, ModeSummary, Name, SlotCount,
    Stall, StuckHolders, Wait,
};

/// Maximum number of per-namespace series for each limit and each reason.
const NAMESPACES_MAX: usize = 50;
/// Label value that aggregates the remaining namespaces. It is not a valid namespace name.
pub(super) const OTHERS: &str = "_others";

/// A collector that exports the latest [`GaugeSnapshot`].
#[derive(Clone, Debug, Default)]
pub(super) struct LimitCollector(Arc<Mutex<Arc<GaugeSnapshot>>>);

/// A point-in-time view of limits, locks and waiting requests.
#[derive(Debug, Default)]
pub(super) struct GaugeSnapshot {
    limits: Vec<LimitSummary>,
    /// The locks on demand that are active and unused. They have no series.
    idle_locks: Vec<LimitSummary>,
    /// Number of waiting requests by reason.
    waiting: BTreeMap<&'static str, usize>,
    /// The requests blocked on each limit.
    waits: BTreeMap<LimitKey, Wait>,
    /// The additional slots that would start those requests.
    missing: BTreeMap<LimitKey, SlotCount>,
    modes: Vec<ModeSummary>,
    /// Requests that need user action, by reason and namespace.
    stuck: BTreeMap<&'static str, Vec<(Name, SlotCount)>>,
    /// Holders that make no progress, by limit and cause.
    stuck_holders: BTreeMap<(LimitKey, Stall), StuckHolders>,
    /// Slots held per namespace, for limits that serve several namespaces.
    held: BTreeMap<LimitKey, Vec<(Name, SlotCount)>>,
}

impl GaugeSnapshot {
    pub(super) fn from_ledger(ledger: &Ledger) -> Self {
        let mut stuck: BTreeMap<&'static str, BTreeMap<Name, SlotCount>> = BTreeMap::new();
        for group in ledger.requests_needing_action() {
            let namespaces = stuck.entry(group.reason).or_default();
            let count = namespaces.entry(group.namespace).or_default();
            let more = SlotCount::try_from(group.requests).unwrap_or(SlotCount::MAX);
            *count = count.saturating_add(more);
        }

        let waits = ledger.waits();
        let missing = waits
            .iter()
            .map(|(key, wait)| (key.clone(), ledger.missing_slots(key, wait)))
            .collect();

        // Each lock on demand has a new name, so an active one has no series for its mode, and none
        // at all while it is unused.
        let (active_on_demand, modes): (Vec<_>, Vec<_>) = ledger.modes().partition(|limit| {
            limit.mode == Mode::Active
                && matches!(ledger.limit_group(&limit.key), LimitGroup::LocksOnDemand(_))
        });
        let active_on_demand: BTreeSet<&LimitKey> =
            active_on_demand.iter().map(|lock| &lock.key).collect();
        let (idle_locks, limits) = ledger.limits().partition(|limit| {
            active_on_demand.contains(&limit.key) && !is_busy(limit) && !limit.quarantined
        });

        let held = ledger.held_by_namespace().into_iter();
        Self {
            limits,
            idle_locks,
            waiting: ledger.waiting_by_reason(),
            waits,
            missing,
            modes,
            stuck_holders: ledger.stuck_holders(),
            stuck: stuck
                .into_iter()
                .map(|(key, counts)| (key, top_namespaces(counts)))
                .collect(),
            held: held
                .map(|(key, counts)| (key, top_namespaces(counts)))
                .collect(),
        }
    }

    /// Returns the group of every limit and lock, and whether it has holders or waiting requests.
    pub(super) fn groups(&self, ledger: &Ledger) -> BTreeMap<LimitGroup, bool> {
        let mut groups = BTreeMap::new();
        for limit in self.limits.iter().chain(&self.idle_locks) {
            let is_group_busy: &mut bool =
                groups.entry(ledger.limit_group(&limit.key)).or_default();
            *is_group_busy |= is_busy(limit);
        }
        groups
    }
}

#[cfg(feature = "cli")]
impl GaugeSnapshot {
    /// Returns a snapshot in which every metric has a series.
    pub(super) fn with_all_series() -> Self {
        use crate::ledger::{ExternalUsage, Micros};
        let name = || Name::from("");
        let key = LimitKey::new(LimitKind::Limit, name(), name());
        let external_usage = ExternalUsage {
            slots: 0,
            counted_at: Micros::default(),
        };
        let limit = LimitSummary {
            key: key.clone(),
            capacity: 0,
            per_worker: false,
            in_use: 0,
            external_usage: Some(external_usage),
            kept: 0,
            oldest_grant: Some(Micros::default()),
            waiting: 0,
            fenced: true,
            quarantined: false,
        };

        let wait = Wait {
            requests: 0,
            since: Micros::default(),
            slots: 0,
        };
        let stuck_holders = StuckHolders {
            holders: 0,
            since: Micros::default(),
        };
        Self {
            stuck_holders: [((key.clone(), Stall::NodeLost), stuck_holders)].into(),
            limits: vec![limit],
            idle_locks: Vec::new(),
            waiting: [("", 0)].into(),
            waits: [(key.clone(), wait)].into(),
            missing: BTreeMap::new(),
            modes: vec![ModeSummary {
                key: key.clone(),
                mode: Mode::Paused,
                since: Some(Micros::default()),
            }],
            stuck: [("", vec![(name(), 0)])].into(),
            held: [(key, vec![(name(), 0)])].into(),
        }
    }
}

/// Returns the top [`NAMESPACES_MAX`] namespaces by value, plus the sum of the rest.
fn top_namespaces(numbers: BTreeMap<Name, SlotCount>) -> Vec<(Name, SlotCount)> {
    let mut largest: Vec<(Name, SlotCount)> = numbers.into_iter().collect();
    if largest.len() > NAMESPACES_MAX {
        largest.sort_by_key(|(_, number)| std::cmp::Reverse(*number));
        let others = largest.split_off(NAMESPACES_MAX);
        let sum = others.iter().map(|(_, number)| *number);
        largest.push((OTHERS.into(), sum.fold(0, SlotCount::saturating_add)));
    }
    largest
}

/// Encoder state for one scrape.
struct Scrape<'a, 'b> {
    snapshot: &'a GaugeSnapshot,
    encoder: DescriptorEncoder<'b>,
}

impl LimitCollector {
    /// Replaces the snapshot. Series that are absent from the new one disappear.
    pub(super) fn publish(&self, snapshot: GaugeSnapshot) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(snapshot);
    }
}

impl Collector for LimitCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let snapshot = Arc::clone(&self.0.lock().unwrap_or_else(PoisonError::into_inner));
        let snapshot = &*snapshot;
        let mut scrape = Scrape { snapshot, encoder };
        scrape.requests()?;
        scrape.stuck_holders()?;
        scrape.modes()?;
        scrape.gauge(
            "slots_capacity",
            "Capacity of a limit in slots. Not reported for locks; a per-worker limit is reported for each worker",
            |limit| has_slots(limit).then(|| number(limit.capacity)),
        )?;
        scrape.gauge(
            "slots_in_use",
            "Held slots of a limit, or holders of a lock. For a rate limit, includes slots that have not refilled yet",
            |limit| (!limit.per_worker).then_some(limit.in_use),
        )?;
        scrape.gauge(
            "slots_outside",
            "Slots in use outside Sluice, as last reported",
            |limit| limit.external_usage.map(|usage| number(usage.slots)),
        )?;
        scrape.gauge(
            "outside_reported_timestamp_seconds",
            "Time at which usage outside Sluice was last counted",
            |limit| Some(number(limit.external_usage?.counted_at.0 / 1_000_000)),
        )?;
        scrape.gauge(
            "slots_kept",
            "Portion of sluice_slots_in_use that clients retain for their next acquisition",
            |limit| has_slots(limit).then(|| number(limit.kept)),
        )?;

        // The hold time histogram only records a holder on release. This gauge also exposes holders
        // that never finish.
        scrape.gauge(
            "oldest_grant_timestamp_seconds",
            "Time at which the oldest current holder was granted its slots",
            |limit| limit.oldest_grant.map(|at| number(at.0 / 1_000_000)),
        )?;
        scrape.gauge(
            "waiting",
            "Pods and claims blocked on this limit or lock. A request for several limits counts \
             only towards the one that blocks it",
            |limit| Some(number(limit.waiting)),
        )?;

        scrape.gauge(
            "slots_wanted",
            "Additional slots that the limit would need to start all of its waiting requests",
            |limit| {
                let wanted = snapshot.missing.get(&limit.key).copied().unwrap_or(0);
                has_slots(limit).then(|| number(wanted))
            },
        )?;
        scrape.gauge(
            "oldest_request_timestamp_seconds",
            "Arrival time of the longest-waiting request. Absent if no request is waiting",
            |limit| Some(number(snapshot.waits.get(&limit.key)?.since.0 / 1_000_000)),
        )?;
        scrape.gauge(
            "quarantined",
            "1 while the limit or lock is quarantined and grants nothing",
            |limit| Some(i64::from(limit.quarantined)),
        )
    }
}

impl Scrape<'_, '_> {
    /// Encodes the waiting and stuck request counts, and the slots held per namespace.
    fn requests(&mut self) -> fmt::Result {
        let snapshot = self.snapshot;
        let reasons = snapshot.waiting.iter();
        self.series(
            "waiting_requests",
            "Waiting pods and claims",
            reasons.map(|(reason, count)| ([("reason", *reason)], number(*count))),
        )?;
        let stuck = snapshot.stuck.iter().flat_map(|(reason, namespaces)| {
            namespaces.iter().map(move |(namespace, count)| {
                let labels = [("namespace", namespace.as_str()), ("reason", *reason)];
                (labels, number(*count))
            })
        });
        self.series(
            "stuck_requests",
            "Pods and claims that cannot start without action by a user or administrator. \
             Absent if there are none. Namespaces beyond the top 50 are summed as _others",
            stuck,
        )?;

        let held = snapshot.held.iter().flat_map(|(key, namespaces)| {
            let [kind, of, name] = limit_labels(key);
            namespaces.iter().map(move |(namespace, slots)| {
                let labels = [kind, of, name, ("holder_namespace", namespace.as_str())];
                (labels, number(*slots))
            })
        });
        self.series(
            "slots_held",
            "Amount held by each namespace, for a limit or lock that serves several. Namespaces \
             beyond the top 50 are summed as _others",
            held,
        )
    }

    /// Encodes the number of stuck holders, and since when they have been stuck.
    fn stuck_holders(&mut self) -> fmt::Result {
        let groups = self
            .snapshot
            .stuck_holders
            .iter()
            .map(|((key, stall), group)| {
                let [kind, namespace, name] = limit_labels(key);
                ([kind, namespace, name, ("reason", stall.name())], group)
            });
        self.series(
            "stuck_holders",
            "Holders that make no progress, by cause. Absent if there are none",
            groups
                .clone()
                .map(|(labels, group)| (labels, number(group.holders))),
        )?;
        self.series(
            "stuck_holder_timestamp_seconds",
            "Time at which this leader first observed one of these holders stuck",
            groups.map(|(labels, group)| (labels, number(group.since.0 / 1_000_000))),
        )
    }

    /// Encodes the mode of each limit, lock, family and paused worker, and since when it has had that mode.
    fn modes(&mut self) -> fmt::Result {
        let modes = self.snapshot.modes.iter().map(|limit| {
            let [kind, namespace, name] = limit_labels(&limit.key);
            (
                [kind, namespace, name, ("mode", limit.mode.as_str())],
                limit.since,
            )
        });
        self.series(
            "mode",
            "1 for the current mode of a limit, lock or family: Active, Paused or Disabled. Not \
             reported for active locks on demand, or for a worker unless it is paused individually",
            modes.clone().map(|(labels, _)| (labels, 1)),
        )?;
        self.series(
            "mode_timestamp_seconds",
            "Time at which that mode was set. Survives a failover. Absent if the mode has always \
             been Active",
            modes.filter_map(|(labels, since)| Some((labels, number(since?.0 / 1_000_000)))),
        )
    }

    /// Encodes a gauge with one series for each limit or lock that has a value.
    fn gauge(
        &mut self,
        name: &str,
        help: &str,
        value: impl Fn(&LimitSummary) -> Option<i64>,
    ) -> fmt::Result {
        let series = self
            .snapshot
            .limits
            .iter()
            .filter_map(|limit| Some((limit_labels(&limit.key), value(limit)?)));
        self.series(name, help, series)
    }

    /// Encodes a gauge, omitting it if it has no series.
    fn series(
        &mut self,
        name: &str,
        help: &str,
        series: impl Iterator<Item = (impl EncodeLabelSet, i64)>,
    ) -> fmt::Result {
        let mut series = series.peekable();
        if series.peek().is_none() {
            return Ok(());
        }
        let kind = MetricType::Gauge;
        let mut family = self.encoder.encode_descriptor(name, help, None, kind)?;
        for (labels, value) in series {
            ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

/// Returns whether `limit` has holders or waiting requests.
fn is_busy(limit: &LimitSummary) -> bool {
    limit.in_use > 0 || limit.waiting > 0
}

/// Returns whether `limit` has a slot capacity, which locks and per-worker families do not.
fn has_slots(limit: &LimitSummary) -> bool {
    limit.key.kind == LimitKind::Limit && !limit.per_worker
}

/// Returns the labels that identify a limit or lock.
pub(super) fn limit_labels(key: &LimitKey) -> [(&'static str, &str); 3] {
    let kind = match key.kind {
        LimitKind::Limit => "limit",
        LimitKind::Lock => "lock",
    };
    [
        ("kind", kind),
        ("namespace", key.namespace.as_str()),
        ("name", key.name.as_str()),
    ]
}

fn number<T>(value: T) -> i64
where
    i64: TryFrom<T>,
{
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;
    use crate::ledger::server::created;
    use crate::ledger::testing::{limit_spec, lock, options};
    use crate::ledger::{Command, LimitSpec, LimitState, Micros, Now, Parsed, Span, Version};

    #[test]
    fn lock_on_demand_has_series_only_while_it_is_used_or_not_active() {
        let on_demand = Some(Span::seconds(3_600));
        for (idle, mode, in_use, has_series) in [
            (on_demand, Mode::Active, 0, false),
            (on_demand, Mode::Active, 1, true),
            (on_demand, Mode::Paused, 0, true),
            (on_demand, Mode::Disabled, 0, true),
            (None, Mode::Active, 0, true),
        ] {
            let spec = LimitSpec {
                idle,
                mode,
                ..limit_spec(1)
            };
            let mut object = created(lock("customer"), "uid".into(), Version(1), spec);
            let status = LimitState {
                in_use,
                ..LimitState::default()
            };
            object.status = Parsed::Read(status.into());
            let mut ledger = Ledger::new(options("a"));
            ledger.handle(Now::default(), Command::LimitSeen(Box::new(object)));

            let snapshot = GaugeSnapshot::from_ledger(&ledger);
            // Without its group, the histograms of a namespace's locks would be reset.
            assert_eq!(snapshot.groups(&ledger).len(), 1);
            let collector = LimitCollector::default();
            collector.publish(snapshot);
            let mut registry = Registry::default();
            registry.register_collector(Box::new(collector));
            let mut text = String::new();
            encode(&mut text, &registry).unwrap();
            assert_eq!(text.contains("customer"), has_series, "{mode:?}: {text}");
        }
    }

    fn limit(kind: LimitKind, name: &str, capacity: u64, in_use: i64) -> LimitSummary {
        LimitSummary {
            key: LimitKey::new(kind, "team".into(), name.into()),
            capacity,
            per_worker: false,
            in_use,
            external_usage: None,
            kept: 1,
            oldest_grant: (in_use > 0).then_some(Micros(7_500_000)),
            waiting: 2,
            fenced: true,
            quarantined: false,
        }
    }

    #[test]
    fn many_namespaces_share_a_series() {
        let name = |at: usize| Name::from(format!("ns-{at:03}"));
        let many = (0..NAMESPACES_MAX + 3).map(|at| (name(at), 1 + at as SlotCount));
        let output = top_namespaces(many.collect());
        assert_eq!(output.len(), NAMESPACES_MAX + 1);
        assert_eq!(output.first(), Some(&(name(NAMESPACES_MAX + 2), 53)));
        assert_eq!(output.last(), Some(&(OTHERS.into(), 1 + 2 + 3)));
    }

    #[test]
    fn scrape_exports_only_the_latest_snapshot() {
        let limits = LimitCollector::default();
        let mut registry = Registry::with_prefix("sluice");
        registry.register_collector(Box::new(limits.clone()));
        let scrape = || {
            let mut text = String::new();
            encode(&mut text, &registry).unwrap();
            text
        };
        assert_eq!(scrape(), "# EOF\n");
        limits.publish(GaugeSnapshot {
            limits: vec![limit(LimitKind::Limit, "gone", 9, 9)],
            waiting: [("LimitNotFound", 3)].into(),
            ..GaugeSnapshot::default()
        });
        let wait = Wait {
            requests: 2,
            since: Micros(5_900_000),
            slots: 6,
        };
        let family = LimitSummary {
            per_worker: true,
            ..limit(LimitKind::Limit, "pool", 3, 0)
        };
        limits.publish(GaugeSnapshot {
            idle_locks: Vec::new(),
            stuck_holders: BTreeMap::new(),
            limits: vec![
                family,
                limit(LimitKind::Limit, "gpu", 3, 1),
                limit(LimitKind::Lock, "door", 1_000_000, 1),
                limit(LimitKind::Lock, "free", 1_000_000, 0),
            ],
            waiting: [("NamespaceFull", 4), ("WaitingForSlots", 2)].into(),
            waits: [(limit(LimitKind::Limit, "gpu", 3, 1).key, wait)].into(),
            missing: [(limit(LimitKind::Limit, "gpu", 3, 1).key, 4)].into(),
            modes: vec![
                ModeSummary {
                    key: limit(LimitKind::Limit, "gpu", 3, 1).key,
                    mode: Mode::Active,
                    since: None,
                },
                ModeSummary {
                    key: limit(LimitKind::Lock, "door", 1, 1).key,
                    mode: Mode::Paused,
                    since: Some(Micros(8_000_000)),
                },
            ],
            stuck: [("LimitNotFound", vec![("data".into(), 4)])].into(),
            held: [(
                limit(LimitKind::Lock, "door", 1, 1).key,
                vec![("ci".into(), 1)],
            )]
            .into(),
        });
        let output = scrape();
        let series: Vec<&str> = output
            .lines()
            .filter(|line| !line.starts_with('#'))
            .collect();
        let gpu = r#"{kind="limit",namespace="team",name="gpu"}"#;
        let pool = r#"{kind="limit",namespace="team",name="pool"}"#;
        let door = r#"{kind="lock",namespace="team",name="door"}"#;
        let free = r#"{kind="lock",namespace="team",name="free"}"#;
        assert_eq!(
            series,
            [
                r#"sluice_waiting_requests{reason="NamespaceFull"} 4"#.to_owned(),
                r#"sluice_waiting_requests{reason="WaitingForSlots"} 2"#.to_owned(),
                r#"sluice_stuck_requests{namespace="data",reason="LimitNotFound"} 4"#.to_owned(),
                r#"sluice_slots_held{kind="lock",namespace="team",name="door",holder_namespace="ci"} 1"#
                    .to_owned(),
                r#"sluice_mode{kind="limit",namespace="team",name="gpu",mode="Active"} 1"#.to_owned(),
                r#"sluice_mode{kind="lock",namespace="team",name="door",mode="Paused"} 1"#.to_owned(),
                r#"sluice_mode_timestamp_seconds{kind="lock",namespace="team",name="door",mode="Paused"} 8"#
                    .to_owned(),
                format!("sluice_slots_capacity{gpu} 3"),
                format!("sluice_slots_in_use{gpu} 1"),
                format!("sluice_slots_in_use{door} 1"),
                format!("sluice_slots_in_use{free} 0"),
                format!("sluice_slots_kept{gpu} 1"),
                format!("sluice_oldest_grant_timestamp_seconds{gpu} 7"),
                format!("sluice_oldest_grant_timestamp_seconds{door} 7"),
                format!("sluice_waiting{pool} 2"),
                format!("sluice_waiting{gpu} 2"),
                format!("sluice_waiting{door} 2"),
                format!("sluice_waiting{free} 2"),
                format!("sluice_slots_wanted{gpu} 4"),
                format!("sluice_oldest_request_timestamp_seconds{gpu} 5"),
                format!("sluice_quarantined{pool} 0"),
                format!("sluice_quarantined{gpu} 0"),
                format!("sluice_quarantined{door} 0"),
                format!("sluice_quarantined{free} 0"),
            ]
        );
    }
}
