//! Runs one seed and explains any failure.

use crate::check::Violation;
use crate::simulation::plan::Plan;
use crate::simulation::{Counts, Simulation};

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// The number of events up to the violation: the shortest prefix that fails.
    pub events: u64,
    /// The violation.
    pub violation: Violation,
    /// A human-readable history of the run.
    pub history: String,
}

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// Number of events.
    pub events: u64,
    /// Number of faults.
    pub faults: u64,
    /// Hash of the run.
    pub trace: u64,
    /// Coverage counters.
    pub counts: Counts,
    /// The duration of each healing step, in microseconds.
    pub healing: Counts,
}

/// The maximum number of log entries in a failure report.
const REPORT_LINES: usize = 400;

/// Runs a plan to completion.
pub fn run(plan: Plan, about: &[String]) -> Result<Outcome, Box<Failure>> {
    let mut sim = Simulation::new(plan.clone());
    match sim.run() {
        Ok(()) => Ok(sim.outcome),
        Err(violation) => Err(Box::new(explain(plan, &violation, about))),
    }
}

/// Reruns a failing plan and records its history.
fn explain(plan: Plan, first: &Violation, about: &[String]) -> Failure {
    let seed = plan.seed;
    let mut sim = Simulation::new(plan);
    sim.fault_log = Some(Vec::new());
    let second = sim.run().err();
    let mut violation = second.unwrap_or_else(|| Violation {
        rule: "replay",
        what: format!("the second run of the seed does not fail; the first did: {first:?}"),
        about: Vec::new(),
    });
    violation.about.extend(about.iter().cloned());

    let fault_log = sim.fault_log.take().unwrap_or_default();
    let skip = fault_log.len().saturating_sub(REPORT_LINES);
    let history = format!(
        "{:?}\n{}\n{}\nfaults:\n{}\ndurable changes:\n{}",
        sim.plan,
        sim.describe_replicas(),
        sim.processes.describe(sim.now()),
        fault_log.get(skip..).unwrap_or_default().join("\n"),
        sim.server.transcript(REPORT_LINES, &violation.about)
    );
    Failure {
        seed,
        events: sim.outcome.events,
        violation,
        history,
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            formatter,
            "seed {} after {} events: {}: {}\n{}",
            self.seed, self.events, self.violation.rule, self.violation.what, self.history
        )
    }
}
