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
use crate::fixture::Fixture;
use crate::flags::{ENDED_CLAIMS_SECONDS, Election};
use crate::fleet::Fleet;
use crate::plan::Plan;
use crate::raw_clients::{self, Beliefs};
use crate::recovery::{Rest, outage, recover};
use crate::sdk_clients;
use crate::store::{Era, Segment, Store};
use crate::tally::{Counts, Tally};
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
    /// How often a program believed to hold for a while.
    pub beliefs: usize,
    /// How many of these times a program used a claim that it had used before.
    pub reuses: usize,
    /// The number of versions of objects that were judged.
    pub versions: usize,
    /// The number of segments of the history.
    pub segments: usize,
    /// How long it took from the last fault until everything was right, in seconds.
    pub recovery_seconds: f64,
    /// How long after an outage of the API server the first gate was opened, in seconds.
    pub resumed_seconds: f64,
    /// The number of holders that an operator had to release by hand, because their limit asks for proof.
    pub vouched: usize,
    /// What went wrong, in words; empty if nothing did.
    pub findings: Vec<String>,
}

impl Report {
    /// Adds the report of another round. Of times, the longer one is kept.
    pub fn add(&mut self, other: Self) {
        self.counts.add(&other.counts);
        self.grants += other.grants;
        self.claims += other.claims;
        self.takes += other.takes;
        self.named += other.named;
        self.beliefs += other.beliefs;
        self.reuses += other.reuses;
        self.versions += other.versions;
        self.segments += other.segments;
        self.recovery_seconds = self.recovery_seconds.max(other.recovery_seconds);
        self.resumed_seconds = self.resumed_seconds.max(other.resumed_seconds);
        self.vouched += other.vouched;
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
            beliefs,
            reuses,
            versions,
            segments,
            recovery_seconds,
            resumed_seconds,
            vouched,
            findings,
        } = self;
        write!(
            formatter,
            "{counts}\n\
             {grants} pods and {claims} claims granted, {takes} takes for a rate, {named} named leases, \
             {versions} versions of objects in \
             {segments} segments judged, and {beliefs} beliefs of holders, {reuses} of them in a claim that was used before\n\
             longest recovery {recovery_seconds:.0} s after the last fault, first grant {resumed_seconds:.1} s after an \
             outage at most\n\
             {vouched} holders without proof of their end, released by an operator's word\n\
             {} findings",
            findings.len()
        )
    }
}

/// Runs a round.
///
/// # Errors
/// When the harness fails; what Sluice does wrong is in the report's findings.
pub async fn play(settings: &Settings) -> Result<Report> {
    let mut rng = Rng::with_seed(settings.seed);
    let plan = Plan::draw(&mut rng.fork(), settings.seconds);
    // Nothing here needs the controller manager, and two cores are busy enough without it.
    let plane =
        Arc::new(ControlPlane::start(Options::default().without_controller_manager()).await?);
    let report = on(&plane, settings, plan, rng).await;
    match &report {
        Ok(report) if report.findings.is_empty() => {}
        Ok(report) => {
            let file = plane.directory().join("findings.txt");
            let _ = std::fs::write(file, report.findings.join("\n\n"));
            plane.keep_directory("the chaos found something");
        }
        Err(_) => plane.keep_directory("the chaos could not go on"),
    }
    report
}

async fn on(
    plane: &Arc<ControlPlane>,
    settings: &Settings,
    plan: Plan,
    mut rng: Rng,
) -> Result<Report> {
    let tally = Tally::new(plane.directory())?;
    let fixture = Fixture {
        client: plane.client(),
        namespace: plane.namespace("chaos").await?,
    };
    let mut store = Store::new(Arc::clone(plane), &fixture.namespace, &tally).await?;
    plane.install_crds().await?;
    fixture.found().await?;
    let Settings {
        program, election, ..
    } = settings;
    let fleet = Fleet::start(
        plane,
        program,
        &fixture.namespace,
        *election,
        &tally,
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
    let beliefs = Beliefs::default();

    let supervised = async {
        chaos(
            settings, plan, &fleet, &mut store, &fixture, &mut rng, &beliefs, &tally,
        )
        .await?;
        fleet.heal().await?;
        tally.note("all faults have stopped");
        let lost_patience = fixture.has_lost_patience().await;
        let mut rest = recover(&fixture, &mut store, &assumptions).await?;
        if lost_patience {
            let what = "the pod that waits for an hour was failed before its time";
            rest.stuck.get_or_insert_with(|| what.to_owned());
        }
        if settings.outage && rest.stuck.is_none() {
            outage(&fixture, &store, &mut rest).await?;
        }
        Ok::<Rest, Error>(rest)
    };
    let rest = tokio::select! {
        ended = supervised => ended?,
        failed = fleet.supervise() => return Err(failed.err().unwrap_or(crate::Error::Task("supervision"))),
    };
    let last = store.present().await?;
    let segments: Vec<_> = store.past().iter().chain([&last]).collect();
    let mut findings = fleet.findings().await;
    findings.extend(rest.stuck);
    let believed = beliefs.lock().map(|it| it.clone()).unwrap_or_default();
    findings.extend(check::check_round(&segments, &believed, &assumptions));
    if !findings.is_empty() {
        keep(plane.directory(), &segments)?;
    }
    let summaries: Vec<_> = segments.iter().map(|it| it.history.summary()).collect();
    let limits = || summaries.iter().flat_map(|it| it.limits.values());
    Ok(Report {
        counts: tally.counts(),
        grants: summaries.iter().map(|it| it.grants).sum(),
        claims: summaries.iter().map(|it| it.claims).sum(),
        takes: limits().map(|it| it.takes).sum(),
        named: limits().map(|it| it.named).sum(),
        beliefs: believed.len(),
        reuses: believed.len().saturating_sub(claims_of(&believed)),
        versions: segments.iter().map(|it| it.history.versions().len()).sum(),
        segments: segments.len(),
        recovery_seconds: rest.seconds,
        resumed_seconds: rest.resumed_seconds,
        vouched: rest.vouched,
        findings,
    })
}

/// The number of different claims that programs believed to hold.
fn claims_of(believed: &[(usize, HolderInterval)]) -> usize {
    let claims = believed.iter().map(|(era, belief)| (era, &belief.claim));
    claims.collect::<HashSet<_>>().len()
}

/// Writes all versions of all segments to files, one on each line, to examine what went wrong.
fn keep(directory: &Path, segments: &[&Segment]) -> Result<()> {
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

/// Runs users, programs and faults at the same time, until the time is over and all faults are undone.
#[expect(
    clippy::too_many_arguments,
    reason = "all that there is takes part in it"
)]
async fn chaos(
    settings: &Settings,
    plan: Plan,
    fleet: &Arc<Fleet>,
    store: &mut Store,
    fixture: &Fixture,
    rng: &mut Rng,
    beliefs: &Beliefs,
    tally: &Tally,
) -> Result<()> {
    let world = RwLock::new(Era::default());
    let begun = Instant::now();
    tally.note(&format!("seed {}: {plan:?}", settings.seed));
    let users = Users::new(fixture.clone(), rng.fork());
    let mut luck = rng.fork();
    let programs = raw_clients::live(fixture, &mut luck, &world, beliefs);
    let mut fortune = rng.fork();
    let borrowers = sdk_clients::live(fixture, &mut fortune, &world, beliefs);
    let blows = Arc::clone(fleet).suffer(begun, plan.blows);
    let quakes = store.suffer(begun, plan.quakes, fleet, &world);
    let time = async {
        tokio::time::sleep_until(begun + Duration::from_secs_f64(settings.seconds)).await;
        Ok(())
    };
    let planned = futures::future::try_join3(blows, quakes, time);
    tokio::select! {
        ended = planned => ended.map(drop),
        failed = users.live(&world) => failed,
        () = programs => Ok(()),
        () = borrowers => Ok(()),
    }
}

impl Settings {
    /// Settings for a round of this many seconds, with the controllers that this program runs.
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
