//! A steady load for comparing two controllers in alternating rounds.
//!
//! 200 slots open for a queue of pods, and every holder terminates as soon as its gate opens. Unlike a single burst of
//! grants, this writes statuses that are full of leases, includes releases, and reassigns every slot name.

use std::ffi::OsStr;
use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::Result;
use super::cluster::{BenchCluster, LIMIT};
use super::controller::Controller;
use super::handoff::end;
use super::observer::Observer;
use super::report::{Goal, Report, median, rate};

const SLOTS: usize = 200;
/// Pods per round.
const PODS: usize = 600;
/// Maximum number of terminations in flight.
const TERMINATIONS: usize = 16;
/// No further pair of rounds starts after this time. Single rounds differ by a third on a shared machine.
const DURATION: Duration = Duration::from_secs(180);

/// Runs two loads in alternating rounds, and reports the second relative to the first. `goals` are for the ratios of gates per
/// second, of status writes per gate, and of the controller's CPU time per gate.
pub(super) async fn compare(
    report: &mut Report,
    part: &str,
    labels: [&str; 2],
    loads: &[Load<'_>; 2],
    goals: [Goal; 3],
) -> Result<()> {
    let start = Instant::now();
    // The first round warms up connections and compiles the validation rules.
    for load in loads {
        load.round().await?;
    }
    let mut rounds = [Vec::new(), Vec::new()];
    let mut order = [0, 1];
    while rounds[0].is_empty() || start.elapsed() < DURATION {
        for side in order {
            rounds[side].push(loads[side].round().await?);
        }
        order.reverse();
    }
    let mut report = report.about(part);
    report.note("rounds of each", rounds[0].len() as f64, "");
    let figures = [
        "gates per second",
        "status writes per 1,000 gates",
        "controller CPU milliseconds per gate",
    ];
    for (index, (figure, goal)) in figures.into_iter().zip(goals).enumerate() {
        let medians = [0, 1].map(|side| median(rounds[side].iter().map(|round| round[index])));
        for (label, value) in labels.into_iter().zip(medians) {
            report.note(&format!("{figure}, {label}"), value, "");
        }
        // Each ratio compares adjacent rounds, because the speed of a shared machine drifts.
        let pairs = rounds[0].iter().zip(&rounds[1]);
        let ratio = median(pairs.map(|(first, second)| second[index] / first[index]));
        let label = format!("{figure}, {} / {}", labels[1], labels[0]);
        report.add(&label, ratio, "", goal);
    }
    Ok(())
}

/// A controller and its limit, which has no slots between rounds.
pub(super) struct Load<'a> {
    cluster: &'a BenchCluster,
    pub(super) namespace: String,
    controller: Controller,
}

impl<'a> Load<'a> {
    pub(super) async fn start(cluster: &'a BenchCluster, binary: &OsStr) -> Result<Self> {
        Self::with_log_filter(cluster, binary, "info").await
    }

    /// Starts a controller that logs JSON, as in the chart, with this `SLUICE_LOG`.
    pub(super) async fn with_log_filter(
        cluster: &'a BenchCluster,
        binary: &OsStr,
        filter: &str,
    ) -> Result<Self> {
        let namespace = cluster.plane.namespace("load").await?;
        let flags = [
            "--events=false",
            "--leader-elect=false",
            "--log-format=json",
        ];
        let environment = [("SLUICE_LOG", filter)];
        let controller =
            Controller::launch_binary(binary, cluster, &namespace, &flags, &environment)?;
        controller.ready().await?;
        cluster.create_limit(&namespace, 0).await?;
        Ok(Self {
            cluster,
            namespace,
            controller,
        })
    }

    /// Names the slots with a list, which costs more to store and validate than a range.
    pub(super) async fn add_names(&self) -> Result<()> {
        let names: Vec<String> = (0..SLOTS).map(|it| format!("account-{it}")).collect();
        let patch = Patch::Merge(json!({"spec": {"slotNames": names}}));
        let limits = self.cluster.limits(&self.namespace);
        limits.patch(LIMIT, &PatchParams::default(), &patch).await?;
        self.cluster
            .wait_for_limit(&self.namespace, "to have names", |it| it["schema"] == 3)
            .await
    }

    /// Runs one queue of pods to completion. Returns the gates per second, the status writes per 1,000 gates, and the
    /// controller's CPU time per gate in milliseconds.
    async fn round(&self) -> Result<[f64; 3]> {
        let (cluster, namespace) = (self.cluster, &self.namespace);
        let pods = cluster.create_pods(namespace, PODS).await?;
        self.controller.waits_for(PODS).await?;
        let observer = Observer::start(cluster, namespace).await?;
        let before = cluster.writes(&["concurrencylimits"]).await?;
        let (start, cpu) = (Instant::now(), self.controller.cpu_seconds()?);
        let (resized, last) =
            tokio::join!(cluster.resize(namespace, SLOTS), self.end_holders(observer));
        resized?;
        let elapsed = last? - start;
        cluster
            .wait_for_limit(namespace, "to be free", |status| status["inUse"] == 0)
            .await?;
        let cpu = self.controller.cpu_seconds()? - cpu;
        // One of the writes is the resize.
        let writes = cluster.writes(&["concurrencylimits"]).await? - before - 1;
        cluster.resize(namespace, 0).await?;
        cluster.delete_pods(namespace, pods).await?;
        let per_thousand = |total: f64| total * 1_000.0 / PODS as f64;
        Ok([
            rate(PODS, elapsed),
            per_thousand(writes as f64),
            per_thousand(cpu),
        ])
    }

    /// Terminates each pod when its gate opens, and returns the time at which the last gate opened.
    async fn end_holders(&self, observer: Observer) -> Result<Instant> {
        let pods = self.cluster.pods(&self.namespace);
        let opened = stream::unfold(observer, async |mut it| Some((it.next().await, it)));
        let ended = opened.take(PODS).map(async |opened| {
            let opened = opened?;
            end(&pods, &opened.pod).await.map(|()| opened.at)
        });
        let times: Vec<Instant> = ended.buffer_unordered(TERMINATIONS).try_collect().await?;
        Ok(times.into_iter().max().ok_or("no gate opened")?)
    }
}
