//! Tests upgrade from an earlier version and rollback, with every feature in use and both
//! controller versions running concurrently.
//!
//! No slot may be granted twice, every limit must keep granting, and both CLI versions must report
//! the same holders.
//!
//! `tests/testenv/rollback` builds the earlier version and runs this test. It can also record the
//! objects stored by that version in `tests/data/compatibility`, for tests that need no control plane.

mod clients;
mod earlier_client;
mod mistakes;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use kube::api::PostParams;
use serde_json::{Value, json};
use sluice::api::{ClaimPhase, names};
use sluice_testenv::wait_for_validating_policies;

use super::claims::claim;
use super::helm::{Helm, NAMESPACE, RELEASE, chart};
use super::process::{Process, Program};
use super::running_release::{RunningRelease, fixture, start_cluster};
use crate::support::{Fixture, SLUICE, run_to_exit, wait_for_crds};

/// Environment variable: the directory with the earlier version's `sluice` binary and `chart`.
const EARLIER: &str = "SLUICE_TESTENV_EARLIER";
/// Environment variable: an optional file in which to record the objects that the earlier version stored.
const STORED: &str = "SLUICE_TESTENV_STORED";
/// Sluice's CRDs. The test control plane starts with those of the current version.
const CRDS: [&str; 3] = [
    "concurrencylimits.sluice.dev",
    "locks.sluice.dev",
    "slotclaims.sluice.dev",
];
/// The expected holders of each limit and lock throughout the test.
const HOLDERS: [(&str, &[&str]); 10] = [
    ("gpu", &["render", "report"]),
    ("db", &["render", "import"]),
    ("licence", &["licensed"]),
    ("tile:east", &["tiler"]),
    ("pool", &["tasks"]),
    ("api", &["calls"]),
    ("aside", &["kept"]),
    ("shrunk", &["one", "two"]),
    ("lock/schema", &["render", "report", "reader"]),
    ("lock/deploy", &["deployer"]),
];

/// A release that runs controllers of two versions.
struct Fleet {
    release: RunningRelease,
    /// The earlier version's binary.
    earlier: PathBuf,
    controllers: Vec<Process>,
    /// Number of times that the only slot of `turns` has been handed over.
    turns: usize,
}

#[tokio::test]
#[ignore = "needs an earlier version; tests/testenv/rollback runs it"]
async fn from_an_earlier_version_and_back() {
    let mut fleet = Fleet::install(&earlier_folder()).await;
    let earlier = fleet.release.program().await.0.by(&fleet.earlier);
    fleet.start(&earlier).await;
    fleet.start(&earlier).await;
    use_every_feature(&fleet.release.fixture).await;
    fleet.check_healthy("before the upgrade").await;
    if let Some(file) = std::env::var_os(STORED) {
        std::fs::write(file, stored(&fleet.release.fixture)).unwrap();
    }

    let reuse = "--reset-then-reuse-values";
    fleet.helm(&["upgrade", RELEASE, &chart(), reuse]).await;
    let current = fleet.release.program().await.0;
    fleet.start(&current).await;
    fleet
        .check_healthy("with a new controller beside two old ones")
        .await;
    fleet.stop_oldest().await;
    fleet.stop_oldest().await;
    fleet.check_healthy("after the upgrade").await;
    create_whole_jobs(&fleet.release.fixture).await;
    fleet.replace(&earlier).await;
    fleet
        .check_healthy("with an old controller in the new release")
        .await;
    fleet.replace(&current).await;
    fleet.check_healthy("with a new controller again").await;

    fleet.helm(&["rollback", RELEASE]).await;
    fleet
        .check_healthy("with a new controller in the old release")
        .await;
    fleet.replace(&earlier).await;
    fleet.check_healthy("after the rollback").await;

    fleet.helm(&["upgrade", RELEASE, &chart(), reuse]).await;
    fleet.replace(&current).await;
    fleet.check_healthy("after the second upgrade").await;
    let fixture = fleet.release.fixture;
    fixture.wait_for_holders("whole", ["simulate"]).await;
    fixture.run_kubectl("delete job simulate");
    fixture.wait_for_holders("whole", ["next"]).await;
    let end = json!({"metadata": {"annotations": {(names::QUARANTINE): null}}});
    fixture.patch_limit("aside", end).await;
    fixture
        .wait_for_limit("aside", "recounted", |it| it.is_fenced())
        .await;
    fixture.terminate_pod("render").await;
    fixture.wait_for_granted("waiter").await;
    fixture.finish().await;
}

/// Returns the folder that contains the earlier version.
fn earlier_folder() -> PathBuf {
    PathBuf::from(std::env::var_os(EARLIER).expect("tests/testenv/rollback sets it"))
}

impl Fleet {
    /// Installs a release of the version in this folder, without starting a controller.
    async fn install(folder: &Path) -> Self {
        let (audit, plane, nodes) = start_cluster().await;
        let helm = Helm::on(&plane).await;
        let fixture = fixture(1, plane, nodes).await;
        fixture.run_kubectl(&format!("delete crd {}", CRDS.join(" ")));
        let chart = folder.join("chart").display().to_string();
        let image = "image.registry=registry.invalid";
        let install = ["install", RELEASE, &chart, "--create-namespace"];
        let flags = ["--namespace", NAMESPACE, "--set", image];
        helm.run(&[&install[..], &flags].concat()).await.unwrap();
        wait_for_crds(&fixture.client()).await;
        wait_for_validating_policies(&fixture.client())
            .await
            .unwrap();
        Self {
            release: RunningRelease::without_controller(fixture, helm, audit).await,
            earlier: folder.join("sluice"),
            controllers: Vec::new(),
            turns: 0,
        }
    }

    async fn helm(&self, arguments: &[&str]) {
        let all = [arguments, &["--namespace", NAMESPACE]].concat();
        self.release.helm.run(&all).await.unwrap();
        wait_for_validating_policies(&self.release.fixture.client())
            .await
            .unwrap();
        wait_for_crds(&self.release.fixture.client()).await;
    }

    /// Starts an additional controller.
    async fn start(&mut self, program: &Program) {
        let directory = self.release.fixture.plane().directory();
        let mut process = program.clone().start(directory);
        process.wait_for_ready().await;
        self.controllers.push(process);
    }

    /// Stops the oldest controller.
    async fn stop_oldest(&mut self) {
        let status = self.controllers.remove(0).stop().await;
        assert!(status.success(), "controller exit after SIGTERM: {status}");
    }

    /// Starts a controller, then stops the oldest one, as a rolling update does.
    async fn replace(&mut self, program: &Program) {
        self.start(program).await;
        self.stop_oldest().await;
    }

    /// Checks that all holders keep their slots, that slots are still granted, and that both CLI versions report the holders.
    async fn check_healthy(&mut self, when: &str) {
        let fixture = &self.release.fixture;
        let (last, next) = (self.turns, self.turns + 1);
        if last == 0 {
            create_turn_pod(fixture, 0).await;
            fixture.wait_for_granted("turn-0").await;
        }
        create_turn_pod(fixture, next).await;
        fixture.wait_for_queue_length("turns", 1).await;
        fixture.assert_gated(&format!("turn-{next}")).await;
        fixture.terminate_pod(&format!("turn-{last}")).await;
        fixture.wait_for_granted(&format!("turn-{next}")).await;
        self.turns = next;
        fixture.assert_gated("waiter").await;
        for (key, holders) in HOLDERS {
            let expected: BTreeSet<String> = holders.iter().map(|&it| it.to_owned()).collect();
            for binary in [&self.earlier, &*SLUICE] {
                let what = format!("{key} held by {holders:?} {when}, by {}", binary.display());
                fixture
                    .wait_for(&what, async || self.holders(binary, key) == expected)
                    .await;
            }
        }
        for limit in fixture.list_limits().await {
            let name = limit.object().metadata.name.clone().unwrap();
            let quarantine_reason = (name == "aside").then_some("SetAside");
            assert_eq!(
                limit.true_condition_reason("Quarantined"),
                quarantine_reason,
                "{name} {when}"
            );
            // Only named limits use format 3.
            let format = if name == "whole" { 2 } else { 1 };
            assert_eq!(limit.number("schema"), format, "{name} {when}");
        }
    }

    /// Returns the holder names that this binary reports.
    fn holders(&self, binary: &Path, key: &str) -> BTreeSet<String> {
        let fixture = &self.release.fixture;
        let mut command = Command::new(binary);
        command.args(["holders", key, "-o", "json", "-n", fixture.namespace()]);
        let command = command.env("KUBECONFIG", fixture.plane().kubeconfig());
        let report: Value =
            serde_json::from_str(&run_to_exit(command).expect_success(key)).unwrap();
        let names = report["items"].as_array().unwrap().iter();
        names
            .map(|it| it["name"].as_str().unwrap().to_owned())
            .collect()
    }
}

/// Creates a pod that requests the only slot of `turns`.
async fn create_turn_pod(fixture: &Fixture, number: usize) {
    let name = format!("turn-{number}");
    fixture.pod(&name).ungated().slots("turns").create().await;
}

/// Creates a whole Job that holds a limit, and another that waits for it.
async fn create_whole_jobs(fixture: &Fixture) {
    fixture.create_ready_limit("whole", 1).await;
    for name in ["simulate", "next"] {
        let template = fixture.pod(name).ungated().template();
        let job = json!({"apiVersion": "batch/v1", "kind": "Job",
            "metadata": {"name": name, "annotations": {(names::SLOTS): "whole"}}, "spec": {"template": template}});
        fixture.apply_json(job).await;
        fixture.wait_for_holders("whole", ["simulate"]).await;
    }
    fixture.wait_for_queue_length("whole", 1).await;
}

/// Creates limits, locks, pods and claims of every kind.
async fn use_every_feature(fixture: &Fixture) {
    for (name, spec) in [
        ("gpu", json!({"slots": 4, "maxSlotsPerNamespace": 3})),
        ("db", json!({"slots": 10, "order": "Strict"})),
        ("licence", json!({"slots": 1, "releasePolicy": "Confirmed"})),
        ("tile", json!({"slots": 1, "perWorker": {}})),
        ("pool", json!({"slots": 5})),
        (
            "api",
            json!({"slots": 100, "decay": {"slots": 100, "perSeconds": 3600}}),
        ),
        ("aside", json!({"slots": 2})),
        ("shrunk", json!({"slots": 2})),
        ("turns", json!({"slots": 1})),
    ] {
        fixture.create_limit(name, spec).await;
        fixture
            .wait_for_limit(name, "ready", |it| {
                it.true_condition_reason("Ready").is_some()
            })
            .await;
    }
    fixture.create_ready_lock("schema").await;
    fixture.create_ready_lock("deploy").await;
    for (name, slots, locks) in [
        ("render", "gpu=2, db=3", "schema:shared"),
        ("report", "gpu", "schema:shared"),
        ("licensed", "licence", ""),
        ("tiler", "tile", ""),
        ("kept", "aside", ""),
        ("one", "shrunk", ""),
        ("two", "shrunk", ""),
        ("deployer", "", "deploy"),
        ("caller", "", ""),
    ] {
        let mut pod = fixture.pod(name).ungated();
        pod = match (slots, locks) {
            ("", "") => pod.annotation(names::RATE_LIMITS, "api=5"),
            ("", locks) => pod.locks(locks),
            (slots, "") => pod.slots(slots),
            (slots, locks) => pod.slots(slots).locks(locks),
        };
        // Must come after `ungated`, which removes all labels.
        let pod = if name == "tiler" {
            pod.worker("east")
        } else {
            pod
        };
        pod.create().await;
        fixture.wait_for_running(name).await;
    }
    for (name, spec) in [
        ("import", json!({"slots": [{"limit": "db", "slots": 2}]})),
        (
            "reader",
            json!({"locks": [{"lock": "schema", "mode": "Shared"}]}),
        ),
        (
            "tasks",
            json!({"slots": [{"limit": "pool"}], "reusable": true, "copies": 3}),
        ),
        (
            "calls",
            json!({"slots": [{"limit": "api", "slots": 10}], "reusable": true, "kind": "RateLimit"}),
        ),
    ] {
        let mut claim = claim(name, spec);
        claim.spec.lease_duration_seconds = Some(3_600);
        let created = fixture
            .claims()
            .create(&PostParams::default(), &claim)
            .await;
        created.unwrap();
        fixture
            .wait_for_claim_phase(name, ClaimPhase::Granted)
            .await;
    }
    // This pod waits, because its namespace has reached `maxSlotsPerNamespace`.
    fixture.pod("waiter").ungated().slots("gpu").create().await;
    // Both holders keep running, although they no longer fit.
    fixture.delete_limit("shrunk").await;
    fixture.create_limit("shrunk", json!({"slots": 1})).await;
    fixture.wait_for_holders("shrunk", ["one", "two"]).await;
    let quarantine = json!({"metadata": {"annotations": {(names::QUARANTINE): "a test"}}});
    fixture.patch_limit("aside", quarantine).await;
    fixture
        .wait_for_limit("aside", "quarantined", |it| {
            it.true_condition_reason("Quarantined").is_some()
        })
        .await;
}

/// Returns the stored limits, locks, claims and pods, one per line, without `managedFields`.
fn stored(fixture: &Fixture) -> String {
    let mut text = String::new();
    for kinds in ["climit,locks.sluice.dev,sclaim", "pods"] {
        let list = fixture.run_kubectl(&format!("get {kinds} -o json"));
        let list: Value = serde_json::from_str(&list).unwrap();
        for mut object in list["items"].as_array().unwrap().clone() {
            let metadata = object["metadata"].as_object_mut().unwrap();
            metadata.remove("managedFields");
            text += &format!("{object}\n");
        }
    }
    text.replace(fixture.namespace(), "team")
}
