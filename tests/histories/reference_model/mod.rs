//! Checks the ledger against the model of the manual (`tests/reference-model`).
//!
//! A round's actions all reach the server before the controller observes the first, and its requests
//! arrive in any order. To replay one history, set `SLUICE_SEED`.

mod cluster;
mod objects;
mod patched;
mod summed_leases;

use std::collections::{BTreeMap, BTreeSet};

use cluster::Cluster;
use sluice_core::LedgerBug;
use sluice_reference_model::{
    Action, DISRUPTION_SECONDS, Disruption, Generator, Model, ROUND_SECONDS, Rule, Scope, Violation,
};

const ROUNDS: usize = 40;
/// The interval between observations.
const TICK_SECONDS: u64 = 2;
/// How long a family's total may lag behind a grant, rounded up to whole ticks.
const TOTAL_LAG_SECONDS: u64 = 6;

/// The first violations in a history, and the actions that led to them.
struct Failure {
    violations: Vec<Violation>,
    log: Vec<String>,
}

struct History {
    generator: Generator,
    model: Model,
    cluster: Cluster,
    log: Vec<String>,
}

impl History {
    fn apply(&mut self, actions: Vec<Action>) {
        for action in actions {
            self.model.apply(&action);
            self.cluster.apply(&action);
            self.log.push(action.to_string());
        }
    }

    fn round(&mut self) -> Result<(), Vec<Violation>> {
        let disruption = self.generator.disruption(&self.model);
        // A round makes one change, and a policy for workers needs one to have an effect.
        if let [] | [Action::Disrupt(Disruption::RejectedWorkers)] = disruption[..] {
            let change = self.generator.change(&self.model);
            self.apply(change);
        }
        self.apply(disruption);
        let traffic = self.generator.traffic(&self.model);
        self.apply(traffic);
        if self.generator.restarts() {
            self.log.push("restart".to_owned());
            self.cluster.restart();
        }

        self.observe()?;
        self.advance(DISRUPTION_SECONDS)?;
        for action in Generator::recovery(&self.model) {
            self.apply(vec![action]);
            self.observe()?;
        }
        let decided = self.advance(ROUND_SECONDS - DISRUPTION_SECONDS - TICK_SECONDS)?;
        // A reservation that lasts exactly one round ends in the last tick.
        let has_late_grant = !self.advance(TICK_SECONDS)?.is_subset(&decided);

        let mut violations = self.model.check_at_rest(&self.cluster.statuses());
        if has_late_grant && violations.iter().any(|it| it.rule == Rule::WrongTotal) {
            violations.retain(|it| it.rule != Rule::WrongTotal);
            self.advance(TOTAL_LAG_SECONDS)?;
            violations.extend(self.model.check_at_rest(&self.cluster.statuses()));
        }
        require_none(violations)
    }

    /// Checks the cluster after each tick, and returns the requests that are decided at the end.
    fn advance(&mut self, seconds: u64) -> Result<BTreeSet<String>, Vec<Violation>> {
        let mut decided = BTreeSet::new();
        for _ in 0..seconds / TICK_SECONDS {
            self.model.advance(TICK_SECONDS);
            self.cluster.advance(TICK_SECONDS);
            decided = self.observe()?;
        }
        Ok(decided)
    }

    /// Checks the decided requests, and returns their names.
    fn observe(&mut self) -> Result<BTreeSet<String>, Vec<Violation>> {
        let decided = self.cluster.settle();
        require_none(self.model.observe(&decided))?;
        Ok(decided.into_keys().collect())
    }
}

fn require_none(violations: Vec<Violation>) -> Result<(), Vec<Violation>> {
    if violations.is_empty() {
        Ok(())
    } else {
        Err(violations)
    }
}

fn run(seed: u64, bug: Option<LedgerBug>) -> Result<(), Failure> {
    let mut history = History {
        generator: Generator::new(seed, Scope::Everything),
        model: Model::default(),
        cluster: Cluster::new(seed, bug),
        log: Vec::new(),
    };
    let manifests = history.generator.install();
    history.apply(manifests);
    history.cluster.settle();

    for _ in 0..ROUNDS {
        let result = history.round();
        let statuses = history.cluster.describe();
        history.log.push(format!("=> {statuses}"));
        if let Err(violations) = result {
            let mut log = history.log;
            log.extend(history.cluster.latest_writes());
            return Err(Failure { violations, log });
        }
    }
    Ok(())
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

#[test]
fn ledger_follows_the_manual() {
    if let Some(seed) = number("SLUICE_SEED") {
        if let Err(failure) = run(seed, None) {
            panic!("{}\n{}", failure.log.join("\n"), failure.violations[0]);
        }
        return;
    }

    let mut failures: BTreeMap<Rule, Vec<String>> = BTreeMap::new();
    for seed in 0..number("SLUICE_SEEDS").unwrap_or(150) {
        if let Err(Failure { violations, .. }) = run(seed, None) {
            let line = format!("SLUICE_SEED={seed}: {}", violations[0]);
            failures.entry(violations[0].rule).or_default().push(line);
        }
    }
    let lines: Vec<String> = failures.into_values().flatten().collect();
    assert!(lines.is_empty(), "{}", lines.join("\n"));
}
