//! Maps a trace onto limits. Durations, order and tenants are the trace's. Sizes are rescaled,
//! seeded random numbers assign limits, and all arrival times are scaled by one factor.

use sluice::ledger::testing::replay::{Job, Workload};
use sluice::ledger::testing::rng::Rng;
use sluice::ledger::testing::server::limit;
use sluice::ledger::testing::{limit_spec, lock};
use sluice::ledger::{Amount, LOCK_SLOTS, NamespaceShare, Order, Sharing, Span};

use super::trace::Row;

/// The average demand on the busiest limit, as a fraction of its slots.
const LOAD: f64 = 0.9;
/// The size of the largest job, in slots.
const LARGEST: u64 = 16;
/// A newcomer's tenant submitted none of this many previous jobs.
const NEWCOMER_AFTER: usize = 50;
const ONE: Amount = Amount::Slots(1);

/// A workload, and the class of its jobs that is at risk of starving.
pub(super) struct Scenario {
    pub(super) title: &'static str,
    pub(super) workload: Workload,
    pub(super) class: &'static str,
    pub(super) is_in_class: Vec<bool>,
}

/// Returns all scenarios for a trace.
pub(super) fn all(rows: &[Row]) -> Vec<Scenario> {
    vec![
        one_limit(
            "One limit; jobs need up to a quarter of it",
            rows,
            4 * LARGEST,
        ),
        one_limit("One limit; jobs need up to all of it", rows, LARGEST),
        two_limits("Two limits; 20% of the jobs need both", rows, 5, 0),
        two_limits(
            "Two limits; 4% need both, at a higher priority",
            rows,
            25,
            1,
        ),
        fair_slot(rows),
        shared_lock(rows),
        late_reservation(rows),
        readers_last(rows),
    ]
}

fn one_limit(title: &'static str, rows: &[Row], slots: u64) -> Scenario {
    let mut scenario = Scenario::new(title, "jobs above 4 slots");
    scenario.workload.add_limit(limit("a"), limit_spec(slots));
    let largest = rows.iter().map(|row| row.slots).max().unwrap_or(1);
    for row in rows {
        let size = (row.slots * LARGEST).div_ceil(largest) as u32;
        scenario.add(row, &[(0, Amount::Slots(size))], size > 4);
    }
    scenario.scaled_to(slots)
}

fn two_limits(title: &'static str, rows: &[Row], one_in: u64, priority: i32) -> Scenario {
    let (mut scenario, mut rng) = (Scenario::new(title, "jobs for both"), Rng::new(1));
    let both = ["a", "b"].map(|it| (scenario.workload.add_limit(limit(it), limit_spec(8)), ONE));
    for row in rows {
        if rng.one_in(one_in) {
            scenario.add(row, &both, true).priority = priority;
        } else {
            scenario.add(row, &[rng.one_of(&both)], false);
        }
    }
    scenario.scaled_to(8)
}

fn fair_slot(rows: &[Row]) -> Scenario {
    let mut scenario = Scenario::new("One slot with fair sharing", "newcomers");
    let mut spec = limit_spec(1);
    spec.sharing = Sharing::Fair;
    scenario.workload.add_limit(limit("a"), spec);
    for (index, row) in rows.iter().enumerate() {
        let recent = &rows[index.saturating_sub(NEWCOMER_AFTER)..index];
        let is_newcomer = recent.iter().all(|it| it.tenant != row.tenant);
        scenario.add(row, &[(0, ONE)], is_newcomer).namespace = row.tenant;
    }
    scenario.scaled_to(1)
}

/// Returns two teams, of the even and the odd tenants, that share 40 slots. The first has `weight`.
pub(super) fn two_teams(rows: &[Row], weight: u64, largest_job: u64) -> Workload {
    let mut scenario = Scenario::new("", "");
    let mut spec = limit_spec(40);
    spec.sharing = Sharing::Fair;
    let (weight, max) = (Some(weight), None);
    spec.namespace_shares = [("team-0".into(), NamespaceShare { weight, max })].into();
    scenario.workload.add_limit(limit("a"), spec);
    let largest = rows.iter().map(|row| row.slots).max().unwrap_or(1);
    for row in rows {
        let size = Amount::Slots((row.slots * largest_job).div_ceil(largest) as u32);
        scenario.add(row, &[(0, size)], false).namespace = row.tenant % 2;
    }
    scenario.scaled_to(40).workload
}

fn shared_lock(rows: &[Row]) -> Scenario {
    let mut scenario = Scenario::new("One lock; 4% of the jobs are exclusive", "exclusive jobs");
    let mut rng = Rng::new(1);
    scenario
        .workload
        .add_limit(lock("a"), limit_spec(LOCK_SLOTS));
    for row in rows {
        if rng.one_in(25) {
            scenario.add(row, &[(0, Amount::Exclusive)], true)
        } else {
            scenario.add(row, &[(0, Amount::Shared)], false)
        };
    }
    // A lock has no capacity, so its load is that of a limit with four slots.
    scenario.scaled_to(4)
}

fn late_reservation(rows: &[Row]) -> Scenario {
    let mut scenario = one_limit(
        "Jobs need up to all of it; reserve after a week",
        rows,
        LARGEST,
    );
    let (_, spec) = &mut scenario.workload.limits[0];
    spec.order = Order::Backfill {
        reserve_after: Span::seconds(604_800),
    };
    scenario
}

fn readers_last(rows: &[Row]) -> Scenario {
    let mut scenario = shared_lock(rows);
    scenario.title = "The same lock, with shared jobs at priority -1";
    for job in &mut scenario.workload.jobs {
        if job.demand == [(0, Amount::Shared)] {
            job.priority = -1;
        }
    }
    scenario
}

impl Scenario {
    fn new(title: &'static str, class: &'static str) -> Self {
        Self {
            title,
            workload: Workload::default(),
            class,
            is_in_class: Vec::new(),
        }
    }

    fn add(&mut self, row: &Row, demand: &[(usize, Amount)], is_in_class: bool) -> &mut Job {
        self.is_in_class.push(is_in_class);
        self.workload.jobs.push_mut(Job {
            arrival: row.arrival_seconds * 1000,
            duration: row.duration_seconds * 1000,
            demand: demand.to_vec(),
            ..Job::default()
        })
    }

    /// Scales the arrival times to reach [`LOAD`] on limits with this many slots.
    fn scaled_to(mut self, slots: u64) -> Self {
        let jobs = &mut self.workload.jobs;
        let mut work = vec![0; self.workload.limits.len()];
        for job in jobs.iter() {
            for (limit, amount) in &job.demand {
                let is_exclusive = *amount == Amount::Exclusive;
                work[*limit] += job.duration * if is_exclusive { 1 } else { amount.slots() };
            }
        }
        let span = work.into_iter().max().unwrap_or(0) as f64 / slots as f64 / LOAD;
        let [first, last] = [jobs.first(), jobs.last()].map(|it| it.map_or(0, |it| it.arrival));
        for job in jobs {
            job.arrival = ((job.arrival - first) as f64 / (last - first) as f64 * span) as u64;
        }
        self
    }
}
