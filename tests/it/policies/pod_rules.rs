//! Tests pod rules with each gating mechanism: the cases in `tests/data/cases/pod_rules.yaml`, edits, and
//! the lifecycle of a release.
//!
//! Rules change the "gate" policy, so these tests have dedicated control planes.

mod enforcement;
mod later_webhook;
mod table;

use std::process::Command;

use serde_json::{Value, json};
use sluice_testenv::{ControlPlane, Options};

use self::enforcement::missed_rule_is_denied;
use self::table::Table;
use super::cluster::{OLDEST, annotation, create_dry, is_gated, pod, workload};
use super::replicas::Replicas;
use crate::chart::helm::{Helm, wait_for};
use crate::chart::running_release::{HIGH_UNGATE_LIMIT, RunningRelease};
use crate::support::{Fixture, Output, SLUICE, run_to_exit, words};

#[tokio::test]
async fn by_policy() {
    let table = Table::read();
    let mut release = RunningRelease::cluster_wide(1, &[&table.value()]).await;
    table.run(release.fixture.plane()).await;
    pods_wait_for_the_limit(&release.fixture).await;
    workloads_wait_like_pods(&release.fixture).await;
    missed_rule_is_denied(release.fixture.plane(), "mutatingadmissionpolicybinding").await;

    let moved = table.value().replace("shared/batch", "shared/moved");
    let without_controller = async |fixture: &Fixture| {
        expect_request(fixture.plane(), Some("shared/moved")).await;
        let slots = "get pod second -n tenant -o jsonpath={.metadata.annotations}";
        assert!(kubectl(fixture.plane(), slots).contains("shared/batch"));
    };
    release
        .upgrade(&[&moved, HIGH_UNGATE_LIMIT], without_controller)
        .await;

    // The hook's pod runs in a namespace that a rule selects.
    release.uninstall(true).await;
    expect_request(release.fixture.plane(), None).await;
}

#[tokio::test]
async fn by_webhook() {
    let table = Table::read();
    let options = Options::default().emulated_version(OLDEST);
    let plane = ControlPlane::start(options.without_scheduler())
        .await
        .unwrap();
    let helm = Helm::on(&plane).await;
    helm.install(&[&table.value()]).await.unwrap();
    let mut replicas = Replicas::start(&plane).await;
    table.run(&plane).await;

    replicas.kill().await;
    missed_rule_is_denied(&plane, "mutatingwebhookconfiguration").await;

    helm.upgrade(&[&table.value()]).await.unwrap();
    let (client, plain) = (plane.client(), pod("plain", json!({})));
    wait_for("the restored webhook to fail", async || {
        let error = create_dry(&client, "tenant", &plain).await.unwrap_err();
        let is_webhook = error.contains("tenants.rules.sluice.dev");
        is_webhook.then_some(()).ok_or(error)
    })
    .await;
    create_dry(&client, "plain", &plain).await.unwrap();

    sluice(&plane, "switch-off");
    expect_request(&plane, None).await;
}

/// Waits until a tenant's new pod gets this request, or none.
async fn expect_request(plane: &ControlPlane, slots: Option<&str>) {
    wait_for("the rules to take effect", async || {
        let created = create_dry(&plane.client(), "tenant", &pod("probe", json!({}))).await?;
        let actual = (annotation(&created, "sluice.dev/slots"), is_gated(&created));
        (actual == (slots, slots.is_some()))
            .then_some(())
            .ok_or(format!("{actual:?}"))
    })
    .await;
}

async fn pods_wait_for_the_limit(fixture: &Fixture) {
    let plane = fixture.plane();
    let missing = "pod rule tenants applies to 0 pods, and requests the missing limit shared/batch";
    expect_output(plane, "check", missing).await;
    let run = |name: &str, flags: &str| {
        kubectl(plane, &format!("run {name} -n tenant --image=none {flags}"));
    };
    run("careless", "--annotations=sluice.dev/if-missing=Ignore");
    expect_output(plane, "why careless -n tenant", "is running").await;
    kubectl(plane, "delete pod careless -n tenant");

    sluice(
        plane,
        "create shared/batch --slots 1 --allow-namespaces All",
    );
    sluice(plane, "create shared/movers --slots 1");
    run("first", "");
    expect_output(
        plane,
        "why first -n tenant",
        "it has held 1 slot of limit shared/batch",
    )
    .await;
    run("second", "--annotations=sluice.dev/if-missing=Ignore");
    let why = expect_output(plane, "why second -n tenant", "limit shared/batch is full").await;
    assert!(
        why.contains("\nrequested by pod rules: tenants=shared/batch ("),
        "{why}"
    );
    let check = expect_output(plane, "check", "pod rule tenants applies to 2 pods\n").await;
    assert!(
        check.contains("pod rule movers applies to 0 pods\n"),
        "{check}"
    );
    kubectl(
        plane,
        "run mover -n default --image=none --labels=created-by=volsync",
    );
    expect_output(plane, "check", "cannot start: default/mover (").await;
    kubectl(plane, "delete pod mover -n default");
    kubectl(plane, "run late -n default --image=none");
    kubectl(plane, "label pod late -n default created-by=volsync");
    expect_output(
        plane,
        "check",
        "running pods that it does not count: default/late",
    )
    .await;
    kubectl(plane, "delete pod late -n default");
}

async fn workloads_wait_like_pods(fixture: &Fixture) {
    let plane = fixture.plane();
    let create = async |namespace: &str, object: Value| {
        super::cluster::create(&plane.client(), namespace, &object)
            .await
            .unwrap();
    };
    create("tenant", workload("DaemonSet", "agent", &json!({}))).await;
    expect_output(
        plane,
        "why ds/agent -n tenant",
        "limit shared/batch is full",
    )
    .await;

    let mut job = workload(
        "Job",
        "whole",
        &json!({"labels": {"created-by": "volsync"}}),
    );
    job["metadata"]["annotations"] = json!({"sluice.dev/slots": "shared/movers"});
    sluice(plane, "set slots shared/batch 9");
    create("shared", job).await;
    let name = wait_for("the Job's pod", async || {
        let names = kubectl(plane, "get pods -n shared -o name");
        names.lines().next().map(str::to_owned).ok_or(names.clone())
    })
    .await;
    expect_output(
        plane,
        &format!("why {name} -n shared"),
        "the pod's own Job whole is a holder",
    )
    .await;
}

/// Waits until a `sluice` command prints `expected`, and returns its output.
async fn expect_output(plane: &ControlPlane, line: &str, expected: &str) -> String {
    wait_for(
        &format!("`sluice {line}` to print {expected:?}"),
        async || {
            let Output { stdout, stderr, .. } = run_to_exit(&mut sluice_command(plane, line));
            stdout
                .contains(expected)
                .then(|| stdout.clone())
                .ok_or(stdout + &stderr)
        },
    )
    .await
}

fn sluice_command(plane: &ControlPlane, line: &str) -> Command {
    let mut command = Command::new(&*SLUICE);
    command
        .args(words(line))
        .env("KUBECONFIG", plane.kubeconfig());
    command
}

fn sluice(plane: &ControlPlane, line: &str) -> String {
    succeed(sluice_command(plane, line))
}

fn kubectl(plane: &ControlPlane, line: &str) -> String {
    let mut kubectl = plane.kubectl(&[]).unwrap();
    kubectl.args(words(line));
    succeed(kubectl)
}

fn succeed(mut command: Command) -> String {
    let Output {
        code,
        stdout,
        stderr,
    } = run_to_exit(&mut command);
    assert_eq!(code, Some(0), "{command:?}: {stderr}");
    stdout
}

mod long {
    use super::*;

    /// The ledger sums repeated entries, so the webhook must not add those that the policy has added.
    #[tokio::test]
    async fn by_both() {
        let table = Table::read();
        let options = Options::default().without_scheduler();
        let plane = ControlPlane::start(options).await.unwrap();
        let (helm, rules) = (Helm::on(&plane).await, table.value());
        let webhook = r#"admission.policy="webhook""#;
        helm.install(&[&rules, webhook]).await.unwrap();
        helm.upgrade(&[&rules]).await.unwrap();
        let _replicas = Replicas::start(&plane).await;
        table.run(&plane).await;
    }
}
