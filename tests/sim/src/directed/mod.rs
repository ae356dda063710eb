//! Directed runs: scripted tests on a small fault-free cluster, each named after the property it
//! asserts.
//!
//! They cover situations that random runs rarely reach, and properties that per-version checks
//! cannot detect, such as grant order. Runs that can be expressed as scenarios are in
//! `tests/data/golden`, and [`crate::scenarios`] executes them.

mod cache;
mod claim;
mod clones;
pub mod fleet;
mod holds;
mod late;
mod slot_names;
mod startup;
mod terminating;

use sluice::api::names;
use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::{LimitSpec, Uid};

use crate::bugs::Bug;
use crate::check::Violation;
use crate::server::Pod;
use crate::simulation::plan::Plan;
use crate::simulation::{SECOND, Simulation};

/// A directed run.
pub type Run = fn(&mut Simulation) -> Result<(), Violation>;

/// All directed runs, by name.
pub const ALL: &[(&str, Run)] = &[
    (
        "small requests do not starve a large one",
        large_among_small,
    ),
    ("a rate limit grants a burst and then its refill rate", pace),
    (
        "a pod that bypassed admission during a recount is adopted",
        bypass_admission,
    ),
    (
        "a last-moment worker change prevents the gate from opening",
        late::worker_changes,
    ),
    (
        "a last-moment request change prevents the gate from opening",
        late::request_changes,
    ),
    (
        "an edit that is reverted at the last moment invalidates the old attempt",
        late::edited_back,
    ),
    (
        "an aborted take is refunded immediately",
        late::take_aborted,
    ),
    (
        "an abort does not raise the attempt after the gate has opened",
        late::gate_opens,
    ),
    ("a pod's attempt never decreases", late::attempt_rises),
    (
        "a gate opens only after the status write is acknowledged",
        late::outcome_unknown,
    ),
    (
        "a claim is not granted with an outdated attempt",
        late::claim_attempt_rises,
    ),
    (
        "a claim that is renewed at the last moment is not revoked",
        late::renewed,
    ),
    ("a pod without our label holds its slot", unlabelled),
    (
        "a pod that lost our label during a relist holds its slot",
        missing_in_list,
    ),
    (
        "a Confirmed limit retains a force-deleted pod's slot while its containers run",
        proven,
    ),
    (
        "all requests waiting for the live read of an absent limit are granted",
        absent,
    ),
    (
        "a reactivated limit is not bypassed because of a stale cache",
        cache::reactivated,
    ),
    (
        "a limit is not treated as absent because of a stale cache",
        cache::stale_absence,
    ),
    (
        "a new limit adopts a holder that the watch has not delivered",
        cache::unobserved_holder,
    ),
    (
        "a pod that reuses a name does not inherit its slots",
        cache::replaced,
    ),
    (
        "a pod that a restore returns to the queue is granted again",
        restored,
    ),
    (
        "a claim that is never renewed holds for its lease and the lock delay",
        late::never_renewed,
    ),
    (
        "a claim is revoked before an operator frees its slot",
        late::released_manually,
    ),
    (
        "a released claim frees its slot immediately and is then deleted",
        claim::released,
    ),
    (
        "a claim is revoked after maxHoldSeconds",
        claim::held_too_long,
    ),
    (
        "a claim is not denied for a limit that the watch has not delivered",
        claim::unobserved_limit,
    ),
    (
        "a controller that observes a grant late does not revoke it",
        claim::grant_observed_late,
    ),
    (
        "a process does not use another's claim with the same name and session",
        clones::same_name,
    ),
    (
        "a process does not release another's claim with the same session",
        clones::same_session,
    ),
    (
        "processes that start simultaneously hold one after the other",
        clones::same_moment,
    ),
    (
        "the idle slots of a stopped process are not freed",
        clones::stopped,
    ),
    (
        "one of two clones loses the claim within a lease",
        clones::cloned,
    ),
    (
        "the losing clone does not release the other's claim",
        clones::clone_returns,
    ),
    (
        "a client holds recalled slots until it releases them",
        clones::recalled,
    ),
    ("a takeover yields a higher token", clones::taken_over),
    (
        "a name is not reassigned while the adoption of its holder is unconfirmed",
        slot_names::lease_erased,
    ),
    (
        "a re-created limit adopts its holders with their names",
        slot_names::recreated,
    ),
    (
        "a reusable claim is recalled when its name is paused",
        slot_names::paused_while_reused,
    ),
    (
        "a pod receives the names of the write that was applied",
        slot_names::paused_during_write,
    ),
    (
        "a pruned family grants nothing until its manifest is reapplied",
        slot_names::family_pruned,
    ),
    (
        "an adoption retains its names if the limit gains names meanwhile",
        slot_names::names_added_during_adoption,
    ),
    (
        "a hold ends at its time, and its slot is granted again",
        holds::ends,
    ),
    (
        "a failover does not move the end of a hold",
        holds::failover,
    ),
    (
        "a hold that ended without a leader is revoked 15 s after the next one starts",
        holds::ended_without_leader,
    ),
    ("a hold whose waiter died costs 15 s", holds::waiter_died),
    (
        "a hold that is extended at the last moment is not revoked",
        holds::extended_late,
    ),
    (
        "a hold survives a leader that starts with a wrong Date",
        holds::wrong_date,
    ),
    (
        "a deleted hold occupies its slot until its end, also after a failover",
        holds::deleted,
    ),
    (
        "a shortened linger that arrives after a failover takes effect",
        holds::shortened_late,
    ),
    (
        "a hold ends early if the server's clock jumps ahead, and the next token is higher",
        holds::clock_jumps,
    ),
    (
        "a terminating pod is released after its timeout, and a new leader does not adopt it",
        terminating::released,
    ),
    (
        "a recreated limit counts a terminating pod until its timeout",
        terminating::adopted,
    ),
    (
        "a pod with an unmet readiness gate holds until its startup timeout",
        startup::gate_unmet,
    ),
    (
        "a new leader does not count a pod that was Ready",
        startup::not_adopted,
    ),
    (
        "a blocked request is not overtaken by a lower priority",
        high_among_low,
    ),
];

/// The maximum time until a pod with a free slot is running, in seconds.
const START_SECONDS: u32 = 20;

/// How often each directed run is repeated, each time with different latencies.
pub(crate) const TIMES: u64 = 12;

/// The directed run of this name.
pub fn named(name: &str) -> Option<Run> {
    let found = ALL.iter().find(|(it, _)| *it == name);
    found.map(|(_, directed_run)| *directed_run)
}

/// Executes a directed run with an optional bug.
pub fn run(directed_run: Run, bug: Option<&'static Bug>) -> Result<(), Violation> {
    for time in 0..TIMES {
        let mut sim = Simulation::new(Plan {
            bug,
            ..Plan::quiet(time)
        });
        directed_run(&mut sim)?;
    }
    Ok(())
}

pub(crate) fn pod(name: &str, slots: &str) -> Pod {
    let mut pod = Pod::new("ns".into(), name.into());
    pod.annotate(names::SLOTS, slots);
    pod
}

pub(crate) fn create(sim: &mut Simulation, name: &str, slots: &str) -> Uid {
    match sim.server.create_pod(pod(name, slots), false) {
        Some(uid) => uid,
        None => crate::bug("a pod with that name already exists"),
    }
}

/// The spec of a limit.
pub(crate) fn spec_of(sim: &Simulation, name: &str) -> LimitSpec {
    let limit = sim.server.limit(&limit(name));
    match limit.and_then(|limit| limit.spec.read()) {
        Some(spec) => spec.clone(),
        None => crate::bug("there is no such limit"),
    }
}

/// Deletes a limit and creates it again with the same spec.
pub(crate) fn recreate(sim: &mut Simulation, name: &str) {
    let spec = spec_of(sim, name);
    sim.server.delete_limit(&limit(name));
    sim.server.create_limit(&limit(name), spec);
}

pub(crate) fn wait(sim: &mut Simulation, seconds: u64) -> Result<(), Violation> {
    let end = sim.now().saturating_add(seconds * SECOND);
    while sim.now() < end {
        sim.step()?;
    }
    Ok(())
}

pub(crate) fn fail(what: String) -> Result<(), Violation> {
    let about = Vec::new();
    Err(Violation {
        rule: "directed run",
        what,
        about,
    })
}

/// `net` has three slots, and reserves for requests that have waited for twenty seconds.
fn large_among_small(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    for number in 0..3 {
        create(sim, &format!("early-{number}"), "net");
    }
    wait(sim, 2)?;
    let large = create(sim, "large", "net=3");
    for number in 0..240 {
        create(sim, &format!("small-{number}"), "net");
        wait(sim, 1)?;
        if !sim.server.is_gated(&large) {
            return Ok(());
        }
    }
    fail("large waited for four minutes while small ones passed".to_owned())
}

/// Pods of a low priority keep `net` full, and more are queued. The history checker reports any that overtakes `high`.
fn high_among_low(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    for number in 0..12 {
        let mut low = pod(&format!("low-{number}"), "net");
        low.priority = -10;
        sim.server.create_pod(low, false);
    }
    wait(sim, 2)?;
    let high = create(sim, "high", "net=3");
    for _ in 0..120 {
        wait(sim, 1)?;
        if !sim.server.is_gated(&high) {
            return Ok(());
        }
    }
    fail("high waited for two minutes".to_owned())
}

/// Pods bypass admission. The controller finds and labels them while the limits of a new cluster are being fenced.
fn bypass_admission(sim: &mut Simulation) -> Result<(), Violation> {
    let mut uids = Vec::new();
    for (number, slots) in ["db", "net", "strict", "gpu"].into_iter().enumerate() {
        let past = pod(&format!("past-{number}"), slots);
        uids.extend(sim.server.create_pod(past, true));
    }
    wait(sim, 8)?;
    for uid in uids {
        let seen = sim.server.pod(&uid);
        let runs = seen.is_some_and(|seen| !seen.pod.phase.is_terminal());
        let mut holders = sim.server.limits().flat_map(entries);
        if runs && !holders.any(|lease| lease.uid == uid) {
            return fail(format!("{uid} is running, but no limit counts it"));
        }
    }
    Ok(())
}

/// Pods that ignore missing limits request `nothing`, which does not exist.
fn absent(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let mut uids = Vec::new();
    for number in 0..6 {
        let mut pod = pod(&format!("careless-{number}"), "nothing");
        pod.annotate(names::IF_MISSING, "Ignore");
        uids.extend(sim.server.create_pod(pod, false));
        let end = sim.now().saturating_add(SECOND / 80);
        while sim.now() < end {
            sim.step()?;
        }
    }
    wait(sim, 20)?;
    match uids.iter().find(|uid| sim.server.is_gated(uid)) {
        Some(uid) => fail(format!("{uid} is still waiting")),
        None => Ok(()),
    }
}

/// `api` has four slots, and refills one every two seconds.
fn pace(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    for number in 0..16 {
        let mut taking = Pod::new("ns".into(), format!("taking-{number}").into());
        taking.annotate(names::RATE_LIMITS, "api");
        sim.server.create_pod(taking, false);
    }
    wait(sim, 20)
}

/// The backup has the pod as it was before it was granted its slot.
fn restored(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let uid = create(sim, "one", "gpu");
    let backup = sim.server.snapshot();
    wait(sim, 3)?;
    sim.restore(backup, true);
    wait(sim, 30)?;
    if sim.server.is_gated(&uid) {
        return fail("a restored pod is waiting although its slot is free".to_owned());
    }
    Ok(())
}

/// A user removes our label from a running pod, so the watch delivers a deletion. `then` runs immediately afterwards.
fn without_label(sim: &mut Simulation, then: impl Fn(&mut Simulation)) -> Result<(), Violation> {
    sim.server.setup.guards = false;
    wait(sim, 5)?;
    let uid = create(sim, "one", "net");
    wait(sim, 2)?;
    sim.server.edit_pod_as_user(&uid, |pod| {
        pod.labels.remove(names::MANAGED);
    });
    then(sim);
    wait(sim, 14)
}

fn unlabelled(sim: &mut Simulation) -> Result<(), Violation> {
    without_label(sim, |_| {})
}

/// The watch disconnects before it delivers a deletion, and the pod is missing from the relist.
fn missing_in_list(sim: &mut Simulation) -> Result<(), Violation> {
    without_label(sim, |sim| sim.disconnect_watches(0))
}

/// The limit `proof` requires proof that a holder has terminated.
fn proven(sim: &mut Simulation) -> Result<(), Violation> {
    wait(sim, 5)?;
    let uid = create(sim, "one", "proof");
    for _ in 0..START_SECONDS {
        if sim.nodes.runs(&uid) {
            break;
        }
        wait(sim, 1)?;
    }
    if !sim.nodes.runs(&uid) {
        return fail("the pod is not running".to_owned());
    }
    sim.server.force_delete_pod(&uid);
    wait(sim, 30)
}
