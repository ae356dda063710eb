//! Waits for the controller's own timers, and measures the handover during a relist and the
//! traffic of an idle hour.

use std::path::Path;
use std::time::{Duration, Instant};

use super::proxy::{Proxy, Traffic};
use super::{HOME, LARGEST, create, create_limit, measure_handover, pods, wait_for_grant};
use crate::Result;
use crate::cluster::{BenchCluster, eventually};
use crate::report::{About, Goal, median, milliseconds};

/// The average interval of the lists that the budget does not cover.
const TEN_MINUTES: Duration = Duration::from_secs(600);
/// The time within which each of them runs once, including jitter.
const TIMERS_MAX: Duration = Duration::from_secs(760);
const POLL: Duration = Duration::from_millis(20);
/// The limit whose slot is handed over.
const LIMIT: &str = "during-relist";
/// The log field with the interval of relists and sweeps.
const INTERVAL_FIELD: &str = "interval_minutes=";

pub(super) struct Measurement<'a> {
    pub(super) cluster: &'a BenchCluster,
    pub(super) proxy: &'a Proxy,
    pub(super) leader_log: &'a Path,
    pub(super) standby_started: Instant,
    /// The traffic of watches and Lease renewals.
    pub(super) continuous_per_hour: Traffic,
    /// The median handover without a relist, in milliseconds.
    pub(super) usual_handover: f64,
}

impl Measurement<'_> {
    pub(super) async fn run(&self, report: &mut About<'_>) -> Result<()> {
        let before = *self.proxy.counters();
        self.measure_relist(report).await?;
        tokio::time::sleep_until((self.standby_started + TIMERS_MAX).into()).await;
        let after = *self.proxy.counters();

        let relist = after.relists;
        let sweep = self.measure_sweep().await?;
        let interval = self.interval()?;
        report.note("relist", relist.bytes / 1e6, "MB");
        report.note("sweep", sweep.bytes / 1e6, "MB");
        report.note(
            "interval of relists and sweeps",
            interval.as_secs_f64() / 60.0,
            "min",
        );

        // Policies are read once per hour, and a start reads them more often than that.
        let ten_minute_reads = after.other_reads.since(before.other_reads);
        let hour = (self.continuous_per_hour)
            .plus(before.policy_reads)
            .plus(ten_minute_reads.per_hour(TEN_MINUTES))
            .plus(relist.plus(sweep).per_hour(interval));
        report.note("requests per idle hour", hour.requests, "");
        report.add(
            "responses per idle hour",
            hour.bytes / 1e6,
            "MB",
            Goal::AtMost(300.0),
        );
        Ok(())
    }

    /// Hands a slot over repeatedly for as long as the leader's first relist lasts.
    async fn measure_relist(&self, report: &mut About<'_>) -> Result<()> {
        let cluster = self.cluster;
        create_limit(cluster, LIMIT).await?;
        let lists = self.proxy.counters().streamed_lists;
        let has_started = || async { (self.proxy.counters().relists.requests > 0.0).then_some(()) };
        sluice_testenv::eventually("the relist", TIMERS_MAX, POLL, has_started).await?;

        let started = Instant::now();
        let mut handovers = Vec::new();
        // The last handover may outlast the relist, as every one would if the watch were stopped.
        while self.proxy.counters().streamed_lists == lists {
            create(cluster, HOME, pods::requesting("first", LIMIT)).await?;
            wait_for_grant(cluster, HOME, "first").await?;
            if self.proxy.counters().streamed_lists == lists {
                handovers.push(measure_handover(cluster, LIMIT).await?);
            }
        }
        if handovers.is_empty() {
            return Err("no pod was granted during the relist".into());
        }

        report.note(
            "duration of the relist",
            milliseconds(started.elapsed()),
            "ms",
        );
        report.note("handovers during the relist", handovers.len() as f64, "");
        let slowest = handovers.iter().copied().fold(0.0, f64::max);
        report.note("slowest handover during the relist", slowest, "ms");
        let handover = median(handovers);
        report.note("handover during the relist", handover, "ms");
        let ratio = handover / self.usual_handover;
        report.add(
            "handover during the relist / usual",
            ratio,
            "",
            Goal::AtMost(2.0),
        );
        Ok(())
    }

    /// Adds the unrelated pods, and triggers a sweep by editing a policy's binding.
    async fn measure_sweep(&self) -> Result<Traffic> {
        self.proxy.set_count("unrelated", LARGEST.finished);
        let before = *self.proxy.counters();
        let interval = self.interval()?;
        let edit = r#"--patch={"spec":{"validationActions":["Deny","Audit"]}}"#;
        let binding = "validatingadmissionpolicybinding/sluice-request";
        let arguments = ["patch", binding, "--type=merge", edit];
        let output = self.cluster.plane.kubectl(&arguments)?.output()?;
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into());
        }

        eventually("the sweep", async || Ok(self.interval()? > interval)).await?;
        Ok(self.proxy.counters().sweeps.since(before.sweeps))
    }

    /// Returns the interval of relists and sweeps that the leader last logged.
    fn interval(&self) -> Result<Duration> {
        let log = std::fs::read_to_string(self.leader_log)?;
        let Some((_, rest)) = log.rsplit_once(INTERVAL_FIELD) else {
            return Ok(TEN_MINUTES);
        };
        let minutes: u64 = rest.split_whitespace().next().unwrap_or_default().parse()?;
        Ok(Duration::from_secs(60 * minutes))
    }
}
