//! Liveness checks: the system must recover automatically once faults stop, and grants must resume
//! after an API server outage.
//!
//! Safety is checked separately against the history, in `check`. Exercised by `tests/chaos.rs`.

use std::time::Duration;

use kube::ResourceExt;
use kube::api::{DynamicObject, ListParams, PostParams};
use serde_json::json;
use sluice::api::names;
use sluice_checker::{Assumptions, check_quiescent};
use sluice_testenv::{RUN_FOR, Result};
use tokio::time::{Instant, sleep};

use crate::check;
use crate::fixture::{self, Fixture, POISON, PROOF, TOOL};
use crate::store::Store;
use crate::users::{has_ended, is_gated};

/// How long everything may take to recover once the faults have stopped, in seconds. Controllers back off for up to two
/// minutes from writes that the server refused again and again.
const PATIENCE_SECONDS: u64 = 240;
/// How long to wait for proof before an operator releases holders by hand, in seconds.
const PROOF_SECONDS: u64 = 5;
/// How long the API server cannot be reached at the end.
const OUTAGE: Duration = Duration::from_secs(60);
/// How soon after the outage grants have to go on: five seconds, and time for a busy machine.
const RESUMED_WITHIN: Duration = Duration::from_secs(10);
/// The time between two checks.
const LOOK_EVERY: Duration = Duration::from_millis(300);

/// The beginning of the message that a limit is still held.
const HELD: &str = "these are held by what has ended: ";

/// How the recovery went.
pub(crate) struct Rest {
    pub(crate) seconds: f64,
    pub(crate) resumed_seconds: f64,
    /// How many holders an operator released by hand.
    pub(crate) vouched: usize,
    pub(crate) stuck: Option<String>,
}

/// The steps when all pods have ended but those of the tenant whose pods accept no patch.
#[derive(Clone, Copy, Debug)]
enum LastStep {
    /// A new limit has to grant while that tenant exists.
    ReplaceLimit,
    EndFullTenant,
}

impl LastStep {
    async fn take(self, fixture: &Fixture) -> Result<()> {
        match self {
            Self::ReplaceLimit => fixture.replace_limit().await,
            Self::EndFullTenant => fixture.end_full_tenant().await,
        }
    }
}

/// Waits until everything is right. Returns how long that took, or what was still wrong at the deadline.
pub(crate) async fn recover(
    fixture: &Fixture,
    store: &mut Store,
    assumptions: &Assumptions,
) -> Result<Rest> {
    let begun = Instant::now();
    let deadline = begun + Duration::from_secs(PATIENCE_SECONDS);
    fixture.calm().await?;
    fixture.excuse_the_hopeless().await?;
    let mut vouched = 0;
    let mut proofless_since = None;
    let mut last_steps = [LastStep::ReplaceLimit, LastStep::EndFullTenant].into_iter();
    let stuck = loop {
        let mut waiting = not_done(fixture).await;
        if waiting.is_none()
            && let Some(last) = last_steps.next()
        {
            last.take(fixture).await?;
            waiting = Some(format!("after {last:?}"));
        }
        if waiting.as_deref() == Some(&format!("{HELD}{PROOF}")) {
            let since: Instant = *proofless_since.get_or_insert_with(Instant::now);
            if vouched == 0 && since.elapsed() > Duration::from_secs(PROOF_SECONDS) {
                // If the server does not answer, this is tried again at the next check.
                vouched = fixture.vouch_for_the_gone().await.unwrap_or_default();
            }
        }
        let wrong = match waiting {
            Some(waiting) => Some(waiting),
            None => {
                let present = store.present().await?.history;
                let violations = check_quiescent(&present, assumptions);
                (!violations.is_empty()).then(|| check::told(&violations, &present))
            }
        };
        match wrong {
            None => break None,
            Some(wrong) if Instant::now() > deadline => {
                let story = transcripts(&wrong, store).await?;
                break Some(format!(
                    "{PATIENCE_SECONDS} s after the last fault it is not at rest: {wrong}\n{story}"
                ));
            }
            Some(_) => sleep(LOOK_EVERY).await,
        }
    };
    Ok(Rest {
        seconds: begun.elapsed().as_secs_f64(),
        resumed_seconds: 0.0,
        vouched,
        stuck,
    })
}

/// Kills the API server for a while. Soon after its return, requests for free slots have to be granted.
pub(crate) async fn outage(fixture: &Fixture, store: &Store, rest: &mut Rest) -> Result<()> {
    const NAME: &str = "after-outage";
    store.outage(OUTAGE).await?;
    let back = Instant::now();
    let annotations = json!({(names::SLOTS): TOOL, (RUN_FOR): "50ms"});
    let pod = fixture::pod(NAME, &annotations, &json!({}))?;
    fixture::insist("a pod after the outage", async || {
        let pods = fixture.pods();
        pods.create(&PostParams::default(), &pod).await.map(drop)
    })
    .await?;
    loop {
        rest.resumed_seconds = back.elapsed().as_secs_f64();
        if fixture
            .pods()
            .get(NAME)
            .await
            .is_ok_and(|pod| !is_gated(&pod))
        {
            return Ok(());
        }
        if back.elapsed() > RESUMED_WITHIN {
            rest.stuck = Some(format!(
                "nothing is granted {RESUMED_WITHIN:?} after an outage of {OUTAGE:?}"
            ));
            return Ok(());
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Pods and claims that have not ended, and limits that are held; `None` if there are none.
async fn not_done(fixture: &Fixture) -> Option<String> {
    let all = ListParams::default();
    let Ok(pods) = fixture.small_pods().await else {
        return Some("the server does not answer".into());
    };
    let names = names_of(&pods, |pod| !is_poison(pod) && !has_ended(pod));
    if !names.is_empty() {
        return Some(format!(
            "{} pods have not had their turn: {}",
            names.len(),
            names.join(" ")
        ));
    }
    let Ok(claims) = fixture.claims().list(&all).await else {
        return Some("the server does not answer".into());
    };
    let is_live = |claim: &DynamicObject| {
        let phase = claim.data["status"]["phase"].as_str();
        // A claim that takes units for a rate is done once it is granted.
        if claim.data["spec"]["kind"] == "RateLimit" && phase == Some("Granted") {
            return false;
        }
        matches!(phase, None | Some("Pending" | "Granted"))
    };
    let claims = names_of(&claims.items, is_live);
    if !claims.is_empty() {
        return Some(format!(
            "{} claims have not ended: {}",
            claims.len(),
            claims.join(" ")
        ));
    }
    let mut held = Vec::new();
    for limits in [fixture.limits(), fixture.locks()] {
        let Ok(found) = limits.list(&all).await else {
            return Some("the server does not answer".into());
        };
        let holds = |limit: &DynamicObject| {
            ["leases", "adopted"].iter().any(|list| {
                limit.data["status"][list]
                    .as_array()
                    .is_some_and(|it| !it.is_empty())
            })
        };
        held.extend(names_of(&found.items, |it| holds(it) && !is_poison(it)));
    }
    (!held.is_empty()).then(|| format!("{HELD}{}", held.join(" ")))
}

fn is_poison(object: &impl ResourceExt) -> bool {
    object.name_any().starts_with(POISON)
}

fn names_of<K: ResourceExt>(objects: &[K], is_meant: impl Fn(&K) -> bool) -> Vec<String> {
    let meant = objects.iter().filter(|object| is_meant(object));
    meant.map(ResourceExt::name_any).collect()
}

/// The stories of the first names in a message.
async fn transcripts(wrong: &str, store: &mut Store) -> Result<String> {
    const TOLD: usize = 3;
    let history = store.present().await?.history;
    let (_, names) = wrong.split_once(": ").unwrap_or_default();
    let transcripts: Vec<String> = names
        .split_whitespace()
        .take(TOLD)
        .map(|name| format!("--- what happened to {name}:\n{}", history.transcript(name)))
        .collect();
    Ok(transcripts.join("\n"))
}
