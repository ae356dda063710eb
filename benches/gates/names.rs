//! Parts (m) and (n): the cost of named slots, for limits that do not use them and for limits that do.
//!
//! Both parts use the same load. 200 slots open for a queue of pods, and every holder terminates as soon as its gate opens.
//! Unlike a single burst of grants, this writes statuses that are full of leases, and reassigns every name.

use std::ffi::{OsStr, OsString};
use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use tokio::process::Command;

use super::Result;
use super::controller::{Controller, binary};
use super::handoff::end;
use super::observer::Observer;
use super::report::{Goal, Report, median, rate};
use super::stage::{LIMIT, Stage};

/// Environment variable with the path of the binary that part (m) compares against.
const EARLIER_BINARY: &str = "SLUICE_EARLIER_BINARY";
const SLOTS: usize = 200;
/// Pods per round.
const PODS: usize = 600;
/// Maximum number of terminations in flight.
const TERMINATIONS: usize = 16;
/// No further pair of rounds starts after this time.
const DURATION: Duration = Duration::from_secs(80);

/// Part (m): an unnamed limit, against the same limit under an earlier version.
///
/// Each version has a new control plane with its own CRDs, so the ratios include the cost of new validation rules.
pub(super) async fn against_earlier_version(stage: &Stage, report: &mut Report) -> Result<()> {
    let Some(earlier) = std::env::var_os(EARLIER_BINARY) else {
        let advice = format!("set {EARLIER_BINARY} to the path of an earlier `sluice` binary");
        if std::env::args().any(|argument| argument == "m") {
            return Err(format!("cannot run part m: {advice}").into());
        }
        eprintln!("skipping part m: {advice}");
        return Ok(());
    };
    let binaries: [OsString; 2] = [earlier, binary()];
    let earlier = Stage::with_crds(crds_of(stage, &binaries[0], "earlier-crds").await?).await?;
    let current = Stage::with_crds(crds_of(stage, &binaries[1], "current-crds").await?).await?;
    let loads = [
        Load::start(&earlier, &binaries[0]).await?,
        Load::start(&current, &binaries[1]).await?,
    ];
    let goals = [Goal::AtLeast(0.95), Goal::AtMost(1.05)];
    compare(report, "(m) ", ["earlier", "current"], loads, goals).await
}

/// Part (n): a limit with 200 names, against an unnamed one with 200 slots.
pub(super) async fn against_unnamed(stage: &Stage, report: &mut Report) -> Result<()> {
    let unnamed = Load::start(stage, &binary()).await?;
    let named = Load::start(stage, &binary()).await?;
    named.add_names().await?;
    let (loads, goals) = ([unnamed, named], [Goal::AtLeast(0.7), Goal::None]);
    compare(report, "(n) ", ["unnamed", "named"], loads, goals).await
}

/// Runs two loads in alternating rounds, and reports the second relative to the first. `goals` are for the ratios of gates per
/// second and of status writes per gate.
async fn compare(
    report: &mut Report,
    part: &str,
    labels: [&str; 2],
    loads: [Load<'_>; 2],
    goals: [Goal; 2],
) -> Result<()> {
    let start = Instant::now();
    // The first round warms up connections and compiles the validation rules.
    for load in &loads {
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
    let figures = ["gates per second", "status writes per 1,000 gates"];
    for (index, (figure, goal)) in figures.into_iter().zip(goals).enumerate() {
        let medians = [0, 1].map(|side| median(rounds[side].iter().map(|round| round[index])));
        for (label, value) in labels.into_iter().zip(medians) {
            report.note(&format!("{figure}, {label}"), value, "");
        }
        let ratio = format!("{figure}, {} / {}", labels[1], labels[0]);
        report.add(&ratio, medians[1] / medians[0], "", goal);
    }
    Ok(())
}

/// Returns the CRDs that a binary generates.
async fn crds_of(
    stage: &Stage,
    binary: &OsStr,
    folder: &str,
) -> Result<Vec<CustomResourceDefinition>> {
    let folder = stage.directory().join(folder);
    let mut command = Command::new(binary);
    let output = command.args(["crds", "--output"]).arg(&folder).output();
    let failed = |cause: String| format!("failed to run `{} crds`: {cause}", binary.display());
    let output = output.await.map_err(|error| failed(error.to_string()))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).into_owned()).into());
    }
    std::fs::read_dir(folder)?
        .map(|file| Ok(serde_yaml::from_slice(&std::fs::read(file?.path())?)?))
        .collect()
}

/// A controller and its limit, which has no slots between rounds.
struct Load<'a> {
    stage: &'a Stage,
    namespace: String,
    controller: Controller,
}

impl<'a> Load<'a> {
    async fn start(stage: &'a Stage, binary: &OsStr) -> Result<Self> {
        let namespace = stage.plane.namespace("names").await?;
        let flags = ["--events=false", "--leader-elect=false"];
        let controller = Controller::launch_binary(binary, stage, &namespace, &flags)?;
        controller.ready().await?;
        stage.create_limit(&namespace, 0).await?;
        Ok(Self {
            stage,
            namespace,
            controller,
        })
    }

    /// Names the slots with a list, which costs more to store and validate than a range.
    async fn add_names(&self) -> Result<()> {
        let names: Vec<String> = (0..SLOTS).map(|it| format!("account-{it}")).collect();
        let patch = Patch::Merge(json!({"spec": {"slotNames": names}}));
        let limits = self.stage.limits(&self.namespace);
        limits.patch(LIMIT, &PatchParams::default(), &patch).await?;
        self.stage
            .limit_has(&self.namespace, "to have names", |it| it["schema"] == 3)
            .await
    }

    /// Runs one queue of pods to completion. Returns the gates per second, and the status writes per 1,000 gates.
    async fn round(&self) -> Result<[f64; 2]> {
        let (stage, namespace) = (self.stage, &self.namespace);
        let pods = stage.create_pods(namespace, PODS).await?;
        self.controller.waits_for(PODS).await?;
        let observer = Observer::start(stage, namespace).await?;
        let before = stage.writes(&["concurrencylimits"]).await?;
        let start = Instant::now();
        let (resized, last) =
            tokio::join!(stage.resize(namespace, SLOTS), self.end_holders(observer));
        resized?;
        let elapsed = last? - start;
        stage
            .limit_has(namespace, "to be free", |status| status["inUse"] == 0)
            .await?;
        // One of the writes is the resize.
        let writes = stage.writes(&["concurrencylimits"]).await? - before - 1;
        stage.resize(namespace, 0).await?;
        stage.delete_pods(namespace, pods).await?;
        Ok([rate(PODS, elapsed), writes as f64 * 1_000.0 / PODS as f64])
    }

    /// Terminates each pod when its gate opens, and returns the time at which the last gate opened.
    async fn end_holders(&self, observer: Observer) -> Result<Instant> {
        let pods = self.stage.pods(&self.namespace);
        let opened = stream::unfold(observer, async |mut it| Some((it.next().await, it)));
        let ended = opened.take(PODS).map(async |opened| {
            let opened = opened?;
            end(&pods, &opened.pod).await.map(|()| opened.at)
        });
        let times: Vec<Instant> = ended.buffer_unordered(TERMINATIONS).try_collect().await?;
        Ok(times.into_iter().max().ok_or("no gate opened")?)
    }
}
