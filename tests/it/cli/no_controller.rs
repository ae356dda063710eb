//! Tests CLI output when no controller is running, so limits and pods still carry the last state
//! that was written.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::check::findings;
use super::json as shown;
use super::run::run;
use crate::support::tools::run_to_exit;
use crate::support::{Fixture, PodFacts as _};

/// What every command says first.
const NOTHING: &str = "nothing has been granted since ";

/// The Deployment of a release whose Lease is in this namespace. Its pods are the processes of the test.
fn deployment(lease_namespace: &str, more: &[&str]) -> Value {
    let labels =
        json!({"app.kubernetes.io/part-of": "sluice", "app.kubernetes.io/component": "controller"});
    let place = [
        "controller",
        "--lease-namespace",
        lease_namespace,
        "--lease-name",
        "sluice-controller",
    ];
    let arguments = [&place[..], more].concat();
    let container = json!({"name": "controller", "image": "sluice", "args": arguments});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "sluice", "labels": labels},
        "spec": {"replicas": 0, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}})
}

#[tokio::test]
async fn every_command_says_first_that_nothing_is_granted() {
    let plan = Fixture::builder("cli-alone")
        .namespaces(2)
        .leader_election();
    let fixture = plan.on_api_server().await.start().await;
    let own = fixture.namespace().to_owned();
    fixture.apply_json(deployment(&own, &[])).await;
    fixture.limit("one", 1).await;
    fixture.holder("a", "one").await;
    fixture.pod("b").slots("one").create().await;
    fixture.waiting("one", 1).await;
    assert_eq!(shown(&fixture, "why b")["reason"], "WaitingForSlots");

    // The slot is free, and no controller is there to see it.
    fixture.kill_controllers();
    fixture.delete("a").await;
    let reason = async || shown(&fixture, "why b")["reason"] == "NoController";
    fixture.eventually("the Lease to be old", reason).await;
    // The server's clock has whole seconds, so for one more second a command may still consider the Lease valid.
    let first_seen = Instant::now();
    let is_certain = async || first_seen.elapsed() > Duration::from_secs(1);
    fixture.eventually("the next second", is_certain).await;
    let why = fixture.sluice("why b");
    assert!(why.lines().nth(1).unwrap().starts_with(NOTHING), "{why}");
    let first = format!("note: {NOTHING}");
    for line in ["limits", "queue one", "holders one", "get one"] {
        fixture
            .eventually(&format!("{line} to say so first"), async || {
                run_to_exit(&mut fixture.sluice_here(line))
                    .2
                    .starts_with(&first)
            })
            .await;
    }
    let notes = &shown(&fixture, "limits")["notes"];
    assert!(notes[0].as_str().unwrap().starts_with(NOTHING), "{notes}");
    let limits = fixture.sluice("limits");
    assert!(
        limits.contains("NoController") && !limits.contains("True"),
        "{limits}"
    );
    let (code, _, said) = run(&fixture, "run --slots one --timeout 2s", "true");
    assert_eq!(code, Some(124), "{said}");
    let all_say_so = said.lines().all(|it| it.contains(&format!(": {NOTHING}")));
    assert!(all_say_so && !said.contains("held"), "{said}");
    a_namespace_that_is_left_out(&fixture).await;
}

/// The operator takes the first namespace out of `controller.namespaces`, where `b` waits.
async fn a_namespace_that_is_left_out(fixture: &Fixture) {
    let (own, other) = (fixture.namespace(), fixture.nth_namespace(1).namespace());
    let served = ["--namespaces", other];
    fixture.apply_json(deployment(own, &served)).await;
    fixture.pod("after").ungated().slots("one").create().await;
    let unserved = format!("no controller serves namespace {own} ");

    let answer = shown(fixture, "why b");
    assert_eq!(answer["reason"], "NamespaceNotServed", "{answer}");
    assert!(
        answer["message"].as_str().unwrap().starts_with(&unserved),
        "{answer}"
    );
    let helps = answer["command"].as_str().unwrap().to_owned();
    let after = shown(fixture, "why after");
    assert_eq!(after["reason"], "NotCounted", "{after}");
    assert!(
        after["message"].as_str().unwrap().contains(&unserved),
        "{after}"
    );
    let (_, results) = findings(fixture, "check");
    assert!(results.contains(&"pods failed".to_owned()), "{results:?}");

    let (code, _, said) =
        run_to_exit(&mut fixture.sluice_command(helps.strip_prefix("sluice ").unwrap()));
    assert_eq!(code, Some(0), "{helps}: {said}");
    assert!(!fixture.get("b").await.is_gated());
    let (_, results) = findings(fixture, "check");
    assert!(results.contains(&"pods ok".to_owned()), "{results:?}");
}
