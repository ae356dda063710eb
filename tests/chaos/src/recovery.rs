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

/// Timeout for recovery after the faults stop, in seconds. Controllers back off for up to two minutes from writes that
/// the server rejected repeatedly.
const TIMEOUT_SECONDS: u64 = 240;
/// How long to wait for proof before an operator releases holders manually, in seconds.
const PROOF_SECONDS: u64 = 5;
/// Duration of the final API server outage.
const OUTAGE: Duration = Duration::from_secs(60);
/// How soon after the outage grants must resume: five seconds, plus a margin for a busy machine.
const RESUMED_WITHIN: Duration = Duration::from_secs(10);
/// The time between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Prefix of the message that lists limits that are still held.
const HELD: &str = "limits still held by terminated holders: ";

/// The result of the recovery.
pub(crate) struct Recovery {
    pub(crate) seconds: f64,
    pub(crate) resumed_seconds: f64,
    /// Number of holders that an operator released manually.
    pub(crate) released_manually: usize,
    pub(crate) stuck: Option<String>,
}

/// The steps to run once all pods have terminated, except those of the tenant whose pods reject every patch.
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

/// Waits for quiescence. Returns how long that took, or what was still wrong at the deadline.
pub(crate) async fn recover(
    fixture: &Fixture,
    store: &mut Store,
    assumptions: &Assumptions,
) -> Result<Recovery> {
    let started = Instant::now();
    let deadline = started + Duration::from_secs(TIMEOUT_SECONDS);
    fixture.unblock_grants().await?;
    fixture.delete_poison_waiters().await?;
    let mut released_manually = 0;
    let mut proofless_since = None;
    let mut last_steps = [LastStep::ReplaceLimit, LastStep::EndFullTenant].into_iter();
    let stuck = loop {
        let mut waiting = unfinished(fixture).await;
        if waiting.is_none()
            && let Some(last) = last_steps.next()
        {
            last.take(fixture).await?;
            waiting = Some(format!("after {last:?}"));
        }
        if waiting.as_deref() == Some(&format!("{HELD}{PROOF}")) {
            let since: Instant = *proofless_since.get_or_insert_with(Instant::now);
            if released_manually == 0 && since.elapsed() > Duration::from_secs(PROOF_SECONDS) {
                // If the server does not respond, the next poll retries.
                released_manually = fixture.release_deleted_holders().await.unwrap_or_default();
            }
        }
        let problem = match waiting {
            Some(waiting) => Some(waiting),
            None => {
                let current = store.current().await?.history;
                let violations = check_quiescent(&current, assumptions);
                (!violations.is_empty()).then(|| check::describe(&violations, &current))
            }
        };
        match problem {
            None => break None,
            Some(problem) if Instant::now() > deadline => {
                let details = transcripts(&problem, store).await?;
                break Some(format!(
                    "{TIMEOUT_SECONDS} s after the last fault the cluster is not quiescent: {problem}\n{details}"
                ));
            }
            Some(_) => sleep(POLL_INTERVAL).await,
        }
    };
    Ok(Recovery {
        seconds: started.elapsed().as_secs_f64(),
        resumed_seconds: 0.0,
        released_manually,
        stuck,
    })
}

/// Kills the API server for a while. Grants must resume soon after it restarts.
pub(crate) async fn outage(
    fixture: &Fixture,
    store: &Store,
    recovery: &mut Recovery,
) -> Result<()> {
    const NAME: &str = "after-outage";
    store.outage(OUTAGE).await?;
    let restarted = Instant::now();
    let annotations = json!({(names::SLOTS): TOOL, (RUN_FOR): "50ms"});
    let pod = fixture::pod(NAME, &annotations, &json!({}))?;
    fixture::retry("create a pod after the outage", async || {
        let pods = fixture.pods();
        pods.create(&PostParams::default(), &pod).await.map(drop)
    })
    .await?;
    loop {
        recovery.resumed_seconds = restarted.elapsed().as_secs_f64();
        if fixture
            .pods()
            .get(NAME)
            .await
            .is_ok_and(|pod| !is_gated(&pod))
        {
            return Ok(());
        }
        if restarted.elapsed() > RESUMED_WITHIN {
            recovery.stuck = Some(format!(
                "nothing is granted {RESUMED_WITHIN:?} after an outage of {OUTAGE:?}"
            ));
            return Ok(());
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Describes the unfinished pods and claims, or the limits that are still held. Returns `None` if there are none.
async fn unfinished(fixture: &Fixture) -> Option<String> {
    let all = ListParams::default();
    let Ok(pods) = fixture.small_pods().await else {
        return Some("the server is not responding".into());
    };
    // The API server deletes a pod in two writes. If it is killed in between, PodGC completes the deletion.
    let is_half_deleted = |pod: &&k8s_openapi::api::core::v1::Pod| {
        pod.metadata.deletion_timestamp.is_some() && is_gated(pod) && pod.finalizers().is_empty()
    };
    for pod in pods.iter().filter(is_half_deleted) {
        let _ = fixture
            .pods()
            .delete(&pod.name_any(), &Default::default())
            .await;
    }
    let names = names_of(&pods, |pod| !is_poison(pod) && !has_ended(pod));
    if !names.is_empty() {
        return Some(format!(
            "{} pods have not finished: {}",
            names.len(),
            names.join(" ")
        ));
    }
    let Ok(claims) = fixture.claims().list(&all).await else {
        return Some("the server is not responding".into());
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
            "{} claims have not finished: {}",
            claims.len(),
            claims.join(" ")
        ));
    }
    let mut held = Vec::new();
    for limits in [fixture.limits(), fixture.locks()] {
        let Ok(found) = limits.list(&all).await else {
            return Some("the server is not responding".into());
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

fn names_of<K: ResourceExt>(objects: &[K], predicate: impl Fn(&K) -> bool) -> Vec<String> {
    let matching = objects.iter().filter(|object| predicate(object));
    matching.map(ResourceExt::name_any).collect()
}

/// Returns the transcripts for the first few names in a message.
async fn transcripts(problem: &str, store: &mut Store) -> Result<String> {
    const TRANSCRIPTS_MAX: usize = 3;
    let history = store.current().await?.history;
    let (_, names) = problem.split_once(": ").unwrap_or_default();
    let transcripts: Vec<String> = names
        .split_whitespace()
        .take(TRANSCRIPTS_MAX)
        .map(|name| format!("--- what happened to {name}:\n{}", history.transcript(name)))
        .collect();
    Ok(transcripts.join("\n"))
}
