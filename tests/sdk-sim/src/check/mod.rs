//! The properties that every workload must satisfy. Safety is checked from the tasks' own records, not from leases.
//!
//! Comparing a run with its baseline misses every fault that both share, so only progress and waits are relative.

mod back_off;
mod cost;
mod errors;
mod holders;
mod names;
mod rate;
mod timeline;
mod violation;
mod waits;

use std::time::Duration;

pub use violation::Violation;

use crate::outcome::{Call, Outcome};
use crate::run::{Options, run};
use crate::workload::{Step, Workload};

/// A check of a single run.
type Check = fn(Run<'_>) -> Result<(), Violation>;

/// The checks that apply to the baseline too.
const ABSOLUTE: [Check; 11] = [
    errors::check_unexpected,
    holders::check,
    names::check,
    rate::check,
    rate::check_debt,
    timeline::check_open,
    back_off::check,
    cost::check_leaks,
    errors::check_truth,
    errors::check_promptness,
    cost::check_claims,
];

/// A workload, and what one run of it observed.
#[derive(Clone, Copy)]
struct Run<'a> {
    workload: &'a Workload,
    outcome: &'a Outcome,
}

impl<'a> Run<'a> {
    fn step(self, call: &Call) -> &'a Step {
        self.workload.step(call.task, call.step)
    }

    /// Returns the step of the call with this index.
    fn step_of(self, call: usize) -> &'a Step {
        self.step(&self.outcome.calls[call])
    }

    fn absolute_violations(self) -> impl Iterator<Item = Violation> {
        ABSOLUTE
            .into_iter()
            .filter_map(move |check| check(self).err())
    }
}

/// Runs a workload with dedicated claims and with these options, checks both runs, and returns the second.
pub fn check(workload: &Workload, options: Options) -> Result<Outcome, Violation> {
    let (outcome, violations) = compare(workload, options);
    violations.into_iter().next().map_or(Ok(outcome), Err)
}

/// Like [`check()`], but returns the first violation of each property in each run.
pub fn violations(workload: &Workload, options: Options) -> Vec<Violation> {
    compare(workload, options).1
}

/// Checks the properties that apply to a single run: errors, safety, the number of claims, and no leak.
pub fn check_run(workload: &Workload, outcome: &Outcome) -> Result<(), Violation> {
    Run { workload, outcome }
        .absolute_violations()
        .next()
        .map_or(Ok(()), Err)
}

fn compare(workload: &Workload, options: Options) -> (Outcome, Vec<Violation>) {
    let dedicated = Options {
        own_claims: true,
        ..Options::default()
    };
    let baseline = run(workload, dedicated);
    let baseline = Run {
        workload,
        outcome: &baseline,
    };
    let in_baseline = baseline.absolute_violations();
    let mut violations: Vec<Violation> = in_baseline
        .map(|it| Violation::Baseline(Box::new(it)))
        .collect();
    let Some(took) = baseline.outcome.duration else {
        violations.push(Violation::BaselineStalled);
        return (Outcome::default(), violations);
    };
    // How long a kill delays others depends on what the process happened to hold, so only termination is checked.
    let allowed = took * 2 + Duration::from_secs(2) + workload.disruptions_after(took);
    let deadline = workload
        .deadline
        .or((!workload.has_kills()).then_some(allowed));
    let outcome = run(
        workload,
        Options {
            deadline,
            ..options
        },
    );
    let optimised = Run {
        workload,
        outcome: &outcome,
    };
    violations.extend(optimised.absolute_violations());
    violations.extend(cost::check_pending(optimised).err());
    violations.extend(
        outcome
            .duration
            .is_none()
            .then_some(Violation::Progress(took)),
    );
    violations.extend(waits::check(optimised, baseline).err());
    violations.extend(waits::check_throughput(optimised, baseline).err());
    violations.extend(cost::check_writes(optimised).err());
    (outcome, violations)
}
