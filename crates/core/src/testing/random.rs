//! Random histories: up to two ledgers run against users, kubelets, faults and crashes, with
//! invariants checked at every step.
//!
//! `tests/histories` runs them. A failure reports its seed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use super::super::*;
use super::actors::{
    change_family, collect_garbage, create_family, holders_act, kubelet_acts, operator_acts,
    pause_worker, sweep, user_acts,
};
use super::at_rest;
pub use super::coverage::EntryCheck;
use super::coverage::{Coverage, LogReader};
use super::harness::Harness;
use super::helpers::{edit, terminate};
use super::name_actors::{act_on_names, create_named_limits, restore_named_limits};
use super::rules::Rules;
use super::seeded_bugs::SeededBug;
use super::server::{entries, limit};
use super::{limit_spec, lock, pod};

const STEPS: u64 = 1_500;
/// The number of pods that cannot be patched, which exceeds the number of attempts that recounts
/// may raise concurrently.
const FROZEN: usize = super::super::bounds::RECOUNT_RAISES_IN_FLIGHT + 1;

/// Runs one history. Returns its coverage counts, or the violation that the checker found.
fn run(seed: u64, check: EntryCheck, bug: Option<SeededBug>) -> Result<Coverage, String> {
    let controllers = 1 + (seed % 2) as usize;
    let mut harness = Harness::with_bug(bug, seed, 12, controllers);
    if seed.is_multiple_of(3) {
        harness.server.rules = Rules::None;
    }
    let mut reader = LogReader::new(check);
    for (name, slots) in [("gpu", 2), ("db", 1), ("net", 3)] {
        harness.server.create_limit(limit(name), limit_spec(slots));
    }
    harness
        .server
        .create_limit(lock("deploy"), limit_spec(LOCK_SLOTS));
    create_special_limits(&mut harness);
    if seed.is_multiple_of(4) {
        freeze_a_tenant(&mut harness);
    }
    if has_names(seed) {
        create_named_limits(&mut harness);
    }
    let (mut pods, mut claims, mut named) = (0, 0, 0);
    for step in 0..STEPS {
        if has_names(seed) && step < STEPS * 3 / 4 && harness.rng.one_in(25) {
            act_on_names(&mut harness, &mut named);
        }
        if step < STEPS * 3 / 4 && harness.rng.one_in(14) {
            user_acts(&mut harness, &mut pods);
        }
        if step < STEPS * 3 / 4 && harness.rng.one_in(25) {
            holders_act(&mut harness, &mut claims);
        }
        if harness.rng.one_in(200) {
            change_family(&mut harness);
        }
        if harness.rng.one_in(200) {
            pause_worker(&mut harness);
        }
        if harness.rng.one_in(10) {
            kubelet_acts(&mut harness);
        }
        if harness.rng.one_in(180) && step < STEPS * 3 / 4 {
            let index = harness.rng.roll(controllers as u64) as usize;
            harness.crash(index);
        }
        if harness.rng.one_in(6) || !harness.step() {
            let delay = 1 + harness.rng.roll(700);
            harness.advance_ms(delay);
        }
        if let Err(violation) = reader.read(&harness.server) {
            let log = harness.server.format_log(40);
            return Err(format!("seed {seed} step {step}: {violation}\n{log}"));
        }
    }
    converge(seed, &mut harness, &mut reader)?;
    at_rest::assert_finished_requests_cost_nothing(seed, &mut harness);
    let mut coverage = reader.coverage;
    for controller in &mut harness.controllers {
        let stats = controller.ledger.take_stats();
        coverage.conflicts += stats.conflicts;
        coverage.unknown += stats.unknown;
        coverage.releases +=
            stats.releases_confirmed + stats.releases_presumed + stats.releases_expired;
    }
    Ok(coverage)
}

/// Returns `true` if the history of this seed uses named slots.
fn has_names(seed: u64) -> bool {
    seed % 5 < 2
}

/// Returns a family spec that selects a pod's worker by `label`.
pub(crate) fn family(label: &str) -> FamilySpec {
    FamilySpec {
        label: label.into(),
        overrides: [("w2".into(), 2)].into(),
        paused: Default::default(),
        workers_max: 2,
        idle: Span::seconds(20),
    }
}

/// A function that customises a limit's spec.
type Edit = fn(&mut LimitSpec);

/// Creates a family, a limit that requires proof, and others with special rules. They exist for the
/// whole run.
fn create_special_limits(harness: &mut Harness) {
    let limits: [(&str, u64, Edit); 5] = [
        ("fam", 1, |it| it.family = Some(family("worker"))),
        ("proof", 2, |it| it.release = ReleasePolicy::Confirmed),
        ("strict", 2, |it| it.order = Order::Strict),
        ("shared", 3, |it| it.namespace_max = Some(2)),
        ("even", 3, |it| {
            it.sharing = Sharing::Fair;
            it.admits = Admits::All;
            let (weight, max) = (Some(3), Some(2));
            it.namespace_shares = [("guest".into(), crate::NamespaceShare { weight, max })].into();
        }),
    ];
    for (name, slots, edit) in limits {
        let mut spec = limit_spec(slots);
        edit(&mut spec);
        harness.server.create_limit(limit(name), spec);
    }
}

/// Creates many pods that wait for one limit and can never be patched. All other requests must
/// still be served.
fn freeze_a_tenant(harness: &mut Harness) {
    for number in 0..FROZEN {
        let view = pod(&format!("frozen-{number}"), "tenant=1");
        let uid = harness.server.put_pod(view).uid;
        harness.unpatchable.push(uid);
    }
    harness.server.create_limit(limit("tenant"), limit_spec(1));
}

/// Stops all faults and terminates all running holders, then checks that every waiting request runs
/// and no lease is leaked.
fn converge(seed: u64, harness: &mut Harness, reader: &mut LogReader) -> Result<(), String> {
    harness.faults = 0;
    sweep(harness);
    for _ in 0..2 {
        harness.settle_seconds(20);
        change_family(harness);
    }
    create_family(harness, None);
    harness.settle_seconds(5);
    collect_garbage(harness);
    harness.settle_seconds(30);
    at_rest::assert_restart_changes_nothing(seed, harness);

    for (name, slots) in [("gpu", 2), ("db", 1), ("net", 3)] {
        if !harness.server.limits.contains_key(&limit(name)) {
            harness.server.create_limit(limit(name), limit_spec(slots));
        }
        edit(harness, name, |spec| {
            spec.mode = Mode::Active;
            spec.capacity = slots;
        });
        harness.server.set_quarantine(&limit(name), false);
    }
    edit(harness, "fam", |spec| spec.family = Some(family("worker")));
    if has_names(seed) {
        restore_named_limits(harness);
    }
    harness.settle_seconds(30);
    assert_all_counted(seed, harness);
    terminate_all(seed, harness, reader)?;
    // Allow time for presumed terminations to settle, idle worker limits to be deleted, and the
    // third worker to be registered.
    harness.settle_seconds(200);
    operator_acts(harness);
    terminate_all(seed, harness, reader)?;
    harness.settle_seconds(60);
    let stuck: Vec<String> = harness
        .server
        .pods
        .values()
        .filter(|pod| !pod.is_gate_open() && pod.progress.phase == PodPhase::Live)
        .filter(|pod| !harness.unpatchable.contains(&pod.uid))
        .map(|pod| {
            let states: Vec<_> = harness
                .controllers
                .iter()
                .map(|it| it.ledger.request_state(&pod.uid))
                .collect();
            format!("{} {:?} {:?} {states:?}", pod.name, pod.parsed, pod.text)
        })
        .collect();
    let unfenced: Vec<_> = harness.controllers[0]
        .ledger
        .context
        .limits
        .iter()
        .filter(|(_, limit)| !limit.is_counted())
        .collect();
    assert!(
        stuck.is_empty(),
        "seed {seed}: never granted: {stuck:#?}\n{}\n{unfenced:?}",
        harness.server.format_log(30)
    );
    let others = |it: &&LimitObject| it.key != limit("tenant");
    for limit in harness.server.limits.values().filter(others) {
        let held = limit.status.read().map_or(0, |status| status.slots());
        let of = |it: &super::harness::Controller| {
            let requests = entries(limit).map(|lease| it.ledger.requests.get(&lease.uid));
            let requests: Vec<_> = requests.collect();
            format!(
                "{requests:?} {:?}",
                it.ledger.context.limits.get(&limit.key)
            )
        };
        let known: Vec<String> = harness.controllers.iter().map(of).collect();
        assert_eq!(
            held,
            0,
            "seed {seed}: leaked leases:\n{}\n{known:#?}",
            harness.server.format_log(30)
        );
    }
    Ok(())
}

/// Terminates running holders until none remain.
fn terminate_all(seed: u64, harness: &mut Harness, reader: &mut LogReader) -> Result<(), String> {
    for _ in 0..120 {
        harness.settle_seconds(20);
        reader.read(&harness.server).map_err(|violation| {
            let log = harness.server.format_log(60);
            format!("seed {seed} after the faults: {violation}\n{log}")
        })?;
        let left: Vec<Uid> = harness.server.left_pods.keys().cloned().collect();
        left.iter()
            .for_each(|job| harness.server.terminate_orphaned_pods(job));
        let pods = harness.server.pods.values();
        let opened = pods.filter(|pod| pod.is_gate_open());
        let uids: Vec<Uid> = opened.map(|pod| pod.uid.clone()).collect();
        uids.iter().for_each(|uid| terminate(harness, uid));
        let mut others = harness
            .server
            .pods
            .values()
            .filter(|pod| !harness.unpatchable.contains(&pod.uid));
        if others.all(|pod| match &pod.claim {
            Some(claim) => claim.phase.is_final(),
            None => pod.progress.phase == PodPhase::Terminal,
        }) {
            break;
        }
    }
    Ok(())
}

/// Asserts that every fenced limit counts each of its running pods, with or without a grant record.
fn assert_all_counted(seed: u64, harness: &Harness) {
    for pod in harness.server.pods.values() {
        let Ok(wants) = &pod.parsed else {
            continue;
        };
        if !pod.is_gate_open() || pod.progress.phase != PodPhase::Live || pod.claim.is_some() {
            continue;
        }
        for mention in wants.mentions.iter() {
            let spec = |key: &LimitKey| harness.server.limits.get(key)?.spec.read();
            let family = spec(&mention.limit).and_then(|spec| spec.family.as_ref());
            let worker = family.and_then(|family| pod.labels.get(family.label.as_str()));
            let key = worker.map_or_else(
                || mention.limit.clone(),
                |worker| mention.limit.child(&worker.into()),
            );
            // Pods with a grant record are checked only for the family, which may have reassigned
            // them to another worker since.
            let of_family = |lease: &GrantedLease| {
                let parent = lease.limit.parent().map(|it| it.0);
                parent.as_ref() == Some(&mention.limit) || lease.limit == mention.limit
            };
            let unrecorded = pod.granted.is_none();
            let moved = mention.limit == limit("fam")
                && pod.granted.iter().any(|it| it.leases.iter().any(of_family));
            if !unrecorded && !moved {
                continue;
            }
            let Some(limit) = harness.server.limits.get(&key) else {
                assert!(
                    mention.limit != limit("fam"),
                    "seed {seed}: {} runs on the missing {key}",
                    pod.name
                );
                continue;
            };
            let (Some(spec), Some(status)) = (limit.spec.read(), limit.status.read()) else {
                continue;
            };
            let counts = spec.mode != Mode::Disabled && spec.family.is_none() && status.fenced;
            let counted = status.entries().any(|it| it.uid == pod.uid);
            assert!(
                !counts || counted || limit.released.contains(&pod.uid),
                "seed {seed}: {} is running but not counted by {key}\n{}",
                pod.name,
                harness.server.format_log(40)
            );
        }
    }
}

/// Runs the histories for seeds `0..seeds` on all cores. A failed seed does not stop the others.
fn run_all(seeds: u64, new_check: fn() -> EntryCheck) -> Vec<(u64, Result<Coverage, String>)> {
    let next = AtomicU64::new(0);
    let run_next = || {
        let seed = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|it| *it < seeds)?;
        let result = std::panic::catch_unwind(|| run(seed, new_check(), None));
        Some((seed, result.unwrap_or_else(|_| Err("see its panic".into()))))
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| std::iter::from_fn(run_next).collect::<Vec<_>>());
        let threads: Vec<_> = (0..threads).map(spawn).collect();
        threads
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    })
}

/// Runs the histories for 150 seeds, the first `SLUICE_SEEDS` seeds, or only
/// `SLUICE_SEED`, each with a new checker.
pub fn random_histories_are_safe_and_converge(new_check: fn() -> EntryCheck) {
    if let Ok(seed) = std::env::var("SLUICE_SEED") {
        run(seed.parse().unwrap(), new_check(), None)
            .unwrap_or_else(|violation| panic!("{violation}"));
        return;
    }
    let seeds = std::env::var("SLUICE_SEEDS").map_or(150, |it| it.parse().unwrap());
    let (mut total, mut failures) = (BTreeMap::new(), Vec::new());
    for (seed, result) in run_all(seeds, new_check) {
        let coverage = match result {
            Ok(coverage) => coverage,
            Err(violation) => {
                let summary = violation.lines().next().unwrap_or_default();
                failures.push(format!("SLUICE_SEED={seed}: {summary}"));
                continue;
            }
        };
        for (what, count) in [
            ("open_gates", coverage.open_gates),
            ("named grants", coverage.named_grants),
            ("aborts", coverage.aborts),
            ("adoptions", coverage.adoptions),
            ("conflicts", coverage.conflicts),
            ("unknown", coverage.unknown),
            ("releases", coverage.releases),
            ("claims granted", coverage.claims_granted),
            ("claims revoked", coverage.revokes),
        ] {
            *total.entry(what).or_insert(0_u64) += count;
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    println!("{seeds} seeds: {total:?}");
    for (what, count) in &total {
        assert!(
            *count > 20,
            "insufficient coverage: {what} happened only {count} times in {seeds} seeds"
        );
    }
}

/// Runs histories with each seeded bug until the checker reports the expected violation.
pub fn seeded_bugs_are_detected(new_check: fn() -> EntryCheck) {
    let orphaned_pods = (
        SeededBug::OrphanedPodsIgnored,
        "was removed while its holder is live",
    );
    for (bug, expected) in SeededBug::OTHERS.into_iter().chain([orphaned_pods]) {
        let mut violations = (0..400).filter_map(|seed| run(seed, new_check(), Some(bug)).err());
        assert!(
            violations.any(|it| it.contains(expected)),
            "no history with {bug:?} reported {expected:?}"
        );
    }
}
