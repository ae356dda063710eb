//! Tests `sluice hold` with lost responses, a local clock that differs from the server's, and CRDs
//! that predate holds.

use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;

use jiff::SignedDuration;
use serde_json::json;

use crate::cli::hold::{assert_ends_in_hours, expect};
use crate::cli::http_proxy::HttpProxy;
use crate::cli::run::send_signal;
use crate::support::tools::Process;
use crate::support::{Fixture, Output, dry_run, run_async};

#[tokio::test]
async fn lost_responses_neither_fail_nor_duplicate_a_hold() {
    let fixture = Fixture::with_limit("cli-hold-lost", "staging", 2).await;
    let proxy = HttpProxy::start(&fixture);
    let hold = async |line: &str, lose: &[&'static str]| {
        proxy.faults().lose = lose.to_vec();
        let Output {
            code: found,
            stderr,
            ..
        } = run_async(proxy.sluice(&fixture, &format!("hold {line}"))).await;
        assert_eq!(found, Some(0), "{line}: {stderr}");
        assert_eq!(proxy.faults().lose, [""; 0], "{line}");
    };
    hold("staging --for 1h", &["POST", "PATCH"]).await;
    let [claim] = fixture.list_claims().await.try_into().unwrap();
    let name = claim.metadata.name.unwrap();
    assert_ends_in_hours(&fixture, &name, 1).await;
    hold(&format!("claim/{name} --for 2h"), &["GET", "PATCH"]).await;
    assert_ends_in_hours(&fixture, &name, 2).await;

    // The release after a timeout loses its response too. If the timeout elapses before the claim
    // exists, there is nothing to release, so the command is repeated with a longer one.
    proxy.faults().lose = vec!["POST", "PATCH"];
    for seconds in [3, 10, 30] {
        let line = format!("hold staging=2 --for 1h --timeout {seconds}s --id timed-out");
        let Output {
            code: found,
            stderr,
            ..
        } = run_async(proxy.sluice(&fixture, &line)).await;
        assert_eq!(found, Some(124), "{line}: {stderr}");
        if proxy.faults().lose.is_empty() {
            break;
        }
    }
    assert_eq!(proxy.faults().lose, [""; 0]);
    fixture.wait_for_claim_deleted("timed-out").await;
    fixture.wait_for_queue_length("staging", 0).await;

    // So does the release after a signal.
    proxy.faults().lose = vec!["POST", "PATCH"];
    let mut command = proxy.sluice(&fixture, "hold staging=2 --for 1h --id late");
    let mut process = Process::start(command.stdout(Stdio::null()).stderr(Stdio::null()));
    fixture.wait_for_queue_length("staging", 1).await;
    send_signal("-TERM", process.child().id());
    assert_eq!(process.child().wait().unwrap().signal(), Some(15));
    assert_eq!(proxy.faults().lose, [""; 0]);
    fixture.wait_for_claim_deleted("late").await;

    // To the command, the server's clock is three hours ahead of its own.
    proxy.faults().clock_offset = SignedDuration::from_hours(3);
    hold("staging --for 1h --id ahead", &[]).await;
    assert_ends_in_hours(&fixture, "ahead", 4).await;
    fixture.finish().await;
}

#[tokio::test]
async fn outdated_crds_fail_hold_without_leaking_slots() {
    let fixture = Fixture::builder("cli-hold-crd").on_api_server().await;
    let fixture = fixture.start().await;
    let schema = "/spec/versions/0/schema/openAPIV3Schema";
    let field = format!("{schema}/properties/spec/properties/renew/properties/until");
    // The rule for back-offs is newer than the field, and does not compile without it.
    let path = format!("{schema}/x-kubernetes-validations");
    let crd = json!(sluice::api::claim::crd());
    let rules = crd.pointer(&path).unwrap().as_array().unwrap();
    let is_newer = |it: &serde_json::Value| it["rule"].to_string().contains("renew.until");
    let rule = format!("{path}/{}", rules.iter().position(is_newer).unwrap());
    let older = json!([{"op": "remove", "path": rule}, {"op": "remove", "path": field}]);
    fixture.run_kubectl(&format!(
        "patch crd slotclaims.sluice.dev --type=json -p '{older}'"
    ));
    let probe = json!({
        "metadata": {"name": "probe"},
        "spec": {"slots": [{"limit": "staging"}], "renew": {"until": "2030-01-01T00:00:00Z"}},
    });
    let probe = serde_json::from_value(probe).unwrap();
    fixture
        .wait_for("the older CRD to be loaded", async || {
            let stored = fixture.claims().create(&dry_run(), &probe).await;
            stored.is_ok_and(|it| !it.spec.is_hold())
        })
        .await;
    fixture.create_ready_limit("staging", 1).await;
    for line in ["staging --for 4h", "staging --for 5m --id ci-7"] {
        expect(&fixture, line, 2, r#"unknown field "spec.renew.until""#).await;
        assert!(fixture.list_claims().await.is_empty());
        fixture.wait_for_holders("staging", []).await;
    }
    fixture.finish().await;
}
