//! Tests CLI output when no controller is running, so limits and pods still carry the last state
//! that was written.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::check::findings;
use super::json as shown;
use super::run::run;
use crate::support::tools::ended;
use crate::support::{PodFacts as _, World};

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
    let plan = World::plan("cli-alone").namespaces(2).elects();
    let world = plan.on_api_server().await.begin().await;
    let own = world.namespace().to_owned();
    world.apply_json(deployment(&own, &[])).await;
    world.limit("one", 1).await;
    world.holder("a", "one").await;
    world.pod("b").slots("one").create().await;
    world.waiting("one", 1).await;
    assert_eq!(shown(&world, "why b")["reason"], "WaitingForSlots");

    // The slot is free, and no controller is there to see it.
    world.kill_controllers();
    world.delete("a").await;
    let reason = async || shown(&world, "why b")["reason"] == "NoController";
    world.eventually("the Lease to be old", reason).await;
    // The server's clock has whole seconds, so for one more second a command may still consider the Lease valid.
    let first_seen = Instant::now();
    let is_certain = async || first_seen.elapsed() > Duration::from_secs(1);
    world.eventually("the next second", is_certain).await;
    let why = world.sluice("why b");
    assert!(why.lines().nth(1).unwrap().starts_with(NOTHING), "{why}");
    let first = format!("note: {NOTHING}");
    for line in ["limits", "queue one", "holders one", "get one"] {
        world
            .eventually(&format!("{line} to say so first"), async || {
                ended(&mut world.sluice_here(line)).2.starts_with(&first)
            })
            .await;
    }
    let notes = &shown(&world, "limits")["notes"];
    assert!(notes[0].as_str().unwrap().starts_with(NOTHING), "{notes}");
    let limits = world.sluice("limits");
    assert!(
        limits.contains("NoController") && !limits.contains("True"),
        "{limits}"
    );
    let (code, _, said) = run(&world, "run --slots one --timeout 2s", "true");
    assert_eq!(code, Some(124), "{said}");
    let all_say_so = said.lines().all(|it| it.contains(&format!(": {NOTHING}")));
    assert!(all_say_so && !said.contains("held"), "{said}");
    a_namespace_that_is_left_out(&world).await;
}

/// The operator takes the first namespace out of `controller.namespaces`, where `b` waits.
async fn a_namespace_that_is_left_out(world: &World) {
    let (own, other) = (world.namespace(), world.space(1).namespace());
    let served = ["--namespaces", other];
    world.apply_json(deployment(own, &served)).await;
    world.pod("after").ungated().slots("one").create().await;
    let unserved = format!("no controller serves namespace {own} ");

    let answer = shown(world, "why b");
    assert_eq!(answer["reason"], "NamespaceNotServed", "{answer}");
    assert!(
        answer["message"].as_str().unwrap().starts_with(&unserved),
        "{answer}"
    );
    let helps = answer["command"].as_str().unwrap().to_owned();
    let after = shown(world, "why after");
    assert_eq!(after["reason"], "NotCounted", "{after}");
    assert!(
        after["message"].as_str().unwrap().contains(&unserved),
        "{after}"
    );
    let (_, results) = findings(world, "check");
    assert!(results.contains(&"pods failed".to_owned()), "{results:?}");

    let (code, _, said) = ended(&mut world.sluice_command(helps.strip_prefix("sluice ").unwrap()));
    assert_eq!(code, Some(0), "{helps}: {said}");
    assert!(!world.get("b").await.is_gated());
    let (_, results) = findings(world, "check");
    assert!(results.contains(&"pods ok".to_owned()), "{results:?}");
}
