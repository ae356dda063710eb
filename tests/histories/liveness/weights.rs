//! Checks weighted fair sharing against the manual (docs/teams.md), with requests for one slot.

use sluice_core::testing::limit_spec;
use sluice_core::testing::replay::{HOUR, Job, Workload, random_duration};
use sluice_core::testing::rng::Rng;
use sluice_core::testing::server::limit;
use sluice_core::{Amount, NamespaceShare, Sharing};

use super::{replay, seeds};

const SLOTS: u64 = 40;
/// They add up to 8, so the shares are 20, 10, 5 and 5 slots.
const WEIGHTS: [u64; 4] = [4, 2, 1, 1];
const JOBS_PER_WEIGHT: u64 = 100;

/// Returns a backlog of each namespace. Those with lower weights arrive first, and have longer jobs.
fn backlogs(rng: &mut Rng) -> Workload {
    let mut spec = limit_spec(SLOTS);
    spec.sharing = Sharing::Fair;
    let mut workload = Workload::default();
    for (namespace, weight) in WEIGHTS.into_iter().enumerate().rev() {
        // The default weight has no entry.
        if weight > 1 {
            let (weight, max) = (Some(weight), None);
            let name = format!("team-{namespace}").into();
            spec.namespace_shares
                .insert(name, NamespaceShare { weight, max });
        }
        for _ in 0..JOBS_PER_WEIGHT * weight {
            workload.jobs.push(Job {
                duration: random_duration(rng, if weight > 1 { HOUR } else { 2 * HOUR }),
                demand: vec![(0, Amount::Slots(1))],
                namespace: namespace as u64,
                ..Job::default()
            });
        }
    }
    workload.add_limit(limit("a"), spec);
    workload
}

#[test]
fn busy_namespaces_hold_slots_in_proportion_to_their_weights() {
    for seed in seeds() {
        let workload = backlogs(&mut Rng::new(seed));
        let starts = replay(&workload, None);
        let jobs_of = |namespace: usize| {
            let jobs = workload.jobs.iter().zip(starts.iter().copied());
            jobs.filter(move |(job, _)| job.namespace == namespace as u64)
        };
        let held_at = |time: u64| {
            [0, 1, 2, 3].map(|namespace| {
                let runs =
                    |(job, start): &(&Job, u64)| (*start..start + job.duration).contains(&time);
                jobs_of(namespace).filter(runs).count()
            })
        };

        // Nothing is preempted, so the shares form as the first holders finish. They last until one
        // backlog is empty.
        let last_starts = (0..WEIGHTS.len()).filter_map(|it| jobs_of(it).map(|it| it.1).max());
        let until = last_starts.min().unwrap();
        let mut times: Vec<u64> = starts.iter().copied().filter(|it| *it < until).collect();
        times.sort_unstable();
        let formed = times.iter().position(|it| held_at(*it) == [20, 10, 5, 5]);
        let times = &times[formed.unwrap_or(times.len())..];
        assert!(times.len() > 300, "SLUICE_SEED={seed}: {}", times.len());
        for time in times {
            assert_eq!(held_at(*time), [20, 10, 5, 5], "SLUICE_SEED={seed}");
        }
    }
}
