//! Tests CLI output when no controller is running, so limits and pods still carry the last state
//! that was written.

use std::time::Duration;

use serde_json::{Value, json};

use crate::cli::check::findings;
use crate::cli::output_json;
use crate::cli::run::run;
use crate::cli::ui::live::open;
use crate::cli::ui::wait_for_text;
use crate::support::{Fixture, Output, PodFacts as _, run_to_exit};

/// The prefix of every command's first message.
const NO_GRANTS_NOTE: &str = "nothing has been granted since ";

/// Returns the Deployment of a release whose Lease is in this namespace. The test's processes stand in for its pods.
fn deployment(lease_namespace: &str, extra_args: &[&str]) -> Value {
    let labels =
        json!({"app.kubernetes.io/part-of": "sluice", "app.kubernetes.io/component": "controller"});
    let base_args = [
        "controller",
        "--lease-namespace",
        lease_namespace,
        "--lease-name",
        "sluice-controller",
    ];
    let arguments = [&base_args[..], extra_args].concat();
    let container = json!({"name": "controller", "image": "sluice", "args": arguments});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "sluice", "labels": labels},
        "spec": {"replicas": 0, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}})
}

#[tokio::test]
async fn commands_lead_with_the_missing_controller() {
    let builder = Fixture::builder("cli-alone")
        .namespaces(2)
        .leader_election();
    let fixture = builder.on_api_server().await.start().await;
    let own = fixture.namespace().to_owned();
    fixture.apply_json(deployment(&own, &[])).await;
    fixture.create_ready_limit("one", 1).await;
    fixture.create_granted_pod("a", "one").await;
    fixture.pod("b").slots("one").create().await;
    fixture.wait_for_queue_length("one", 1).await;
    assert_eq!(output_json(&fixture, "why b")["reason"], "WaitingForSlots");

    // The slot is free, but no controller is running to observe that.
    fixture.kill_controllers();
    fixture.delete_pod("a").await;
    let reason = async || output_json(&fixture, "why b")["reason"] == "NoController";
    fixture.wait_for("the Lease to expire", reason).await;
    // The server's clock has whole seconds, so for one more second a command may still consider the Lease valid.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let why = fixture.run_sluice("why b");
    assert!(
        why.lines().nth(1).unwrap().starts_with(NO_GRANTS_NOTE),
        "{why}"
    );
    let first = format!("note: {NO_GRANTS_NOTE}");
    for line in ["limits", "queue one", "holders one", "get one"] {
        fixture
            .wait_for(
                &format!("{line} to report the missing controller first"),
                async || {
                    run_to_exit(&mut fixture.sluice_command(line))
                        .stderr
                        .starts_with(&first)
                },
            )
            .await;
    }
    let notes = &output_json(&fixture, "limits")["notes"];
    assert!(
        notes[0].as_str().unwrap().starts_with(NO_GRANTS_NOTE),
        "{notes}"
    );
    let limits = fixture.run_sluice("limits");
    assert!(
        limits.contains("NoController") && !limits.contains("True"),
        "{limits}"
    );
    let Output { code, stderr, .. } = run(&fixture, "run --slots one --timeout 2s", "true");
    assert_eq!(code, Some(125), "{stderr}");
    let all_report_it = stderr
        .lines()
        .all(|it| it.contains(&format!(": {NO_GRANTS_NOTE}")));
    assert!(all_report_it && !stderr.contains("held"), "{stderr}");
    page_is_headed_by_the_outage(&fixture).await;
    unserved_namespace_is_reported(&fixture).await;
}

async fn page_is_headed_by_the_outage(fixture: &Fixture) {
    let (_page, browser) = open(fixture.sluice_command("ui"), &fixture.plane().kubeconfig());
    let limit = format!("#/limit/{}/one", fixture.namespace());
    for (hash, subject) in [("#/", "waiting for slots"), (&limit, "/one")] {
        browser.run(&format!("location.hash = {hash:?}"));
        wait_for_text(fixture, &browser, "p.lead", subject).await;
        let headlines = "return [...document.querySelectorAll('h1')].map(it => it.textContent)";
        assert_eq!(
            browser.run(headlines),
            json!(["No leader is elected, so nothing is being granted"])
        );
        wait_for_text(fixture, &browser, "#live.notable", "No leader").await;
    }
}

/// The operator removes the first namespace, in which `b` is waiting, from `controller.namespaces`.
async fn unserved_namespace_is_reported(fixture: &Fixture) {
    let (own, other) = (fixture.namespace(), fixture.nth_namespace(1).namespace());
    let served = ["--namespaces", other];
    fixture.apply_json(deployment(own, &served)).await;
    fixture.pod("after").ungated().slots("one").create().await;
    let unserved = format!("no controller serves namespace {own} ");

    let explanation = output_json(fixture, "why b");
    assert_eq!(explanation["reason"], "NamespaceNotServed", "{explanation}");
    assert!(
        explanation["message"]
            .as_str()
            .unwrap()
            .starts_with(&unserved),
        "{explanation}"
    );
    let fix = explanation["command"].as_str().unwrap().to_owned();
    let after = output_json(fixture, "why after");
    assert_eq!(after["reason"], "NotCounted", "{after}");
    assert!(
        after["message"].as_str().unwrap().contains(&unserved),
        "{after}"
    );
    let (_, results) = findings(fixture, "check");
    assert!(results.contains(&"pods failed".to_owned()), "{results:?}");

    let Output { code, stderr, .. } =
        run_to_exit(&mut fixture.bare_sluice_command(fix.strip_prefix("sluice ").unwrap()));
    assert_eq!(code, Some(0), "{fix}: {stderr}");
    assert!(!fixture.get_pod("b").await.is_gated());
    let (_, results) = findings(fixture, "check");
    assert!(results.contains(&"pods ok".to_owned()), "{results:?}");
}
