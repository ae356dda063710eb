//! Bounds waits and idle capacity when jobs last minutes to days (docs/queueing.md).
//!
//! `patched` has a seeded bug that violates each property. `SLUICE_SEED=n` replays one seed.

mod generate;
mod patched;
mod weights;

use std::ops::Range;

use generate::{Generator, NAMESPACES};
use sluice_core::testing::replay::{Cluster, DAY, MINUTE, Workload, idle_percent};
use sluice_core::{LedgerBug, Sharing};

/// Runs one seed, and returns the violation, if any.
type Property = fn(&mut Generator, Option<LedgerBug>) -> Result<(), String>;

/// A workload has about as many writes as this number of random histories.
const HISTORIES_PER_WORKLOAD: u64 = 10;

fn seeds() -> Range<u64> {
    let variable = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    match variable("SLUICE_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..variable("SLUICE_SEEDS").map_or(6, |it| it.div_ceil(HISTORIES_PER_WORKLOAD)),
    }
}

fn assert_holds(property: Property) {
    for seed in seeds() {
        let result = property(&mut Generator::new(seed), None);
        assert_eq!(result, Ok(()), "replay it with SLUICE_SEED={seed}");
    }
}

fn replay(workload: &Workload, bug: Option<LedgerBug>) -> Vec<u64> {
    Cluster::new(workload, bug).run(workload)
}

/// Checks that each job starts within `bound` of when no job that shares a limit with it, and ranks
/// before it, was waiting.
fn check_waits(workload: &Workload, starts: &[u64], bound: u64) -> Result<(), String> {
    let jobs = &workload.jobs;
    let rank = |index: usize| (-jobs[index].priority, index);
    for (index, job) in jobs.iter().enumerate() {
        let is_ahead = |other: &usize| {
            let mut limits = jobs[*other].demand.iter();
            rank(*other) < rank(index)
                && jobs[*other].arrival <= starts[index]
                && limits.any(|it| job.demand.iter().any(|own| own.0 == it.0))
        };
        let ahead = (0..jobs.len()).filter(is_ahead).map(|other| starts[other]);
        let waited = starts[index].saturating_sub(ahead.fold(job.arrival, u64::max));
        if waited > bound {
            return Err(format!(
                "{job:?} was first for {waited} ms; the bound is {bound}"
            ));
        }
    }
    Ok(())
}

fn check_idle(workload: &Workload, starts: &[u64], percent_max: f64) -> Result<(), String> {
    match idle_percent(workload, starts) {
        idle if idle > percent_max => Err(format!("{idle:.1}% idle; the bound is {percent_max}%")),
        _ => Ok(()),
    }
}

fn bounded_wait_for_several_limits(
    generator: &mut Generator,
    bug: Option<LedgerBug>,
) -> Result<(), String> {
    let workload = generator.several_limits(Sharing::FirstCome);
    let starts = replay(&workload, bug);
    check_waits(&workload, &starts, 3 * generator.longest + MINUTE)?;
    // Each of the four requests may drain the limits for the duration of one job.
    check_idle(&workload, &starts, 100.0 * 4.0 / 15.0)
}

#[test]
fn first_request_for_several_limits_starts_within_three_jobs() {
    assert_holds(bounded_wait_for_several_limits);
}

fn bounded_wait_for_several_fair_limits(
    generator: &mut Generator,
    bug: Option<LedgerBug>,
) -> Result<(), String> {
    let workload = generator.several_limits(Sharing::Fair);
    let bound = (3 + NAMESPACES) * generator.longest;
    check_waits(&workload, &replay(&workload, bug), bound)
}

#[test]
fn request_for_several_fair_limits_waits_one_more_round() {
    assert_holds(bounded_wait_for_several_fair_limits);
}

fn no_idling_without_overtakers(
    generator: &mut Generator,
    bug: Option<LedgerBug>,
) -> Result<(), String> {
    let workload = generator.blocked_elsewhere();
    check_idle(&workload, &replay(&workload, bug), 0.0)
}

#[test]
fn request_that_was_not_overtaken_idles_nothing() {
    assert_holds(no_idling_without_overtakers);
}

fn bounded_idling_behind_an_endless_overtaker(
    generator: &mut Generator,
    bug: Option<LedgerBug>,
) -> Result<(), String> {
    let workload = generator.endless_overtaker();
    let measured = workload.jobs.last().map_or(0, |job| job.arrival);
    let percent_max = 100.0 * generator.longest as f64 / measured as f64;
    check_idle(&workload, &replay(&workload, bug), percent_max)
}

#[test]
fn endless_overtaker_idles_slots_only_for_as_long_as_the_request_had_waited() {
    assert_holds(bounded_idling_behind_an_endless_overtaker);
}

fn no_idling_beside_a_deployment(
    generator: &mut Generator,
    bug: Option<LedgerBug>,
) -> Result<(), String> {
    let workload = generator.beside_a_deployment();
    check_idle(&workload, &replay(&workload, bug), 0.0)
}

#[test]
fn request_that_cannot_fit_beside_a_deployment_idles_nothing() {
    assert_holds(no_idling_beside_a_deployment);
}

fn namespaces_take_turns(generator: &mut Generator, bug: Option<LedgerBug>) -> Result<(), String> {
    let workload = generator.backlog();
    let starts = replay(&workload, bug);
    let mut holds_until = [0; NAMESPACES as usize];
    for (job, start) in workload.jobs.iter().zip(&starts) {
        let holds_until = &mut holds_until[job.namespace as usize];
        let unserved = job.arrival.max(*holds_until) + 1..*start;
        let count = |times: &[u64]| times.iter().filter(|at| unserved.contains(at)).count();
        let (grants, leaders) = (count(&starts), 1 + count(&workload.restarts));
        if grants > leaders * (NAMESPACES as usize - 1) {
            return Err(format!(
                "{job:?} waited for {grants} grants to other namespaces"
            ));
        }
        *holds_until = (start + job.duration).max(*holds_until);
    }
    check_idle(&workload, &starts, 0.0)
}

#[test]
fn namespace_without_slots_is_served_within_one_round_per_leader() {
    assert_holds(namespaces_take_turns);
}

#[test]
fn ledger_returns_to_its_initial_size_after_a_month() {
    let subjects: [fn(&mut Generator) -> Workload; 4] = [
        |it| it.several_limits(Sharing::FirstCome),
        |it| it.several_limits(Sharing::Fair),
        Generator::beside_a_deployment,
        Generator::endless_overtaker,
    ];
    for subject in subjects {
        let mut generator = Generator::new(0);
        assert_eq!(generator.horizon, 30 * DAY);
        let mut month = subject(&mut generator);
        month.restarts.clear();
        // The ledger caches facts about the latest request of each limit, so the same jobs precede
        // both measurements.
        let mut sample = month.clone();
        let mut limits = std::collections::BTreeSet::new();
        sample.jobs.retain(|job| limits.insert(job.demand[0].0));
        let mut cluster = Cluster::new(&month, None);
        // Every element of every collection has a line, so this also covers future indexes.
        let size_after_sample = |cluster: &mut Cluster| {
            cluster.run(&sample);
            assert_eq!(cluster.ledger().poll_deadline(), None);
            format!("{:#?}", cluster.ledger()).lines().count()
        };
        let initial = size_after_sample(&mut cluster);
        cluster.run(&month);
        let size = size_after_sample(&mut cluster);
        assert_eq!(size, initial, "{:#?}", cluster.ledger());
    }
}

fn progress_with_full_families(
    generator: &mut Generator,
    bug: Option<LedgerBug>,
) -> Result<(), String> {
    let workload = generator.full_families();
    let starts = Cluster::new(&workload, bug).try_run(&workload)?;
    let mut jobs: Vec<_> = starts.into_iter().zip(&workload.jobs).collect();
    jobs.sort_by_key(|(start, _)| *start);

    let mut held_until = 0;
    for (index, (start, job)) in jobs.iter().enumerate() {
        let first_arrival = jobs[index..]
            .iter()
            .map(|(_, it)| it.arrival)
            .fold(job.arrival, u64::min);
        if *start > held_until.max(first_arrival) + MINUTE {
            return Err(format!(
                "nothing was held for a minute before {job:?} started"
            ));
        }
        held_until = held_until.max(start + job.duration);
    }
    Ok(())
}

#[test]
fn no_request_for_full_families_waits_while_nothing_is_held() {
    assert_holds(progress_with_full_families);
}

#[test]
fn first_request_for_one_limit_starts_within_one_job() {
    let mut is_tight = false;
    for seed in 1..=6 {
        let mut generator = Generator::new(seed);
        let workload = generator.wide_requests();
        let starts = replay(&workload, None);
        check_waits(&workload, &starts, generator.longest + MINUTE).unwrap();
        is_tight |= check_waits(&workload, &starts, generator.longest / 2).is_err();
    }
    assert!(is_tight, "no request waited for half of the bound");
}
