//! Controller metrics in the OpenMetrics text format.
//!
//! There are series per limit and lock ([`limits`]) but never per pod, so cardinality grows only
//! with the number of limits. Their histograms have a fixed bound ([`timings`]). Gauges are computed
//! lazily: [`Metrics::scrape`] requests them from the reconciler, which avoids needless work when
//! there are many limits.

mod admission_denials;
mod limits;
#[cfg(feature = "cli")]
mod table;
mod timings;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::error;

use self::admission_denials::AdmissionDenials;
use self::limits::{GaugeSnapshot, LimitCollector};
use self::timings::TimingCollector;
use super::transport::Failure;
use crate::ledger::{Ledger, Span, Stats};

#[cfg(feature = "cli")]
pub(crate) use self::table::reference;

/// Histogram buckets for wait times, in seconds. Batch queues can wait overnight or over a weekend.
const WAIT_BUCKETS: [f64; 18] = [
    0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0, 60.0, 300.0, 600.0, 1_200.0, 1_800.0, 3_600.0,
    7_200.0, 21_600.0, 86_400.0, 259_200.0,
];
/// Histogram buckets for hold times, in seconds.
const HOLD_BUCKETS: [f64; 13] = [
    0.1, 0.5, 1.0, 5.0, 15.0, 60.0, 300.0, 1_800.0, 7_200.0, 21_600.0, 43_200.0, 86_400.0,
    259_200.0,
];

/// How long a scrape waits for the reconciler before serving the last known gauges.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long scrapes reuse the same gauges, which are expensive to compute with many limits.
const GAUGE_TTL: Duration = Duration::from_millis(500);

/// The API server's message for a patch whose `test` operation failed because the object had
/// changed. The response has the same code and reason as a failed validation.
const PATCH_TEST_FAILED: &str = "the server rejected our request due to an error in our request";

/// Labels of the `api_writes` counter.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct WriteLabels {
    kind: &'static str,
    outcome: &'static str,
}

/// A label set with only `kind`.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct KindLabel {
    kind: &'static str,
}

/// An accessor for one of the ledger's counters.
type ReadStat = fn(&Stats) -> u64;

/// Describes a counter exported from the ledger's [`Stats`].
struct StatCounter {
    name: &'static str,
    help: &'static str,
    read: ReadStat,
}

const fn stat_counter(name: &'static str, help: &'static str, read: ReadStat) -> StatCounter {
    StatCounter { name, help, read }
}

const STAT_COUNTERS: [StatCounter; 15] = [
    stat_counter("claims_revoked", "Attempts to revoke a claim", |stats| {
        stats.claims_revoked
    }),
    stat_counter(
        "leases_shortened",
        "Claims granted a shorter lease than requested because of a limit's leaseDurationSeconds",
        |stats| stats.leases_shortened,
    ),
    stat_counter("grants", "Grants", |stats| stats.grants),
    stat_counter(
        "adoptions",
        "Running pods that were discovered and counted as holders",
        |stats| stats.adoptions,
    ),
    stat_counter(
        "aborts",
        "Grants that were cancelled, for example because the pod was edited",
        |stats| stats.aborts,
    ),
    stat_counter(
        "status_conflicts",
        "Status writes that were retried because the object had changed",
        |stats| stats.conflicts,
    ),
    stat_counter(
        "status_invalid",
        "Status writes rejected by a validation rule",
        |stats| stats.invalid,
    ),
    stat_counter(
        "unknown_outcomes",
        "Writes that got no response. The controller checks whether they were applied",
        |stats| stats.unknown,
    ),
    stat_counter(
        "patches_refused",
        "Rejected pod patches, usually caused by another admission policy",
        |stats| stats.patches_rejected,
    ),
    stat_counter(
        "events_held_back",
        "Events suppressed to limit the load on the API server",
        |stats| stats.events_held_back,
    ),
    stat_counter(
        "requests_beyond_bound",
        "Pods and claims waiting outside the queue because the controller's memory limit for requests was reached",
        |stats| stats.requests_beyond_bound,
    ),
    stat_counter(
        "tokens_disbelieved",
        "Fencing tokens that were ignored as implausible",
        |stats| stats.tokens_ignored,
    ),
    stat_counter(
        "recounts",
        "Limits and locks that started granting after their running pods were counted",
        |stats| stats.recounts,
    ),
    stat_counter(
        "pasts_restored",
        "Objects that reverted to an older version on the API server, which indicates a restored backup",
        |stats| stats.restored_from_backup,
    ),
    stat_counter(
        "gone_while_held",
        "Limits and locks that were deleted while pods held them",
        |stats| stats.gone_while_held,
    ),
];

/// Values of the `kind` label of the `releases` counter, each with its accessor.
const RELEASE_KINDS: [(&str, ReadStat); 7] = [
    ("confirmed", |stats| stats.releases_confirmed),
    ("presumed", |stats| stats.releases_presumed),
    ("expired", |stats| stats.releases_expired),
    ("forced", |stats| stats.releases_forced),
    ("ready", |stats| stats.releases_ready),
    ("timeout", |stats| stats.releases_timeout),
    ("void", |stats| stats.releases_void),
];

/// The metrics of one controller.
#[derive(Clone)]
pub(super) struct Metrics(Arc<MetricsState>);

struct MetricsState {
    registry: Registry,
    /// Time of the latest gauge request from a scrape. `measured` is the latest such request that
    /// the reconciler has served.
    gauge_requests: watch::Sender<Option<Instant>>,
    measured: watch::Sender<Option<Instant>>,
    last: Mutex<Stats>,
    limits: LimitCollector,
    timings: TimingCollector,
    reconcile_loops: Counter,
    requests: Gauge,
    leader: Gauge,
    unguarded: Gauge,
    epoch: Gauge,
    wait_seconds: Histogram,
    hold_seconds: Histogram,
    /// Parallel to [`STAT_COUNTERS`].
    stat_counters: [Counter; STAT_COUNTERS.len()],
    releases: Family<KindLabel, Counter>,
    events_dropped: Counter,
    history_lines_dropped: Counter,
    watch_errors: Family<KindLabel, Counter>,
    writes: Family<WriteLabels, Counter>,
    denials: AdmissionDenials,
}

impl Metrics {
    pub(super) fn new() -> Self {
        let mut inner = MetricsState {
            registry: Registry::with_prefix("sluice"),
            gauge_requests: watch::Sender::default(),
            measured: watch::Sender::default(),
            last: Mutex::default(),
            limits: LimitCollector::default(),
            timings: TimingCollector::default(),
            reconcile_loops: Counter::default(),
            requests: Gauge::default(),
            leader: Gauge::default(),
            unguarded: Gauge::default(),
            epoch: Gauge::default(),
            wait_seconds: Histogram::new(WAIT_BUCKETS),
            hold_seconds: Histogram::new(HOLD_BUCKETS),
            stat_counters: std::array::from_fn(|_| Counter::default()),
            releases: Family::default(),
            events_dropped: Counter::default(),
            history_lines_dropped: Counter::default(),
            watch_errors: Family::default(),
            writes: Family::default(),
            denials: AdmissionDenials::default(),
        };
        inner.register();
        Self(Arc::new(inner))
    }

    /// Renders all metrics. Gauges are at most [`GAUGE_TTL`] old, unless the reconciler is
    /// unresponsive.
    pub(super) async fn scrape(&self) -> String {
        let now = Instant::now();
        let is_recent = |at: &Option<Instant>| at.is_some_and(|at| now < at + GAUGE_TTL);
        self.0.gauge_requests.send_if_modified(|gauge_requests| {
            let is_due = !is_recent(gauge_requests);
            if is_due {
                *gauge_requests = Some(now);
            }
            is_due
        });
        let mut measured = self.0.measured.subscribe();
        // If the reconciler is busy or hung, serve the last known gauges. `/healthz` reports a hung
        // reconciler.
        let _ = tokio::time::timeout(SCRAPE_TIMEOUT, measured.wait_for(is_recent)).await;
        self.render()
    }

    /// Returns a receiver that is notified when a scrape needs fresh gauges.
    pub(super) fn gauge_requests(&self) -> watch::Receiver<Option<Instant>> {
        self.0.gauge_requests.subscribe()
    }

    fn render(&self) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = encode(&mut text, &self.0.registry);
        text
    }

    /// Counts a write by kind and outcome.
    pub(super) fn record_write<T>(&self, kind: &'static str, result: &Result<T, Failure>) {
        let outcome = match result {
            Ok(_) => "applied",
            Err(Failure::NotFound(_)) => "not_found",
            Err(Failure::Conflict(_)) => "conflict",
            Err(Failure::Invalid(message)) if message.starts_with(PATCH_TEST_FAILED) => "conflict",
            Err(Failure::Invalid(_)) => "invalid",
            Err(Failure::Refused(_)) => "refused",
            Err(Failure::Busy(_)) => "busy",
            Err(Failure::Unknown(_)) => "unknown",
        };
        if let Err(Failure::Invalid(message) | Failure::Refused(message)) = result {
            self.0.denials.record(kind, message);
        }
        let labels = WriteLabels { kind, outcome };
        self.0.writes.get_or_create(&labels).inc();
    }

    /// Counts a watch error, or a watched object that failed to parse.
    pub(super) fn record_watch_error(&self, kind: &'static str) {
        self.0.watch_errors.get_or_create(&KindLabel { kind }).inc();
    }

    /// Counts an event dropped because the event queue was full.
    pub(super) fn record_dropped_event(&self) {
        self.0.events_dropped.inc();
    }

    /// Counts a history line dropped because the log stream could not keep up.
    pub(super) fn record_dropped_history_line(&self) {
        self.0.history_lines_dropped.inc();
    }

    /// Adds the ledger's statistics accumulated since the previous call.
    pub(super) fn record_stats(&self, ledger: &mut Ledger) {
        let mut stats = ledger.take_stats();
        let inner = &self.0;
        inner.timings.observe(std::mem::take(&mut stats.timings));
        let mut last = inner.last.lock().unwrap_or_else(PoisonError::into_inner);
        let add = |counter: &Counter, read: ReadStat| {
            counter.inc_by(read(&stats).saturating_sub(read(&last)));
        };
        let seconds = |span: &Span| Duration::from_millis(span.0).as_secs_f64();
        for wait in &stats.wait_times {
            inner.wait_seconds.observe(seconds(wait));
        }

        for object in &stats.suspended {
            inner.reconcile_loops.inc();
            error!(%object, "reconcile loop detected; suspending this object for one minute \
                 (others are unaffected). This is a bug in Sluice; please report it with this \
                 log");
        }
        for hold in &stats.hold_times {
            inner.hold_seconds.observe(seconds(hold));
        }
        for (counter, stat) in inner.stat_counters.iter().zip(&STAT_COUNTERS) {
            add(counter, stat.read);
        }

        for (kind, read) in RELEASE_KINDS {
            add(&inner.releases.get_or_create(&KindLabel { kind }), read);
        }
        *last = stats;
    }

    /// Updates the `leader` and `epoch` gauges. Being the leader requires an unexpired mandate.
    pub(super) fn set_leadership(&self, ledger: &Ledger, has_mandate: bool) {
        let epoch = ledger.epoch().unwrap_or_default();
        self.0.leader.set(i64::from(ledger.leads() && has_mandate));
        self.0.epoch.set(i64::try_from(epoch.0).unwrap_or(i64::MAX));
    }

    /// Updates the gauges from the ledger if a scrape is waiting for them.
    pub(super) fn update_gauges_if_requested(&self, ledger: &Ledger, has_mandate: bool) {
        let gauge_requests = *self.0.gauge_requests.borrow();
        if *self.0.measured.borrow() < gauge_requests {
            self.update_gauges(ledger, has_mandate);
            self.0.measured.send_replace(gauge_requests);
        }
    }

    fn update_gauges(&self, ledger: &Ledger, has_mandate: bool) {
        let requests = i64::try_from(ledger.requests_len()).unwrap_or(i64::MAX);
        self.0.requests.set(requests);
        self.set_leadership(ledger, has_mandate);
        self.0.unguarded.set(i64::from(ledger.is_unguarded()));
        // Only the leader exports limits; otherwise sums across replicas would count each limit
        // several times.
        let snapshot = if ledger.leads() {
            GaugeSnapshot::from_ledger(ledger)
        } else {
            GaugeSnapshot::default()
        };
        self.0.timings.update_groups(snapshot.groups(ledger));
        self.0.limits.publish(snapshot);
    }
}

impl MetricsState {
    fn register(&mut self) {
        let registry = &mut self.registry;
        registry.register_collector(Box::new(self.limits.clone()));
        registry.register_collector(Box::new(self.timings.clone()));
        for (counter, stat) in self.stat_counters.iter().zip(&STAT_COUNTERS) {
            registry.register(stat.name, stat.help, counter.clone());
        }

        registry.register(
            "endless_looks",
            "Pods and limits suspended for one minute because of a reconcile loop. This is a \
             bug in Sluice; please report it with the log",
            self.reconcile_loops.clone(),
        );
        registry.register(
            "requests",
            "Pods and claims tracked by the controller",
            self.requests.clone(),
        );
        registry.register(
            "leader",
            "1 on the leader, 0 on the other controllers",
            self.leader.clone(),
        );
        registry.register(
            "unguarded",
            "1 while an admission policy of Sluice is missing: pods may start without their slots",
            self.unguarded.clone(),
        );

        let version = Info::new([("version", env!("CARGO_PKG_VERSION"))]);
        registry.register("build", "Version of the running controller", version);
        registry.register(
            "epoch",
            "Leadership term of this controller, or 0 on a follower. Increases with every change of leader",
            self.epoch.clone(),
        );
        registry.register(
            "wait_seconds",
            "Time from the creation of a pod or claim until its slots are granted",
            self.wait_seconds.clone(),
        );
        registry.register(
            "hold_seconds",
            "Time from the grant (or controller startup) until the slots are released, recorded at release",
            self.hold_seconds.clone(),
        );
        registry.register(
            "releases",
            "Releases by kind: confirmed, presumed (pod termination could not be confirmed), \
             expired (a hold or claim ended without a release), forced (by an administrator), \
             ready and timeout (startup limits), void (cancelled grant)",
            self.releases.clone(),
        );
        self.register_failures();
    }

    fn register_failures(&mut self) {
        let registry = &mut self.registry;
        registry.register(
            "history_lines_dropped",
            "History lines dropped because the log stream could not keep up, or because one namespace \
             had ungranted requests on over 1,000 limits in a minute",
            self.history_lines_dropped.clone(),
        );
        registry.register(
            "events_dropped",
            "Events dropped because the send queue was full",
            self.events_dropped.clone(),
        );
        registry.register(
            "watch_errors",
            "Watches that failed with an error",
            self.watch_errors.clone(),
        );
        registry.register(
            "api_writes",
            "Writes to the API server by outcome: applied, conflict, refused, invalid, \
             not_found, busy (API server overloaded), unknown (no response)",
            self.writes.clone(),
        );
        self.denials.register(registry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patch_of_a_changed_object_counts_as_a_conflict() {
        let metrics = Metrics::new();
        for (kind, message) in [
            (
                "child",
                "the server rejected our request due to an error in our request",
            ),
            (
                "status",
                "ConcurrencyLimit.sluice.dev \"gpu\" is invalid: status: Invalid value",
            ),
        ] {
            metrics.record_write::<()>(kind, &Err(Failure::Invalid(message.to_owned())));
        }

        let scrape = metrics.render();
        assert!(scrape.contains(r#"sluice_api_writes_total{kind="child",outcome="conflict"} 1"#));
        assert!(scrape.contains(r#"sluice_api_writes_total{kind="status",outcome="invalid"} 1"#));
    }
}
