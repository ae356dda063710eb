//! Tests named slots against a version that predates them: mixed controllers, CRDs and commands,
//! a rollback while names are held, and the upgrade after that rollback.
//!
//! `tests/testenv/rollback 55de5199` builds that version and runs this test.

use std::path::Path;
use std::process::Command;

use kube::api::{DynamicObject, PostParams};
use serde_json::{Value, json};
use sluice::api::served::DOCUMENT;
use sluice::client::{Client, NameError};

use super::{Fleet, earlier_folder};
use crate::chart::claims::claim;
use crate::chart::helm::{RELEASE, chart};
use crate::support::{
    Fixture, Output, PodFacts as _, SLUICE, dry_run, name_annotations, rule_message, run_to_exit,
};

#[tokio::test]
#[ignore = "needs an earlier version; tests/testenv/rollback runs it"]
async fn named_limits_from_an_earlier_version_and_back() {
    let mut fleet = Fleet::install(&earlier_folder()).await;
    wait_for_crds_with_names(&fleet.release.fixture, false).await;
    let new = fleet.release.program().await.0;
    let old = new.clone().by(&fleet.earlier);
    fleet.start(&old).await;
    fleet.release.fixture.create_ready_limit("db", 1).await;
    new_clients_receive_no_names_from_an_old_controller(&fleet.release.fixture).await;

    fleet.replace(&new).await;
    old_crds_prune_the_names_of_a_new_limit(&fleet.release.fixture).await;

    fleet.replace(&old).await;
    upgrade(&fleet).await;
    old_controller_cannot_write_a_named_limit(&fleet).await;
    old_controller_grants_on_worker_without_names(&fleet.release.fixture).await;

    fleet.replace(&new).await;
    names_are_granted_after_the_upgrade(&fleet.release.fixture).await;
    old_cli_holds_a_name_it_cannot_read(&fleet).await;

    // The manual instructs operators to pause named families first. `tile` shows why.
    fleet.release.fixture.run_sluice("pause gpu");
    fleet.helm(&["rollback", RELEASE]).await;
    wait_for_crds_with_names(&fleet.release.fixture, false).await;
    fleet.replace(&old).await;
    rollback_quarantines_only_named_limits(&fleet.release.fixture).await;
    old_controller_recreates_workers_without_names(&fleet.release.fixture).await;

    upgrade(&fleet).await;
    fleet.replace(&new).await;
    pruned_limits_grant_nothing_until_their_names_are_restored(&fleet.release.fixture).await;
    fleet.release.fixture.finish().await;
}

/// Returns the spec of the limit `staging`, as in the user's manifest.
fn staging() -> Value {
    json!({
        "slots": 5, "slotNames": ["amber", "birch", "cedar", "dune", "elm"],
        "pausedNames": {"dune": "disk full"},
    })
}

async fn upgrade(fleet: &Fleet) {
    let reuse = "--reset-then-reuse-values";
    fleet.helm(&["upgrade", RELEASE, &chart(), reuse]).await;
    wait_for_crds_with_names(&fleet.release.fixture, true).await;
}

/// Waits until the API server has loaded the CRDs that store slot names, or those that prune them.
async fn wait_for_crds_with_names(fixture: &Fixture, expected: bool) {
    let probe = json!({
        "apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
        "metadata": {"name": "probe"}, "spec": staging(),
    });
    let probe: DynamicObject = serde_json::from_value(probe).unwrap();
    fixture
        .wait_for("the CRDs to be loaded", async || {
            let stored = fixture.limits().create(&dry_run(), &probe).await;
            let document = fixture.run_kubectl(&format!("get --raw {DOCUMENT}"));
            stored.is_ok_and(|it| it.data["spec"]["slotNames"].is_array() == expected)
                && document.contains("slotNames") == expected
        })
        .await;
}

/// Creates a pod as a user does; the release's admission policies add the gate.
async fn create_pod(fixture: &Fixture, name: &str, slots: &str) {
    let pod = fixture.pod(name).ungated().slots(slots).create().await;
    assert!(pod.is_gated(), "{name}");
}

/// Runs a command under one slot of `limit`. Returns the command's variable for the slot names,
/// followed by the `slotNames` of the claim.
fn run_under_slot(fixture: &Fixture, binary: &Path, limit: &str) -> String {
    let (namespace, variable) = (fixture.namespace(), limit.to_uppercase());
    let kubectl = fixture.plane().kubectl(&[]).unwrap();
    let leases = r#"{.status.leases[?(@.kind=="Claim")].slotNames}"#;
    let script = format!(
        r#"echo "${{SLUICE_SLOT_NAMES_{variable}-unset}}"
        "$0" --cache-dir="$1" -n {namespace} get concurrencylimits.sluice.dev {limit} -o 'jsonpath={leases}'"#
    );
    let mut command = Command::new(binary);
    command
        .args(["run", "--slots", limit, "-n", namespace, "--timeout", "60s"])
        .args(["--", "sh", "-c", &script])
        .arg(kubectl.get_program())
        .arg(fixture.plane().directory().join("kubectl"))
        .env("KUBECONFIG", fixture.plane().kubeconfig());
    let Output {
        code,
        stdout,
        stderr,
    } = run_to_exit(&mut command);
    assert_eq!(code, Some(0), "{stderr}");
    stdout
}

/// Verifies that the unnamed limit `db` still grants, and stays in format 1.
async fn unnamed_limit_grants(fixture: &Fixture, pod: &str) {
    create_pod(fixture, pod, "db").await;
    fixture.wait_for_granted(pod).await;
    assert_eq!(fixture.get_limit("db").await.number("schema"), 1);
    fixture.terminate_pod(pod).await;
    fixture.wait_for_holders("db", []).await;
}

async fn new_clients_receive_no_names_from_an_old_controller(fixture: &Fixture) {
    assert_eq!(run_under_slot(fixture, &SLUICE, "db"), "unset\n");
    let client = Client::builder().config(fixture.plane().config());
    let client = client
        .namespace(fixture.namespace())
        .connect()
        .await
        .unwrap();
    let slots = client.request().slots("db", 1).acquire().await.unwrap();
    let name = slots.name("db");
    assert!(matches!(name, Err(NameError::Unnamed { .. })), "{name:?}");
    drop(slots);
    fixture.wait_for_holders("db", []).await;
}

async fn old_crds_prune_the_names_of_a_new_limit(fixture: &Fixture) {
    let error = fixture.assert_sluice_fails("create pruned --names amber,birch");
    assert!(error.contains("do not support slot names"), "{error}");
    assert!(fixture.get_limit_opt("pruned").await.is_none());

    fixture.create_ready_limit_with("pruned", staging()).await;
    fixture
        .wait_for_limit("pruned", "reports the outdated CRDs", |it| {
            it.true_condition_reason("Unguarded") == Some("CrdsOutdated")
        })
        .await;
    create_pod(fixture, "plain", "pruned").await;
    assert_eq!(
        name_annotations(&fixture.wait_for_granted("plain").await),
        [""; 0]
    );
    let limit = fixture.get_limit("pruned").await;
    assert_eq!(limit.spec().get("slotNames"), None);
    assert_eq!(limit.number("schema"), 1);
}

async fn old_controller_cannot_write_a_named_limit(fleet: &Fleet) {
    let fixture = &fleet.release.fixture;
    fixture.create_limit("staging", staging()).await;
    create_pod(fixture, "first", "staging").await;
    let rule = rule_message("names-need-format");
    fixture
        .wait_for("the old controller to log a rejected write", async || {
            fleet.controllers[0].log().contains(rule)
        })
        .await;
    unnamed_limit_grants(fixture, "db-upgrading").await;
    assert!(!fixture.get_limit("staging").await.is_fenced());
    fixture.assert_gated("first").await;
}

/// This is why the manual instructs users to add names only after the rollout.
async fn old_controller_grants_on_worker_without_names(fixture: &Fixture) {
    fixture.create_family("tile", 2).await;
    create_pod(fixture, "before", "tile:east").await;
    fixture.wait_for_granted("before").await;
    let names = json!({"slotNames": ["0..1"]});
    fixture.edit_limit("tile", names).await;
    fixture.terminate_pod("before").await;
    create_pod(fixture, "during", "tile:east").await;
    assert_eq!(
        name_annotations(&fixture.wait_for_granted("during").await),
        [""; 0]
    );
}

async fn names_are_granted_after_the_upgrade(fixture: &Fixture) {
    assert_eq!(
        fixture.wait_for_pod_names("first", "staging").await,
        "amber"
    );
    fixture
        .wait_for_limit("tile--east", "in format 3", |it| it.number("schema") == 3)
        .await;
    create_pod(fixture, "after", "tile:east").await;
    fixture.wait_for_event("after", "UnnamedHolders").await;
    fixture.terminate_pod("during").await;
    assert_eq!(fixture.wait_for_pod_names("after", "tile").await, "0");

    let family = json!({"slots": 2, "slotNames": ["0..1"], "perWorker": {}});
    fixture.create_limit("gpu", family).await;
    create_pod(fixture, "trainer", "gpu:east").await;
    assert_eq!(fixture.wait_for_pod_names("trainer", "gpu").await, "0");
    unnamed_limit_grants(fixture, "db-upgraded").await;
}

async fn old_cli_holds_a_name_it_cannot_read(fleet: &Fleet) {
    let fixture = &fleet.release.fixture;
    let output = run_under_slot(fixture, &fleet.earlier, "staging");
    assert_eq!(output, "unset\n[\"birch\"]");
    fixture.wait_for_holders("staging", ["first"]).await;

    // This claim holds a name throughout the rollback.
    let spec = json!({"slots": [{"limit": "staging"}], "leaseDurationSeconds": 3_600});
    let (claims, import) = (fixture.claims(), claim("import", spec));
    let created = claims.create(&PostParams::default(), &import).await;
    created.unwrap();
    assert_eq!(fixture.wait_for_claim_names("import").await, "cedar");
}

async fn rollback_quarantines_only_named_limits(fixture: &Fixture) {
    for name in ["staging", "gpu--east"] {
        fixture
            .wait_for_limit(name, "quarantined", |it| {
                it.true_condition_reason("Quarantined") == Some("NotUnderstood")
            })
            .await;
        let limit = fixture.get_limit(name).await;
        assert_eq!(limit.number("schema"), 3, "{name}");
        assert_eq!(limit.spec().get("slotNames"), None, "{name}");
    }
    create_pod(fixture, "waiter", "staging").await;
    fixture.wait_for_event("waiter", "LimitQuarantined").await;
    unnamed_limit_grants(fixture, "db-rolled-back").await;
    fixture.assert_gated("waiter").await;
    fixture
        .wait_for_holders("staging", ["first", "import"])
        .await;
    fixture.wait_for_running("first").await;
    assert_eq!(
        fixture.wait_for_pod_names("first", "staging").await,
        "amber"
    );
    // The renewal stores the claim without its names. No other write may change a grant.
    assert!(fixture.renew_claim("import", 1).await);
    assert_eq!(fixture.wait_for_claim_names("import").await, "");
    let revision = fixture.get_claim("import").await.metadata.resource_version;
    fixture.assume(|it| it.written_by_hand(revision.unwrap().parse().unwrap()));
}

/// Tests the known gap of a rollback on `tile`, and that pausing closes it on `gpu`.
async fn old_controller_recreates_workers_without_names(fixture: &Fixture) {
    for (family, pod) in [("tile", "unpaused"), ("gpu", "paused")] {
        create_pod(fixture, pod, &format!("{family}:east")).await;
        fixture.wait_for_event(pod, "LimitQuarantined").await;
        fixture.delete_limit(&format!("{family}--east")).await;
    }
    assert_eq!(
        name_annotations(&fixture.wait_for_granted("unpaused").await),
        [""; 0]
    );
    fixture
        .wait_for_limit("gpu--east", "recreated and paused", |it| {
            it.number("schema") == 1 && it.is_fenced() && it.spec()["mode"] == "Paused"
        })
        .await;
    fixture.wait_for_event("paused", "LimitPaused").await;
    fixture.assert_gated("paused").await;
}

async fn pruned_limits_grant_nothing_until_their_names_are_restored(fixture: &Fixture) {
    fixture.wait_for_event("waiter", "NamesMissing").await;
    unnamed_limit_grants(fixture, "db-upgraded-again").await;
    assert_eq!(fixture.get_limit("staging").await.number("schema"), 3);
    fixture.assert_gated("waiter").await;

    fixture.edit_limit("staging", staging()).await;
    fixture
        .wait_for_lease_names("staging", "first", "amber")
        .await;
    fixture.wait_for_event("waiter", "UnnamedHolders").await;
    fixture.wait_for_lease_names("staging", "import", "").await;
    fixture.assert_gated("waiter").await;
    fixture.release_claim("import").await;
    // The rollback also pruned the cursor.
    assert_eq!(
        fixture.wait_for_pod_names("waiter", "staging").await,
        "birch"
    );
    create_pod(fixture, "rest", "staging=2").await;
    assert_eq!(
        fixture.wait_for_pod_names("rest", "staging").await,
        "cedar,elm"
    );

    // The recreated limit of the worker has lost the name of its holder, but the record has it.
    fixture.run_sluice("resume gpu");
    fixture.wait_for_event("paused", "NamesMissing").await;
    fixture.assert_gated("paused").await;
    for family in ["gpu", "tile"] {
        let names = json!({"slotNames": ["0..1"]});
        fixture.edit_limit(family, names).await;
    }
    assert_eq!(fixture.wait_for_pod_names("paused", "gpu").await, "1");
    fixture
        .wait_for_lease_names("gpu--east", "trainer", "0")
        .await;
}
