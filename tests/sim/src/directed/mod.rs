//! Directed runs: scripted tests on a small fault-free cluster, each named after the property it
//! asserts.
//!
//! They cover situations that random runs rarely reach, and properties that per-version checks
//! cannot detect, such as grant order. Runs that can be expressed as scenarios are in
//! `tests/scenarios`, and [`crate::scenarios`] executes them.

mod cache;
mod claim;
mod copy;
mod holds;
mod late;
mod slot_names;

use sluice::api::names;
use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::{LimitSpec, Uid};

use crate::bugs::Bug;
use crate::check::Violation;
use crate::server::Pod;
use crate::world::plan::Plan;
use crate::world::{SECOND, World};

/// A directed run.
pub type Run = fn(&mut World) -> Result<(), Violation>;

/// All directed runs, by name.
pub const ALL: &[(&str, Run)] = &[
    (
        "a large request is granted although small ones keep coming",
        large_among_small,
    ),
    (
        "a limit grants a burst and then as much as comes back",
        pace,
    ),
    (
        "who came past admission while a limit was fenced is counted",
        past_admission,
    ),
    (
        "a pod whose worker changes at the last moment does not go with the slot of the other one",
        late::worker_changes,
    ),
    (
        "a pod whose request changes at the last moment does not go with what it asked for before",
        late::request_changes,
    ),
    (
        "a pod that is edited and edited back at the last moment does not go with its former attempt",
        late::edited_back,
    ),
    (
        "what an aborted grant has taken for a rate is there again at once",
        late::take_aborted,
    ),
    (
        "the attempt of a pod whose gate was opened at the last moment is not raised",
        late::gate_opens,
    ),
    ("the attempt of a pod never goes back", late::attempt_rises),
    (
        "a pod does not go before the status with its lease is known to be written",
        late::unanswered,
    ),
    (
        "a claim whose attempt rises at the last moment is not granted with the former one",
        late::claim_attempt_rises,
    ),
    (
        "a claim that is renewed at the last moment is not revoked",
        late::renewed,
    ),
    ("a pod without our label holds its slot", unlabelled),
    (
        "a pod that lost our label while the watch began anew holds its slot",
        missing_in_list,
    ),
    (
        "the slot of a pod that was deleted by force is not free while its containers run, where proof is asked for",
        proven,
    ),
    (
        "everybody who waits to hear that a limit is absent hears it",
        absent,
    ),
    (
        "a limit that blocks again is not passed on the word of a cache",
        cache::blocks_again,
    ),
    (
        "a limit is not taken for absent on the word of a cache",
        cache::there_unseen,
    ),
    (
        "a new limit counts a holder that the watch does not show",
        cache::holder_unseen,
    ),
    (
        "a pod that has taken the name of another one holds nothing of its slots",
        cache::replaced,
    ),
    (
        "a pod that a backup brings back to its queue is granted again",
        restored,
    ),
    (
        "a claim that is never renewed holds for its lease and the lock delay",
        late::never_renewed,
    ),
    (
        "a claim is revoked before an operator frees its slot",
        late::released_by_hand,
    ),
    (
        "a released claim gives its slot back at once, and goes after it",
        claim::released,
    ),
    (
        "a claim that is held for longer than it may is revoked",
        claim::held_too_long,
    ),
    (
        "a claim is not refused for a limit that the watch does not show yet",
        claim::made_unseen,
    ),
    (
        "a grant that another controller hears of late is not taken from its holder",
        claim::heard_late,
    ),
    (
        "a process does not hold by the claim of another one that has its name and its session",
        copy::same_name,
    ),
    (
        "a process does not release what another one with its session has claimed",
        copy::same_session,
    ),
    (
        "processes that begin at the same moment hold one after the other",
        copy::same_moment,
    ),
    ("what a stopped process keeps is not free", copy::stopped),
    (
        "of two copies of a process, one has lost after a lease",
        copy::copied,
    ),
    (
        "a copy that has lost does not release the claim of the other one",
        copy::copy_returns,
    ),
    (
        "a program has the slots that it uses until it gives them back",
        copy::asked_back,
    ),
    (
        "a process that takes a claim over has a higher token",
        copy::taken_over,
    ),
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
        "a blocked request is not overtaken by a lower priority",
        high_among_low,
    ),
];

/// The longest time that a pod with a free slot may take to run, in seconds.
const START_SECONDS: u32 = 20;

/// How often each directed run is repeated, with other latencies each time.
pub(crate) const TIMES: u64 = 12;

/// The directed run of this name.
pub fn named(name: &str) -> Option<Run> {
    let found = ALL.iter().find(|(it, _)| *it == name);
    found.map(|(_, order)| *order)
}

/// Runs a directed run, with a bug or without.
pub fn run(order: Run, bug: Option<&'static Bug>) -> Result<(), Violation> {
    for time in 0..TIMES {
        let mut world = World::new(Plan {
            bug,
            ..Plan::quiet(time)
        });
        order(&mut world)?;
    }
    Ok(())
}

pub(crate) fn pod(name: &str, slots: &str) -> Pod {
    let mut pod = Pod::new("ns".into(), name.into());
    pod.note(names::SLOTS, slots);
    pod
}

pub(crate) fn create(world: &mut World, name: &str, slots: &str) -> Uid {
    match world.server.create_pod(pod(name, slots), false) {
        Some(uid) => uid,
        None => crate::bug("a pod of that name is there"),
    }
}

/// The spec of a limit.
pub(crate) fn spec_of(world: &World, name: &str) -> LimitSpec {
    let limit = world.server.limit(&limit(name));
    match limit.and_then(|limit| limit.spec.read()) {
        Some(spec) => spec.clone(),
        None => crate::bug("there is no such limit"),
    }
}

/// Deletes a limit and creates it again with the same spec.
pub(crate) fn recreate(world: &mut World, name: &str) {
    let spec = spec_of(world, name);
    world.server.delete_limit(&limit(name));
    world.server.create_limit(&limit(name), spec);
}

pub(crate) fn wait(world: &mut World, seconds: u64) -> Result<(), Violation> {
    let end = world.now().saturating_add(seconds * SECOND);
    while world.now() < end {
        world.step()?;
    }
    Ok(())
}

pub(crate) fn wrong(what: String) -> Result<(), Violation> {
    let about = Vec::new();
    Err(Violation {
        rule: "order",
        what,
        about,
    })
}

/// `net` has three slots, and reserves for requests that have waited for twenty seconds.
fn large_among_small(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    for number in 0..3 {
        create(world, &format!("early-{number}"), "net");
    }
    wait(world, 2)?;
    let large = create(world, "large", "net=3");
    for number in 0..240 {
        create(world, &format!("small-{number}"), "net");
        wait(world, 1)?;
        if !world.server.is_gated(&large) {
            return Ok(());
        }
    }
    wrong("large waited for four minutes while small ones passed".to_owned())
}

/// Pods of a low priority keep `net` full, and more are queued. The history checker reports any that overtakes `high`.
fn high_among_low(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    for number in 0..12 {
        let mut low = pod(&format!("low-{number}"), "net");
        low.priority = -10;
        world.server.create_pod(low, false);
    }
    wait(world, 2)?;
    let high = create(world, "high", "net=3");
    for _ in 0..120 {
        wait(world, 1)?;
        if !world.server.is_gated(&high) {
            return Ok(());
        }
    }
    wrong("high waited for two minutes".to_owned())
}

/// Pods come past admission. The controller finds and labels them while the limits of a new cluster are being fenced.
fn past_admission(world: &mut World) -> Result<(), Violation> {
    let mut uids = Vec::new();
    for (number, slots) in ["db", "net", "strict", "gpu"].into_iter().enumerate() {
        let past = pod(&format!("past-{number}"), slots);
        uids.extend(world.server.create_pod(past, true));
    }
    wait(world, 8)?;
    for uid in uids {
        let seen = world.server.pod(&uid);
        let runs = seen.is_some_and(|seen| !seen.pod.phase.is_terminal());
        let mut holders = world.server.limits().flat_map(entries);
        if runs && !holders.any(|lease| lease.uid == uid) {
            return wrong(format!("{uid} runs, and no limit counts it"));
        }
    }
    Ok(())
}

/// Pods that ignore missing limits ask for `nothing`, which does not exist.
fn absent(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let mut uids = Vec::new();
    for number in 0..6 {
        let mut pod = pod(&format!("careless-{number}"), "nothing");
        pod.note(names::IF_MISSING, "Ignore");
        uids.extend(world.server.create_pod(pod, false));
        let end = world.now().saturating_add(SECOND / 80);
        while world.now() < end {
            world.step()?;
        }
    }
    wait(world, 20)?;
    match uids.iter().find(|uid| world.server.is_gated(uid)) {
        Some(uid) => wrong(format!("{uid} still waits")),
        None => Ok(()),
    }
}

/// `api` has four slots, and one of them comes back every two seconds.
fn pace(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    for number in 0..16 {
        let mut taking = Pod::new("ns".into(), format!("taking-{number}").into());
        taking.note(names::RATE_LIMITS, "api");
        world.server.create_pod(taking, false);
    }
    wait(world, 20)
}

/// The backup has the pod as it was before it was granted its slot.
fn restored(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let uid = create(world, "one", "gpu");
    let backup = world.server.snapshot();
    wait(world, 3)?;
    world.restore(backup, true);
    wait(world, 30)?;
    if world.server.is_gated(&uid) {
        return wrong("a pod of the backup waits for a free slot".to_owned());
    }
    Ok(())
}

/// A person removes our label from a running pod, so the watch shows a deletion. `then` runs immediately afterwards.
fn without_label(world: &mut World, then: impl Fn(&mut World)) -> Result<(), Violation> {
    world.server.setup.guards = false;
    wait(world, 5)?;
    let uid = create(world, "one", "net");
    wait(world, 2)?;
    world.server.person_writes(&uid, |pod| {
        pod.labels.remove(names::MANAGED);
    });
    then(world);
    wait(world, 14)
}

fn unlabelled(world: &mut World) -> Result<(), Violation> {
    without_label(world, |_| {})
}

/// The watch breaks before it shows a deletion, and its next list does not have the pod.
fn missing_in_list(world: &mut World) -> Result<(), Violation> {
    without_label(world, |world| world.strike_watches(0))
}

/// The limit `proof` asks for proof that a holder has ended.
fn proven(world: &mut World) -> Result<(), Violation> {
    wait(world, 5)?;
    let uid = create(world, "one", "proof");
    for _ in 0..START_SECONDS {
        if world.nodes.runs(&uid) {
            break;
        }
        wait(world, 1)?;
    }
    if !world.nodes.runs(&uid) {
        return wrong("it does not run".to_owned());
    }
    world.server.force_delete_pod(&uid);
    wait(world, 30)
}
