//! Runs the golden scenarios in `tests/scenarios` on a real control plane, in separate namespaces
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

/// Words that have no meaning here, with the reason. Stories that use them are played by the core alone.
const NOT_HERE: [(&str, &str); 7] = [
    (
        "timeout=0",
        "a claim that would not wait is refused where a controller has yet to hear that another one is gone: `claims.rs` tries once",
    ),
    (
        "confirmed",
        "a pod with our finalizer does not vanish from a real server: `proof.rs`",
    ),
    (
        "job",
        "whole Jobs need the Job controller: `jobs.rs` has them",
    ),
    (
        "renew",
        "how long a claim waited decides when its first renewal is due, and a busy machine makes it wait longer: `claims_ends.rs` renews",
    ),
    (
        "queue",
        "the core is asked for the order of the queue: `cli` tests ask `sluice queue`",
    ),
    (
        "deny-next-patch",
        "a real server denies what a policy denies: `denied.rs`",
    ),
    (
        "lose-next-answer",
        "no answer gets lost here: `faults/lost_responses.rs` has a controller that loses them",
    ),
];
/// Commands after which the test does not wait for the controller to catch up.
const PASSES_TIME: [&str; 3] = ["advance", "nothing", "crash"];
/// A story is played up to the first step that takes longer than this, in seconds.
const SCENE_SECONDS: u64 = 60;
/// Stories that are played at the same time. More of them would keep the API server busy with reads of their state.
const AT_ONCE: usize = 12;
/// The pause between two reads of the state, at first and at most.
const LOOKS: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(1)];

/// The stories that can be played here.
fn stories() -> impl Iterator<Item = Scenario> {
    let folder = std::fs::read_dir(repository().join("tests/scenarios")).unwrap();
    let stories = folder.map(|entry| {
        let file = entry.unwrap().path();
        let name = file.file_stem().unwrap().to_str().unwrap();
        Scenario::read(name, &std::fs::read_to_string(&file).unwrap())
    });
    let words = NOT_HERE.map(|(word, _)| word);
    stories.filter(move |story| !story.uses(&words))
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn every_story_comes_true() {
    let stories: Vec<Scenario> = stories().filter(|it| !it.uses(&["crash"])).collect();
    assert!(stories.len() >= 30, "only {} stories", stories.len());
    play(&stories).await;
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn every_story_comes_true_whose_controllers_crash() {
    let stories: Vec<Scenario> = stories().filter(|it| it.uses(&["crash"])).collect();
    assert!(stories.len() >= 2, "only {} stories", stories.len());
    join_all(stories.chunks(1).map(play)).await;
}

/// Plays stories at the same time, with one controller.
async fn play(stories: &[Scenario]) {
    let guests = stories
        .iter()
        .filter(|it| it.uses(&["namespace=other"]))
        .count();
    let plan = Fixture::builder("story").namespaces(stories.len() + guests);
    let fixture = plan.flag("--max-priority=50").start().await;
    let mut spaces = (0..).map(|index| fixture.nth_namespace(index));
    let players: Vec<Player> = stories
        .iter()
        .map(|story| {
            let home = spaces.next().unwrap();
            let guests = story
                .uses(&["namespace=other"])
                .then(|| spaces.next().unwrap());
            let tokens = BTreeMap::new();
            Player {
                fixture: &fixture,
                story,
                home,
                guests,
                tokens,
            }
        })
        .collect();
    let played = stream::iter(players)
        .map(Player::play)
        .buffer_unordered(AT_ONCE);
    let wrong: Vec<String> = played.filter_map(std::future::ready).collect().await;
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    fixture.finish().await;
}

/// Tokens by limit and holder.
type Tokens = BTreeMap<(String, String), i64>;

/// The phase of a claim, as stories say it.
fn phase(claim: &SlotClaim) -> String {
    let status = claim.status.clone().unwrap_or_default();
    let terms = status.lease_duration_seconds.unwrap_or_default();
    let delay = status.lock_delay_seconds.unwrap_or_default();
    match status.phase {
        ClaimPhase::Granted => format!("Granted for {terms} s, lock delay {delay} s"),
        other => format!("{other:?}"),
    }
}

/// Plays one story.
struct Player<'a> {
    fixture: &'a Fixture,
    story: &'a Scenario,
    home: &'a TestNamespace,
    /// Where the pods of `namespace=other` are.
    guests: Option<&'a TestNamespace>,
    /// The real tokens, by limit and by the story's number for them (1 for t1, and so on).
    tokens: BTreeMap<(String, u64), i64>,
}

impl Player<'_> {
    /// Plays the story; returns how the cluster differed from it, if it did.
    async fn play(mut self) -> Option<String> {
        let brief = |step: &&Step| step.seconds() <= SCENE_SECONDS;
        let steps = &self.story.steps;
        let played = steps.iter().take_while(brief).count();
        let mut at = 0;
        while at < played {
            for command in &steps[at].commands {
                let words: Vec<&str> = command.iter().map(String::as_str).collect();
                self.command(&words).await;
                if !PASSES_TIME.contains(&words[0]) {
                    self.come_to_rest().await;
                }
            }
            match self.come_to(&steps[at..]).await {
                Ok(steps) => at += steps,
                Err(difference) => {
                    let name = &self.story.name;
                    return Some(format!("{name}, step {}: {difference}", at + 1));
                }
            }
        }
        None
    }

    /// Waits until the state is as the first of these steps says. On a busy machine more time passes than in the story, so
    /// the state may already be that of a later step, if only time passes before it. Returns how many steps have been
    /// played.
    async fn come_to(&mut self, steps: &[Step]) -> Result<usize, String> {
        let deadline = Instant::now() + Duration::from_secs(TIMEOUT_SECONDS);
        let mut pause = LOOKS[0];
        loop {
            let (now, tokens) = self.look().await;
            let told = self.told(&steps[0]).await;
            let later = steps[1..].iter().take_while(|step| step.only_waits());
            let all = steps[..1].iter().chain(later);
            let mut all = all.enumerate();
            let reached = all.find(|(_, step)| step.outcome.without_tokens() == now);
            if let Some((later, step)) = reached
                && told.is_superset(&steps[0].reasons)
            {
                self.follow_tokens(&step.outcome, &tokens)?;
                return Ok(later + 1);
            }
            if Instant::now() > deadline {
                let missing: Vec<_> = steps[0].reasons.difference(&told).collect();
                let claims = self.home.all_claims().await.into_iter();
                let said: Vec<String> = claims.filter_map(|it| Some(it.status?.message)).collect();
                let expected = &steps[0].outcome;
                return Err(format!(
                    "it is {now:#?}\nand was to be {expected:#?}\nnot told: {missing:?}\nclaims say: {said:?}"
                ));
            }
            tokio::time::sleep(pause).await;
            pause = LOOKS[1].min(pause * 2);
        }
    }

    /// Checks that the tokens of a limit grow from step to step, and do not change afterwards. Grants of one step may
    /// share a write, which numbers them in any order.
    fn follow_tokens(&mut self, expected: &Outcome, tokens: &Tokens) -> Result<(), String> {
        let before = self.tokens.clone();
        for (limit, held) in &expected.limits {
            for (holder, number) in held.holders.iter().filter(|(_, number)| **number > 0) {
                let token = tokens[&(limit.clone(), holder.clone())];
                let place = (limit.clone(), *number);
                let known = *self.tokens.entry(place.clone()).or_insert(token);
                let is_new = !before.contains_key(&place);
                let mut earlier = before.range((limit.clone(), 0)..place);
                if known != token || is_new && earlier.any(|(_, earlier)| *earlier >= token) {
                    let known = &self.tokens;
                    return Err(format!("t{number} of {limit} is {token}, after {known:?}"));
                }
            }
        }
        Ok(())
    }

    /// The current state, without the story's numbers for tokens; and the real tokens of all holders.
    async fn look(&self) -> (Outcome, Tokens) {
        let mut now = Outcome::default();
        let mut tokens = Tokens::new();
        for limit in self.home.all_limits().await {
            let name = limit.object().name_any();
            let mut held = Held {
                in_use: limit.number("inUse"),
                ..Held::default()
            };
            for holder in limit.holders() {
                let token = limit.lease(&holder).and_then(|it| it["token"].as_i64());
                let place = (name.clone(), holder.clone());
                tokens.insert(place, token.unwrap_or_default());
                held.holders.insert(holder, 0);
            }
            now.limits.insert(name, held);
        }
        for space in [Some(self.home), self.guests].into_iter().flatten() {
            let pods = space.all_pods().await;
            let open = pods.iter().filter(|pod| !pod.is_gated());
            now.open.extend(open.map(kube::ResourceExt::name_any));
        }
        if self.story.uses(&["claim"]) {
            for claim in self.home.all_claims().await {
                now.claims.insert(claim.name_any(), phase(&claim));
            }
        }
        (now, tokens)
    }

    /// The reasons of all events in the story's own namespace. Returns the expected ones if the story has crashes, because a
    /// controller that crashes loses events.
    async fn told(&self, step: &Step) -> BTreeSet<String> {
        if step.reasons.is_empty() || self.story.uses(&["crash"]) {
            return step.reasons.clone();
        }
        let events = self.home.api::<Event>();
        let events = events.list(&ListParams::default()).await.unwrap().items;
        events.into_iter().filter_map(|it| it.reason).collect()
    }
}
