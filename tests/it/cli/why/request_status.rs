//! Tests that events, statuses and the CLI agree on the state of a request, even for users with
//! limited read access and when only the controller knows the cause.

use std::time::Duration;

use serde_json::{Value, json};
use sluice::api::names;

use crate::cli::run::Running;
use crate::cli::ui::live::open;
use crate::cli::ui::wait_for_text;
use crate::cli::{column, output_json};
use crate::support::{Fixture, Output, PodFacts as _, run_to_exit};

/// Deadline for the controller to give up and report that its pod writes are denied, in seconds.
const DENIAL_TIMEOUT_SECONDS: u64 = 150;

/// Returns the reason and message from the output of `sluice why`.
fn reason_and_message(explanation: &Value) -> (String, String) {
    let text = |field: &str| explanation[field].as_str().unwrap().to_owned();
    (text("reason"), text("message"))
}

fn why(fixture: &Fixture, subject: &str) -> (String, String) {
    reason_and_message(&output_json(fixture, &format!("why {subject}")))
}

/// A policy denies every update of pods that lack a label. A pod is granted its slot, but the controller can neither
/// ungate it nor roll back the grant.
#[tokio::test]
async fn denied_controller_write_is_reported() {
    let fixture = Fixture::with_limit("told-refused", "gpu", 1).await;
    fixture.create_granted_pod("first", "gpu").await;
    fixture.pod("old").slots("gpu").create().await;
    fixture.wait_for_event("old", "WaitingForSlots").await;
    let is_labelled = "'cost-center' in object.metadata.?labels.orValue({})";
    let message = "no cost-center";
    fixture
        .create_edit_policy("old", is_labelled, message)
        .await;
    fixture.delete_pod("first").await;
    fixture
        .wait_at_most(
            Duration::from_secs(DENIAL_TIMEOUT_SECONDS),
            "an event about the denial",
            async || {
                let open_gate = fixture.get_events("old", "RevealRefused").await;
                let abort = fixture.get_events("old", "AbortRefused").await;
                !open_gate.is_empty() || !abort.is_empty()
            },
        )
        .await;
    fixture
        .wait_for("`sluice why` to report the denial", async || {
            let (reason, message) = why(&fixture, "old");
            reason.ends_with("Refused") && message.contains("cost-center")
        })
        .await;
    let (reason, _) = why(&fixture, "old");
    let rows = output_json(&fixture, "queue gpu");
    assert_eq!(column(&rows, "reason"), [reason], "{rows}");
    // This user can read limits in all namespaces, but pods and events in only one.
    let kubeconfig = fixture
        .create_user_with_rules(json!([
            {"apiGroups": [""], "resources": ["pods", "events"], "verbs": ["get", "list", "watch"]},
        ]))
        .await;
    let (namespace, verbs) = (fixture.namespace(), "--verb=get,list,watch");
    let ours = "concurrencylimits.sluice.dev,locks.sluice.dev,slotclaims.sluice.dev";
    fixture.run_kubectl(&format!(
        "create clusterrole {namespace} {verbs} --resource={ours}"
    ));
    fixture.run_kubectl(&format!(
        "create clusterrolebinding {namespace} --clusterrole={namespace} --user={namespace}-user"
    ));
    let (page, browser) = open(fixture.sluice_command("ui"), &kubeconfig);
    wait_for_text(&fixture, &browser, ".trouble", "/old").await;
    browser.run("document.querySelector('.trouble a').click()");
    wait_for_text(&fixture, &browser, ".answer", "no cost-center").await;
    drop(page);
    fixture.delete_edit_policy("old").await;
    // After a denial, the controller retries in two minutes. A new controller retries immediately.
    fixture.restart_controller().await;
    fixture.wait_for_granted("old").await;
    fixture.finish().await;
}

/// A process in one namespace waits for a limit in another, which its user does not have permission to read.
#[tokio::test]
async fn tenant_gets_the_controllers_wait_reason() {
    let fixture = Fixture::builder("told-tenant").namespaces(2).start().await;
    let (own, other) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
    let open = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    other.create_limit("shared", open).await;
    other.create_granted_pod("holder", "shared").await;
    let rules = json!([
        {"apiGroups": ["sluice.dev"], "resources": ["slotclaims"], "verbs": ["*"]},
        {"apiGroups": [""], "resources": ["pods", "events"], "verbs": ["get", "list"]},
    ]);
    let kubeconfig = own.create_user_with_rules(rules).await;
    let kubeconfig = kubeconfig.to_str().unwrap();
    let shared = format!("{}/shared", other.namespace());
    let as_user = [("KUBECONFIG", kubeconfig)];
    let line = format!("run --slots {shared} --timeout 60s");
    let running = Running::start_with(&fixture, &as_user, &line, "true");
    own.wait_for("the claim's wait reason", async || {
        let claims = own.list_claims().await;
        let status = claims.first().and_then(|it| it.status.clone());
        status.is_some_and(|it| it.reason == "WaitingForSlots")
    })
    .await;
    let claim = own.list_claims().await.remove(0);
    let status = claim.status.unwrap();
    let name = format!("claim/{}", claim.metadata.name.unwrap());
    let why_as_user = |subject: &str| -> Value {
        let mut command = own.sluice_command(&format!("why {subject} -o json"));
        let Output {
            stdout: printed,
            stderr,
            ..
        } = run_to_exit(command.env("KUBECONFIG", kubeconfig));
        serde_json::from_str(&printed).expect(&stderr)
    };
    let explanation = why_as_user(&name);
    let message = format!(
        "{} (from the claim's status, whose figures may be outdated)",
        status.message
    );
    assert_eq!(reason_and_message(&explanation), (status.reason, message));
    // The output has no counts for a limit that the user does not have permission to read.
    assert_eq!(
        explanation["limits"][0]["inUse"],
        Value::Null,
        "{explanation}"
    );
    assert_eq!(
        explanation["limits"][0]["position"],
        Value::Null,
        "{explanation}"
    );
    running.wait_for_stderr(&fixture, &status.message).await;
    let text = std::fs::read_to_string(running.file("stderr")).unwrap();
    assert!(!text.contains("failed to read"), "{text}");

    own.pod("waits").slots(&shared).create().await;
    own.wait_for_event("waits", "WaitingForSlots").await;
    assert_eq!(
        reason_and_message(&why_as_user("waits")).0,
        "WaitingForSlots"
    );
    own.delete_pod("waits").await;
    other.terminate_pod("holder").await;
    assert!(running.wait().0.success());
    fixture.finish().await;
}

/// The test follows the manual's formula, and the rolling update proceeds.
#[tokio::test]
async fn advice_unblocks_a_rolling_update() {
    let fixture = Fixture::with_limit("told-rollout", "web", 2).await;
    let pod = fixture.pod("").slots("web");
    fixture.create_deployment("web", 3, pod).await;
    let no_surge = r#"{"spec":{"strategy":{"rollingUpdate":{"maxSurge":0,"maxUnavailable":1}}}}"#;
    fixture.run_kubectl(&format!("patch deployment/web -p '{no_surge}'"));
    fixture.wait_for_held_and_waiting("web", 2, 1).await;
    // No update is in progress: there are just more replicas than slots.
    let (_, message) = why(&fixture, "deployment.apps/web");
    assert!(
        message.contains("capacity for only 2 of its replicas"),
        "{message}"
    );

    fixture.run_kubectl("set env deployment/web VERSION=2");
    let new = async || {
        let mut pods = fixture.list_pods().await;
        pods.retain(|it| it.spec.as_ref().unwrap().containers[0].env.is_some());
        pods
    };
    fixture
        .wait_for("a pod of the new template", async || {
            !new().await.is_empty()
        })
        .await;
    let patch = r#"{"spec":{"strategy":{"rollingUpdate":{"maxUnavailable":2}}}}"#;
    fixture
        .wait_for("advice", async || {
            let (_, message) = why(&fixture, "deploy/web");
            message.contains("because maxUnavailable lets no further pod stop")
        })
        .await;
    fixture.run_kubectl(&format!("patch deployment/web -p '{patch}'"));
    fixture
        .wait_for("a new pod to be running", async || {
            new().await.iter().any(|it| it.phase() == "Running")
        })
        .await;
    fixture.run_kubectl("delete deployment web");
    fixture.wait_for_holders("web", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn stateful_set_with_more_replicas_than_slots_is_recognised() {
    let fixture = Fixture::with_limit("told-set", "db", 1).await;
    let mut template = fixture.pod("").slots("db").label("app", "db").template();
    template["spec"]["restartPolicy"] = "Always".into();
    let spec = json!({
        "replicas": 2, "serviceName": "db", "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": {"app": "db"}}, "template": template,
    });
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec});
    fixture.apply_json(set).await;
    fixture.wait_for_held_and_waiting("db", 1, 1).await;
    let (_, message) = why(&fixture, "sts/db");
    assert!(
        message.contains("capacity for only 1 of its replicas"),
        "{message}"
    );
    fixture.run_kubectl("delete statefulset db");
    fixture.wait_for_holders("db", []).await;
    fixture.finish().await;
}

/// The longest-waiting pod has the old template, but the update is stalled nevertheless.
#[tokio::test]
async fn stalled_update_is_detected_from_its_oldest_pod() {
    let fixture = Fixture::with_limit("told-stuck", "db", 3).await;
    let pod = fixture.pod("").slots("db");
    fixture.create_deployment("web", 5, pod).await;
    fixture.wait_for_held_and_waiting("db", 3, 2).await;
    fixture.run_kubectl("set env deployment/web VERSION=2");
    fixture
        .wait_for("advice", async || {
            let (_, message) = why(&fixture, "deploy/web");
            message.contains("only 3 of its replicas; the rollout of")
        })
        .await;
    fixture.run_kubectl("delete deployment web");
    fixture.wait_for_holders("db", []).await;
    fixture.finish().await;
}

/// Covers pods that started without their gate, are unschedulable, or timed out.
#[tokio::test]
async fn why_explains_pods_that_are_not_waiting() {
    let fixture = Fixture::builder("told-past").namespaces(2).start().await;
    let (own, other) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
    other.create_ready_limit("lic", 1).await;
    let lic = format!("{}/lic", other.namespace());
    own.pod("past").ungated().slots(&lic).create().await;
    let explain = |pod: &str| reason_and_message(&output_json(&fixture, &format!("why {pod}")));
    let (reason, message) = explain("past");
    assert_eq!(reason, "NotCounted", "{message}");
    assert!(
        message.contains("does not serve this namespace"),
        "{message}"
    );
    assert!(!message.contains("ten minutes"), "{message}");

    own.create_ready_limit("gpu", 1).await;
    own.pod("nowhere")
        .slots("gpu")
        .fits_no_node()
        .create()
        .await;
    own.wait_for_granted("nowhere").await;
    own.wait_for("the scheduler's condition to be reported", async || {
        explain("nowhere").1.contains("the pod is unschedulable")
    })
    .await;
    let text = own.run_sluice("why pods/nowhere");
    assert!(text.contains("holds its slots (Pending)"), "{text}");

    // This pod ignores missing limits, so it was started although its limit does not exist.
    let ignores = own.pod("ignores").slots("missing");
    ignores
        .annotation(names::IF_MISSING, "Ignore")
        .create()
        .await;
    own.wait_for_running("ignores").await;
    let (reason, message) = explain("ignores");
    assert_eq!(reason, "LimitIgnored", "{message}");

    let late = own.pod("late").slots("gpu").waits_at_most("1s");
    late.create().await;
    own.wait_for_failed("late").await;
    let (reason, message) = explain("late");
    assert_eq!(reason, "SlotTimeout", "{message}");
    assert!(message.contains("sluice.dev/timeout"), "{message}");
    fixture.finish().await;
}

/// Checks the table in docs/cli.md: 0 for success, 1 for failure, and dedicated codes for commands that acquire slots.
/// `usage.rs` has the invalid arguments that need no cluster.
#[tokio::test]
async fn exit_codes_match_the_documentation() {
    let fixture = Fixture::with_limit("told-codes", "gpu", 1).await;
    fixture.create_ready_lock("deploy").await;
    let code = |line: &str| run_to_exit(&mut fixture.bare_sluice_command(line)).code;
    let here = format!("-n {}", fixture.namespace());
    for (expected, lines) in [
        (
            0,
            &[
                "--version",
                "limits --help",
                "limits HERE",
                "get gpu HERE",
                "holders gpu HERE",
                "queue gpu HERE",
                "create api --slots 10 --decay 2/1s --dry-run HERE",
                "completion bash",
                "run --slots gpu HERE -- true",
            ][..],
        ),
        (
            1,
            &[
                "get nothing HERE",
                "holders nothing HERE",
                "queue nothing HERE",
                "why nothing HERE",
                "pause nothing HERE",
                "set slots nothing 3 HERE",
                "create gpu --slots 3 HERE",
                "quarantine nothing HERE",
                "release gpu --holder nobody --reason gone --force HERE",
            ],
        ),
        (
            2,
            &[
                "get lock/a:shared HERE",
                "why node/a HERE",
                "create a --slots 1 --lease 1 HERE",
                "acquire --parent 1 --slots gpu HERE",
            ],
        ),
        (
            123,
            &[
                "run --slots nothing HERE -- true",
                "lock nothing HERE -- true",
            ],
        ),
        (3, &["run --slots gpu HERE -- sh -c 'exit 3'"]),
        (127, &["run --slots gpu HERE -- /no/such/command"]),
    ] {
        for line in lines {
            let line = line.replace("HERE", &here);
            assert_eq!(code(&line), Some(expected), "sluice {line}");
        }
    }
    fixture.finish().await;
}
