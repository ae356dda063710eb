//! Runs the golden scenarios in `tests/data/golden` on a real control plane, in separate namespaces
//! served by one controller.
//!
//! After each step, the cluster must converge to the state in the transcript. Time advances as
//! specified in the scenario.

mod commands;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::Event;
use kube::ResourceExt as _;
use kube::api::ListParams;
use sluice::api::{ClaimPhase, SlotClaim};
use sluice_checker::{Held, Outcome, Scenario, Step};

use crate::support::{Fixture, PodFacts as _, TIMEOUT_SECONDS, TestNamespace, repository};

/// Keywords that are unsupported here, with the reason. Scenarios that use them run only against the core.
const UNSUPPORTED: [(&str, &str); 7] = [
    (
        "timeout=0",
        "a claim that does not wait fails if the controller has not yet observed another claim's removal: `claims.rs` covers a single attempt",
    ),
    (
        "confirmed",
        "a pod with our finalizer does not vanish from a real server: `proof.rs`",
    ),
    (
        "job",
        "whole Jobs need the Job controller: `jobs.rs` covers them",
    ),
    (
        "renew",
        "how long a claim waited decides when its first renewal is due, and a busy machine makes it wait longer: `claims_expiry.rs` covers renewals",
    ),
    (
        "queue",
        "queries the core for the queue order: the `cli` tests cover `sluice queue`",
    ),
    (
        "deny-next-patch",
        "a real server needs a policy to deny a patch: `denied.rs`",
    ),
    (
        "lose-next-response",
        "no response is lost here: `faults/lost_responses.rs` injects that fault",
    ),
];
/// Commands after which the test does not wait for the controller to catch up.
const PASSES_TIME: [&str; 3] = ["advance", "nothing", "crash"];
/// A scenario runs up to the first step that takes longer than this, in seconds.
const STEP_SECONDS_MAX: u64 = 60;
/// Number of scenarios that run concurrently. More would overload the API server with state reads.
const CONCURRENCY: usize = 12;
/// Initial and maximum interval between reads of the state.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(1)];

/// Returns the scenarios that can run on a real control plane.
fn scenarios() -> impl Iterator<Item = Scenario> {
    let folder = std::fs::read_dir(repository().join("tests/data/golden")).unwrap();
    let scenarios = folder.map(|entry| {
        let file = entry.unwrap().path();
        let name = file.file_stem().unwrap().to_str().unwrap();
        Scenario::read(name, &std::fs::read_to_string(&file).unwrap())
    });
    let words = UNSUPPORTED.map(|(word, _)| word);
    scenarios.filter(move |scenario| !scenario.uses(&words))
}

/// Runs scenarios concurrently against one controller.
async fn run(scenarios: &[Scenario]) {
    let guests = scenarios
        .iter()
        .filter(|it| it.uses(&["namespace=other"]))
        .count();
    let builder = Fixture::builder("story").namespaces(scenarios.len() + guests);
    let fixture = builder.flag("--max-priority=50").start().await;
    let mut namespaces = (0..).map(|index| fixture.nth_namespace(index));
    let runners: Vec<Runner> = scenarios
        .iter()
        .map(|scenario| {
            let home = namespaces.next().unwrap();
            let guests = scenario
                .uses(&["namespace=other"])
                .then(|| namespaces.next().unwrap());
            let tokens = BTreeMap::new();
            Runner {
                fixture: &fixture,
                scenario,
                home,
                guests,
                tokens,
            }
        })
        .collect();
    let results = stream::iter(runners)
        .map(Runner::run)
        .buffer_unordered(CONCURRENCY);
    let failures: Vec<String> = results.filter_map(std::future::ready).collect().await;
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    fixture.finish().await;
}

/// Tokens by limit and holder.
type Tokens = BTreeMap<(String, String), i64>;

/// Formats the phase of a claim as scenario transcripts do.
fn phase(claim: &SlotClaim) -> String {
    let status = claim.status.clone().unwrap_or_default();
    let terms = status.lease_duration_seconds.unwrap_or_default();
    let delay = status.lock_delay_seconds.unwrap_or_default();
    match status.phase {
        ClaimPhase::Granted => format!("Granted for {terms} s, lock delay {delay} s"),
        other => format!("{other:?}"),
    }
}

/// Runs one scenario.
struct Runner<'a> {
    fixture: &'a Fixture,
    scenario: &'a Scenario,
    home: &'a TestNamespace,
    /// The namespace for pods with `namespace=other`.
    guests: Option<&'a TestNamespace>,
    /// The real tokens, by limit and by their number in the scenario (1 for t1, and so on).
    tokens: BTreeMap<(String, u64), i64>,
}

impl Runner<'_> {
    /// Runs the scenario, and returns how the cluster diverged from it, if it did.
    async fn run(mut self) -> Option<String> {
        let brief = |step: &&Step| step.seconds() <= STEP_SECONDS_MAX;
        let steps = &self.scenario.steps;
        let runnable = steps.iter().take_while(brief).count();
        let mut at = 0;
        while at < runnable {
            for command in &steps[at].commands {
                let words: Vec<&str> = command.iter().map(String::as_str).collect();
                self.command(&words).await;
                if !PASSES_TIME.contains(&words[0]) {
                    self.wait_until_settled().await;
                }
            }
            match self.converge_to(&steps[at..]).await {
                Ok(steps) => at += steps,
                Err(difference) => {
                    let name = &self.scenario.name;
                    return Some(format!("{name}, step {}: {difference}", at + 1));
                }
            }
        }
        None
    }

    /// Waits until the state matches the first of these steps. On a busy machine more time passes than in the scenario,
    /// so the state may already match a later step that is reached by waiting alone. Returns the number of completed
    /// steps.
    async fn converge_to(&mut self, steps: &[Step]) -> Result<usize, String> {
        let deadline = Instant::now() + Duration::from_secs(TIMEOUT_SECONDS);
        let mut interval = POLL_INTERVALS[0];
        loop {
            let (now, tokens) = self.observe().await;
            let reported = self.event_reasons(&steps[0]).await;
            let later = steps[1..].iter().take_while(|step| step.only_waits());
            let all = steps[..1].iter().chain(later);
            let mut all = all.enumerate();
            let reached = all.find(|(_, step)| step.outcome.without_tokens() == now);
            if let Some((later, step)) = reached
                && reported.is_superset(&steps[0].reasons)
            {
                self.check_tokens(&step.outcome, &tokens)?;
                return Ok(later + 1);
            }
            if Instant::now() > deadline {
                let missing: Vec<_> = steps[0].reasons.difference(&reported).collect();
                let claims = self.home.list_claims().await.into_iter();
                let messages: Vec<String> =
                    claims.filter_map(|it| Some(it.status?.message)).collect();
                let expected = &steps[0].outcome;
                return Err(format!(
                    "actual: {now:#?}\nexpected: {expected:#?}\nmissing events: {missing:?}\nclaim messages: {messages:?}"
                ));
            }
            tokio::time::sleep(interval).await;
            interval = POLL_INTERVALS[1].min(interval * 2);
        }
    }

    /// Checks that the tokens of a limit grow from step to step, and do not change afterwards. Grants of one step may
    /// share a write, which numbers them in any order.
    fn check_tokens(&mut self, expected: &Outcome, tokens: &Tokens) -> Result<(), String> {
        let before = self.tokens.clone();
        for (limit, held) in &expected.limits {
            for (holder, number) in held.holders.iter().filter(|(_, number)| **number > 0) {
                let token = tokens[&(limit.clone(), holder.clone())];
                let key = (limit.clone(), *number);
                let known = *self.tokens.entry(key.clone()).or_insert(token);
                let is_new = !before.contains_key(&key);
                let mut earlier = before.range((limit.clone(), 0)..key);
                if known != token || is_new && earlier.any(|(_, earlier)| *earlier >= token) {
                    let known = &self.tokens;
                    return Err(format!("t{number} of {limit} is {token}, after {known:?}"));
                }
            }
        }
        Ok(())
    }

    /// Returns the current state without the scenario's token numbers, and the real tokens of all holders.
    async fn observe(&self) -> (Outcome, Tokens) {
        let mut now = Outcome::default();
        let mut tokens = Tokens::new();
        for limit in self.home.list_limits().await {
            let name = limit.object().name_any();
            let mut held = Held {
                in_use: limit.number("inUse"),
                ..Held::default()
            };
            for holder in limit.holders() {
                let token = limit.lease(&holder).and_then(|it| it["token"].as_i64());
                let key = (name.clone(), holder.clone());
                tokens.insert(key, token.unwrap_or_default());
                held.holders.insert(holder, 0);
            }
            now.limits.insert(name, held);
        }
        for namespace in [Some(self.home), self.guests].into_iter().flatten() {
            let pods = namespace.list_pods().await;
            let open = pods.iter().filter(|pod| !pod.is_gated());
            now.open.extend(open.map(kube::ResourceExt::name_any));
        }
        if self.scenario.uses(&["claim"]) {
            for claim in self.home.list_claims().await {
                now.claims.insert(claim.name_any(), phase(&claim));
            }
        }
        (now, tokens)
    }

    /// Returns the reasons of all events in the scenario's home namespace. If the scenario has crashes, returns the
    /// expected reasons instead, because a crashing controller loses events.
    async fn event_reasons(&self, step: &Step) -> BTreeSet<String> {
        if step.reasons.is_empty() || self.scenario.uses(&["crash"]) {
            return step.reasons.clone();
        }
        let events = self.home.api::<Event>();
        let events = events.list(&ListParams::default()).await.unwrap().items;
        events.into_iter().filter_map(|it| it.reason).collect()
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn golden_scenarios_pass() {
        let scenarios: Vec<Scenario> = scenarios().filter(|it| !it.uses(&["crash"])).collect();
        assert!(scenarios.len() >= 30, "only {} scenarios", scenarios.len());
        run(&scenarios).await;
    }

    #[tokio::test]
    async fn golden_scenarios_with_crashes_pass() {
        let scenarios: Vec<Scenario> = scenarios().filter(|it| it.uses(&["crash"])).collect();
        assert!(scenarios.len() >= 2, "only {} scenarios", scenarios.len());
        join_all(scenarios.chunks(1).map(run)).await;
    }
}
