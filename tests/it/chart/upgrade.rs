//! Tests upgrade from an earlier version and rollback, with every feature in use and both
//! controller versions running concurrently.
//!
//! No slot may be granted twice, every limit must keep granting, and both CLI versions must report
//! the same holders.
//!
//! `tests/testenv/rollback` builds the earlier version and runs this test. It can also record the
//! objects stored by that version in `tests/earlier`, for tests that need no control plane.

mod holds;
mod named_slots;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use kube::api::PostParams;
use serde_json::{Value, json};
use sluice::api::{ClaimPhase, names};

use super::claims::claim;
use super::helm::{Helm, NAMESPACE, RELEASE, chart};
use super::process::{Process, Program};
use super::site::{Site, ground, world};
use crate::support::{SLUICE, World, ours_are_served};

/// Folder with the program `sluice` and the `chart` of the earlier version.
const EARLIER: &str = "SLUICE_TESTENV_EARLIER";
/// File that gets what the earlier version stored, if it is to be written down.
const STORED: &str = "SLUICE_TESTENV_STORED";
/// Our CRDs. The test control plane begins with those of this version.
const CRDS: [&str; 3] = [
    "concurrencylimits.sluice.dev",
    "locks.sluice.dev",
    "slotclaims.sluice.dev",
];
/// Who holds what from the beginning to the end.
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

/// A release whose controllers are of two versions.
struct Fleet {
    site: Site,
    /// The command of the earlier version.
    earlier: PathBuf,
    controllers: Vec<Process>,
    /// How many pods had the only slot of `turns`.
    turns: usize,
}

#[tokio::test]
#[ignore = "needs an earlier version: tests/testenv/rollback builds it"]
async fn from_an_earlier_version_and_back() {
    let folder = earlier_folder();
    let mut fleet = Fleet::of(&folder).await;
    let earlier = fleet.site.program().await.0.by(&fleet.earlier);
    fleet.start(&earlier).await;
    fleet.start(&earlier).await;
    everything_in_use(&fleet.site.world).await;
    fleet.goes_on("before the upgrade").await;
    if let Some(file) = std::env::var_os(STORED) {
        std::fs::write(file, stored(&fleet.site.world)).unwrap();
    }

    let reuse = "--reset-then-reuse-values";
    fleet.helm(&["upgrade", RELEASE, &chart(), reuse]).await;
    let today = fleet.site.program().await.0;
    fleet.start(&today).await;
    fleet
        .goes_on("with a new controller beside two old ones")
        .await;
    fleet.stop_first().await;
    fleet.stop_first().await;
    fleet.goes_on("after the upgrade").await;
    whole_jobs(&fleet.site.world).await;
    fleet.replace(&earlier).await;
    if !supports_whole_jobs(&folder) {
        // That version quarantines the limit that a Job holds, and no other. The event has its wording.
        let said = fleet.site.world.event("whole", "Quarantined").await;
        assert!(said.contains("its status cannot be read"), "{said}");
    }
    fleet
        .goes_on("with an old controller in the new release")
        .await;
    fleet.replace(&today).await;
    fleet.goes_on("with a new controller again").await;

    fleet.helm(&["rollback", RELEASE]).await;
    fleet
        .goes_on("with a new controller in the old release")
        .await;
    fleet.replace(&earlier).await;
    fleet.goes_on("after the rollback").await;

    fleet.helm(&["upgrade", RELEASE, &chart(), reuse]).await;
    fleet.replace(&today).await;
    fleet.goes_on("after the second upgrade").await;
    let world = fleet.site.world;
    world.holders("whole", ["simulate"]).await;
    world.kubectl("delete job simulate");
    world.holders("whole", ["next"]).await;
    let end = json!({"metadata": {"annotations": {(names::QUARANTINE): null}}});
    world.patch_limit("aside", end).await;
    world
        .limit_is("aside", "counted again", |it| it.is_fenced())
        .await;
    world.end("render").await;
    world.granted("waiter").await;
    world.finish().await;
}

/// Returns the folder that contains the earlier version.
fn earlier_folder() -> PathBuf {
    PathBuf::from(std::env::var_os(EARLIER).expect("tests/testenv/rollback sets it"))
}

/// Returns whether the CRDs of the version in this folder accept a Job as a holder (format 2).
fn supports_whole_jobs(folder: &Path) -> bool {
    let crd = folder.join("chart/files/crds/concurrencylimits.yaml");
    let crd = std::fs::read_to_string(crd).unwrap();
    crd.lines().any(|line| line.trim() == "- Job")
}

impl Fleet {
    /// A release of the version in this folder, without a controller.
    async fn of(folder: &Path) -> Self {
        let (audit, plane, nodes) = ground().await;
        let helm = Helm::on(&plane).await;
        let world = world(1, plane, nodes).await;
        world.kubectl(&format!("delete crd {}", CRDS.join(" ")));
        let chart = folder.join("chart").display().to_string();
        let values = std::fs::read_to_string(folder.join("chart/values.yaml")).unwrap();
        let image = match values.contains("\n  registry:") {
            true => "image.registry=registry.invalid",
            false => "image.repository=registry.invalid/sluice",
        };
        let install = ["install", RELEASE, &chart, "--create-namespace"];
        let flags = ["--namespace", NAMESPACE, "--set", image];
        helm.run(&[&install[..], &flags].concat()).await.unwrap();
        ours_are_served(&world.client()).await;
        Self {
            site: Site::around(world, helm, audit).await,
            earlier: folder.join("sluice"),
            controllers: Vec::new(),
            turns: 0,
        }
    }

    async fn helm(&self, arguments: &[&str]) {
        let all = [arguments, &["--namespace", NAMESPACE]].concat();
        self.site.helm.run(&all).await.unwrap();
        ours_are_served(&self.site.world.client()).await;
    }

    /// Starts a controller beside those that run.
    async fn start(&mut self, program: &Program) {
        let directory = self.site.world.plane().directory();
        let mut process = program.clone().start(directory);
        process.ready().await;
        self.controllers.push(process);
    }

    /// Stops the controller that has run for longest.
    async fn stop_first(&mut self) {
        let ended = self.controllers.remove(0).stop().await;
        assert!(ended.success(), "on SIGTERM the controller ended {ended}");
    }

    /// Starts a controller, then stops the oldest one, as a rolling update does.
    async fn replace(&mut self, program: &Program) {
        self.start(program).await;
        self.stop_first().await;
    }

    /// Everyone holds what they had, slots go round, and both commands show it.
    async fn goes_on(&mut self, when: &str) {
        let world = &self.site.world;
        let (last, next) = (self.turns, self.turns + 1);
        if last == 0 {
            turn(world, 0).await;
            world.granted("turn-0").await;
        }
        turn(world, next).await;
        world.waiting("turns", 1).await;
        world.is_gated(&format!("turn-{next}")).await;
        world.end(&format!("turn-{last}")).await;
        world.granted(&format!("turn-{next}")).await;
        self.turns = next;
        world.is_gated("waiter").await;
        for (key, holders) in HOLDERS {
            let expected: BTreeSet<String> = holders.iter().map(|&it| it.to_owned()).collect();
            for binary in [&self.earlier, &*SLUICE] {
                let what = format!("{key} held by {holders:?} {when}, by {}", binary.display());
                world
                    .eventually(&what, async || self.holders(binary, key) == expected)
                    .await;
            }
        }
        for limit in world.all_limits().await {
            let name = limit.object().metadata.name.clone().unwrap();
            let aside = (name == "aside").then_some("SetAside");
            assert_eq!(limit.holds("Quarantined"), aside, "{name} {when}");
            // Only named limits use format 3.
            let format = if name == "whole" { 2 } else { 1 };
            assert_eq!(limit.number("schema"), format, "{name} {when}");
        }
    }

    /// Names of the holders, as the command of a version shows them.
    fn holders(&self, binary: &Path, key: &str) -> BTreeSet<String> {
        let world = &self.site.world;
        let mut command = Command::new(binary);
        command.args(["holders", key, "-o", "json", "-n", world.namespace()]);
        let command = command.env("KUBECONFIG", world.plane().kubeconfig());
        let output = command.output().unwrap();
        let complaint = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{key}: {complaint}");
        let shown: Value = serde_json::from_slice(&output.stdout).unwrap();
        let names = shown["items"].as_array().unwrap().iter();
        names
            .map(|it| it["name"].as_str().unwrap().to_owned())
            .collect()
    }
}

/// A pod that wants the only slot of `turns`.
async fn turn(world: &World, number: usize) {
    let name = format!("turn-{number}");
    world.pod(&name).ungated().slots("turns").create().await;
}

/// A Job that holds a limit as a whole, and one that waits for it.
async fn whole_jobs(world: &World) {
    world.limit("whole", 1).await;
    for name in ["simulate", "next"] {
        let template = world.pod(name).ungated().template();
        let job = json!({"apiVersion": "batch/v1", "kind": "Job",
            "metadata": {"name": name, "annotations": {(names::SLOTS): "whole"}}, "spec": {"template": template}});
        world.apply_json(job).await;
        world.holders("whole", ["simulate"]).await;
    }
    world.waiting("whole", 1).await;
}

/// Limits, locks, pods and claims of every kind.
async fn everything_in_use(world: &World) {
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
        world.limit_with(name, spec).await;
        world
            .limit_is(name, "ready", |it| it.holds("Ready").is_some())
            .await;
    }
    world.lock("schema").await;
    world.lock("deploy").await;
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
        let mut pod = world.pod(name).ungated();
        pod = match (slots, locks) {
            ("", "") => pod.annotation(names::RATE_LIMITS, "api=5"),
            ("", locks) => pod.locks(locks),
            (slots, "") => pod.slots(slots),
            (slots, locks) => pod.slots(slots).locks(locks),
        };
        // After `ungated`, which takes all labels off.
        let pod = if name == "tiler" {
            pod.worker("east")
        } else {
            pod
        };
        pod.create().await;
        world.running(name).await;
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
        let created = world.claims().create(&PostParams::default(), &claim).await;
        created.unwrap();
        world.claim_is(name, ClaimPhase::Granted).await;
    }
    // Its namespace has as much as it may have.
    world.pod("waiter").ungated().slots("gpu").create().await;
    // They run, and do not fit any more.
    world.delete_limit("shrunk").await;
    world.limit_with("shrunk", json!({"slots": 1})).await;
    world.holders("shrunk", ["one", "two"]).await;
    let why = json!({"metadata": {"annotations": {(names::QUARANTINE): "a test"}}});
    world.patch_limit("aside", why).await;
    world
        .limit_is("aside", "in quarantine", |it| {
            it.holds("Quarantined").is_some()
        })
        .await;
}

/// Limits, locks, claims and pods as they are stored, one each line, without what says nothing to a reader.
fn stored(world: &World) -> String {
    let mut text = String::new();
    for kinds in ["climit,locks.sluice.dev,sclaim", "pods"] {
        let list = world.kubectl(&format!("get {kinds} -o json"));
        let list: Value = serde_json::from_str(&list).unwrap();
        for mut object in list["items"].as_array().unwrap().clone() {
            let metadata = object["metadata"].as_object_mut().unwrap();
            metadata.remove("managedFields");
            text += &format!("{object}\n");
        }
    }
    text.replace(world.namespace(), "team")
}
