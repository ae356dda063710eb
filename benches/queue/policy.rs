//! Textbook scheduling policies. All serve higher priorities first, and none preempts.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use sluice::ledger::SlotCount;
use sluice::ledger::testing::replay::{Job, Workload};

/// A baseline for the ledger.
#[derive(Clone, Copy)]
pub(super) enum Policy {
    /// A blocked job blocks every later job that shares a limit with it.
    Fifo,
    /// Any job that fits starts, oldest first.
    FirstFit,
    /// A job overtakes the first one only if, by the true durations, it does not delay it.
    Easy,
}

/// The state of a run. Jobs are identified by their index.
struct State<'a> {
    jobs: &'a [Job],
    now: u64,
    free: Vec<SlotCount>,
    waiting: BTreeSet<(Reverse<i32>, usize)>,
    /// The running jobs, by the time at which they finish.
    running: BTreeSet<(u64, usize)>,
}

impl Policy {
    /// Returns the start time of each job.
    pub(super) fn run(self, workload: &Workload) -> Vec<u64> {
        let jobs = &workload.jobs;
        let mut state = State {
            jobs,
            now: 0,
            free: workload.capacities(),
            waiting: BTreeSet::new(),
            running: BTreeSet::new(),
        };
        let mut starts = vec![0; jobs.len()];
        let mut arrivals = jobs.iter().enumerate().peekable();
        loop {
            let next_end = state.running.first().map_or(u64::MAX, |(at, _)| *at);
            if let Some((index, job)) = arrivals.next_if(|(_, job)| job.arrival < next_end) {
                state.now = job.arrival;
                state.waiting.insert((Reverse(job.priority), index));
            } else if let Some((at, index)) = state.running.pop_first() {
                state.now = at;
                jobs[index].release(&mut state.free);
            } else {
                return starts;
            }
            while let Some((index, job)) = self.select(&state) {
                state.waiting.remove(&(Reverse(job.priority), index));
                state.running.insert((state.now + job.duration, index));
                job.acquire(&mut state.free);
                starts[index] = state.now;
            }
        }
    }

    /// Returns a job that starts now.
    fn select<'a>(self, state: &State<'a>) -> Option<(usize, &'a Job)> {
        let mut queue = state.waiting.iter().map(|(_, it)| (*it, &state.jobs[*it]));
        let (_, first) = queue.clone().next()?;
        let mut unreserved = state.free.clone();
        match self {
            Self::Fifo => queue.find(|(_, job)| {
                let fits = job.fits(&unreserved);
                for (limit, _) in &job.demand {
                    unreserved[*limit] = 0;
                }
                fits
            }),
            Self::Easy if !first.fits(&state.free) => {
                let (first_starts_at, _) = state.running.iter().find(|(_, index)| {
                    state.jobs[*index].release(&mut unreserved);
                    first.fits(&unreserved)
                })?;
                first.acquire(&mut unreserved);
                queue.find(|(_, job)| {
                    let finishes_in_time = state.now + job.duration <= *first_starts_at;
                    job.fits(&state.free) && (finishes_in_time || job.fits(&unreserved))
                })
            }
            Self::FirstFit | Self::Easy => queue.find(|(_, job)| job.fits(&state.free)),
        }
    }
}
