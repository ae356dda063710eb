//! One chaos round: starts a dedicated control plane, injects faults for a while, then verifies
//! recovery.

use std::collections::HashSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use serde_json::json;
use sluice_checker::{Assumptions, HolderInterval};
use sluice_testenv::{ControlPlane, Error, Options, Result};
use tokio::sync::RwLock;
use tokio::time::Instant;

use crate::check;
use crate::fault_log::{Counts, FaultLog};
use crate::fixture::Fixture;
use crate::flags::{ENDED_CLAIMS_SECONDS, Election};
use crate::fleet::Fleet;
use crate::plan::Plan;
use crate::raw_clients::{self, HolderLog};
use crate::recovery::{Recovery, outage, recover};
use crate::sdk_clients;
use crate::store::{Segment, Store, Timeline};
use crate::users::Users;

/// The settings of a round.
#[derive(Clone, Debug)]
pub struct Settings {
    /// A binary that runs a controller when its first argument is [`crate::CONTROLLER`].
    pub program: PathBuf,
    /// The seed of all faults.
    pub seed: u64,
    /// How long faults last, in seconds.
    pub seconds: f64,
    /// Whether the controllers elect a leader.
    pub election: Election,
    /// Whether the API server cannot be reached for a minute at the end.
    pub outage: bool,
}

/// The result of a round.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// How often each fault happened.
    pub counts: Counts,
    /// The number of grants to pods, including those in segments that a restore has ended.
    pub grants: usize,
    /// The number of grants to claims, counted in the same way.
    pub claims: usize,
    /// How often something was taken for a rate, counted in the same way.
    pub takes: usize,
    /// The number of leases that were granted with slot names, counted in the same way.
    pub named: usize,
    /// The number of intervals during which a client considered its lease valid.
    pub intervals: usize,
    /// How many of these intervals reused a claim.
    pub reuses: usize,
    /// The number of object versions checked.
    pub versions: usize,
    /// The number of segments of the history.
    pub segments: usize,
    /// The time from the last fault to quiescence, in seconds.
    pub recovery_seconds: f64,
    /// How long after an outage of the API server the first gate was opened, in seconds.
    pub resumed_seconds: f64,
    /// The number of holders that an operator had to release manually, because their limit requires proof.
    pub released_manually: usize,
    /// Human-readable descriptions of the failures, if any.
    pub findings: Vec<String>,
}

impl Report {
    /// Adds the report of another round. For durations, retains the maximum.
    pub fn add(&mut self, other: Self) {
        self.counts.add(&other.counts);
        self.grants += other.grants;
        self.claims += other.claims;
        self.takes += other.takes;
        self.named += other.named;
        self.intervals += other.intervals;
        self.reuses += other.reuses;
        self.versions += other.versions;
        self.segments += other.segments;
        self.recovery_seconds = self.recovery_seconds.max(other.recovery_seconds);
        self.resumed_seconds = self.resumed_seconds.max(other.resumed_seconds);
        self.released_manually += other.released_manually;
        self.findings.extend(other.findings);
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            counts,
            grants,
            claims,
            takes,
            named,
            intervals,
            reuses,
            versions,
            segments,
            recovery_seconds,
            resumed_seconds,
            released_manually,
            findings,
        } = self;
        write!(
            formatter,
            "{counts}\n\
             {grants} pods and {claims} claims granted, {takes} takes for a rate, {named} named leases, \
             {versions} versions of objects in \
             {segments} segments checked, and {intervals} holder intervals, {reuses} of them on a reused claim\n\
             longest recovery {recovery_seconds:.0} s after the last fault, first grant {resumed_seconds:.1} s after an \
             outage at most\n\
             {released_manually} holders released by an operator without proof of termination\n\
             {} findings",
            findings.len()
        )
    }
}

/// Runs a round.
///
/// # Errors
/// Fails if the harness fails. Bugs in Sluice are returned as the report's findings.
pub async fn run_round(settings: &Settings) -> Result<Report> {
    let mut rng = Rng::with_seed(settings.seed);
    let plan = Plan::draw(&mut rng.fork(), settings.seconds);
    // Nothing here needs the controller manager, and two cores are busy enough without it.
    let plane =
        Arc::new(ControlPlane::start(Options::default().without_controller_manager()).await?);
    let report = run_on(&plane, settings, plan, rng).await;
    match &report {
        Ok(report) if report.findings.is_empty() => {}
        Ok(report) => {
            let file = plane.directory().join("findings.txt");
            let _ = std::fs::write(file, report.findings.join("\n\n"));
            plane.keep_directory("the chaos round has findings");
        }
        Err(_) => plane.keep_directory("the chaos harness failed"),
    }
    report
}

async fn run_on(
    plane: &Arc<ControlPlane>,
    settings: &Settings,
    plan: Plan,
    mut rng: Rng,
) -> Result<Report> {
    let fault_log = FaultLog::new(plane.directory())?;
    let fixture = Fixture {
        client: plane.client(),
        namespace: plane.namespace("chaos").await?,
    };
    let mut store = Store::new(Arc::clone(plane), &fixture.namespace, &fault_log).await?;
    plane.install_crds().await?;
    fixture.create_limits().await?;
    let Settings {
        program, election, ..
    } = settings;
    let fleet = Fleet::start(
        plane,
        program,
        &fixture.namespace,
        *election,
        &fault_log,
        &mut rng,
    )
    .await?;
    let fleet = Arc::new(fleet);
    let by_hand = fixture.poison_limit().await?;
    fixture.poison_pods().await?;
    fixture.full_tenant().await?;
    let assumptions = Assumptions::none()
        .written_by_hand(by_hand)
        .watch_gaps()
        .finished_claims_retained(ENDED_CLAIMS_SECONDS);
    let intervals = HolderLog::default();

    let supervised = async {
        chaos(
            settings, plan, &fleet, &mut store, &fixture, &mut rng, &intervals, &fault_log,
        )
        .await?;
        fleet.heal().await?;
        fault_log.message("all faults have stopped");
        let failed_early = fixture.long_waiter_failed().await;
        let mut recovery = recover(&fixture, &mut store, &assumptions).await?;
        if failed_early {
            let what = "the pod with a one-hour timeout was failed early";
            recovery.stuck.get_or_insert_with(|| what.to_owned());
        }
        if settings.outage && recovery.stuck.is_none() {
            outage(&fixture, &store, &mut recovery).await?;
        }
        Ok::<Recovery, Error>(recovery)
    };
    let recovery = tokio::select! {
        ended = supervised => ended?,
        failed = fleet.supervise() => return Err(failed.err().unwrap_or(crate::Error::Task("supervision"))),
    };
    let last = store.current().await?;
    let segments: Vec<_> = store.past().iter().chain([&last]).collect();
    let mut findings = fleet.findings().await;
    findings.extend(recovery.stuck);
    let recorded = intervals.lock().map(|it| it.clone()).unwrap_or_default();
    findings.extend(check::check_round(&segments, &recorded, &assumptions));
    if !findings.is_empty() {
        write_histories(plane.directory(), &segments)?;
    }
    let summaries: Vec<_> = segments.iter().map(|it| it.history.summary()).collect();
    let limits = || summaries.iter().flat_map(|it| it.limits.values());
    Ok(Report {
        counts: fault_log.counts(),
        grants: summaries.iter().map(|it| it.grants).sum(),
        claims: summaries.iter().map(|it| it.claims).sum(),
        takes: limits().map(|it| it.takes).sum(),
        named: limits().map(|it| it.named).sum(),
        intervals: recorded.len(),
        reuses: recorded.len().saturating_sub(claims_of(&recorded)),
        versions: segments.iter().map(|it| it.history.versions().len()).sum(),
        segments: segments.len(),
        recovery_seconds: recovery.seconds,
        resumed_seconds: recovery.resumed_seconds,
        released_manually: recovery.released_manually,
        findings,
    })
}

/// Counts the distinct claims in these intervals.
fn claims_of(recorded: &[(usize, HolderInterval)]) -> usize {
    let claims = recorded
        .iter()
        .map(|(generation, interval)| (generation, &interval.claim));
    claims.collect::<HashSet<_>>().len()
}

/// Writes each segment to a file for debugging, with one version per line.
fn write_histories(directory: &Path, segments: &[&Segment]) -> Result<()> {
    for (index, segment) in segments.iter().enumerate() {
        let path = directory.join(format!("history-{index}.jsonl"));
        let lines: Vec<String> = segment
            .history
            .versions()
            .iter()
            .map(|it| {
                let object = it.object.as_deref();
                json!({"revision": it.revision, "kind": it.kind.to_string(), "name": it.name, "object": object})
                    .to_string()
            })
            .collect();
        std::fs::write(&path, lines.join("\n"))
            .map_err(Error::io(format!("write {}", path.display())))?;
    }
    Ok(())
}

/// Runs users, clients and faults concurrently, until the time has elapsed and all faults are undone.
#[expect(
    clippy::too_many_arguments,
    reason = "it drives every component of the round"
)]
async fn chaos(
    settings: &Settings,
    plan: Plan,
    fleet: &Arc<Fleet>,
    store: &mut Store,
    fixture: &Fixture,
    rng: &mut Rng,
    intervals: &HolderLog,
    fault_log: &FaultLog,
) -> Result<()> {
    let timeline = RwLock::new(Timeline::default());
    let started = Instant::now();
    fault_log.message(&format!("seed {}: {plan:?}", settings.seed));
    let users = Users::new(fixture.clone(), rng.fork());
    let mut raw_rng = rng.fork();
    let raw = raw_clients::run(fixture, &mut raw_rng, &timeline, intervals);
    let mut sdk_rng = rng.fork();
    let sdk = sdk_clients::run(fixture, &mut sdk_rng, &timeline, intervals);
    let process_faults = Arc::clone(fleet).inject(started, plan.process_faults);
    let store_faults = store.inject(started, plan.store_faults, fleet, &timeline);
    let time = async {
        tokio::time::sleep_until(started + Duration::from_secs_f64(settings.seconds)).await;
        Ok(())
    };
    let planned = futures::future::try_join3(process_faults, store_faults, time);
    tokio::select! {
        ended = planned => ended.map(drop),
        failed = users.run(&timeline) => failed,
        () = raw => Ok(()),
        () = sdk => Ok(()),
    }
}

impl Settings {
    /// Creates settings for a round of this many seconds, whose controllers run from the binary `program`.
    #[must_use]
    pub fn new(program: &Path, seed: u64, seconds: f64) -> Self {
        Self {
            program: program.to_owned(),
            seed,
            seconds,
            election: Election::Off,
            outage: true,
        }
    }
}
