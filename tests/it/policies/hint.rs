//! Tests the warnings that `kubectl apply` prints when a Sluice annotation, label or slot
//! name has no effect.
//!
//! The tests apply objects as an administrator, because the other policies restrict administrators
//! least.

use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::grammar::WORKLOADS;
use super::plane::{PolicyCluster, create, create_dry, pod, workload, world};
use crate::chart::helm::eventually;
use crate::support::SLUICE;
use crate::support::tools::run_to_exit;

impl PolicyCluster {
    /// Applies an object as an administrator; returns the warnings of kubectl.
    fn warned(&self, object: &Value) -> String {
        let arguments = [
            "apply",
            "--dry-run=server",
            "-n",
            &self.namespace,
            "-f",
            "-",
        ];
        let mut kubectl = self.plane.kubectl(&arguments).unwrap();
        kubectl
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = kubectl.spawn().unwrap();
        let text = object.to_string();
        child
            .stdin
            .take()
            .unwrap()
            .write_all(text.as_bytes())
            .unwrap();
        let output = child.wait_with_output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{object}: {said}");
        said
    }

    /// A world in which the warnings work: the server applies a policy a moment after it was written.
    async fn hints(prefix: &str) -> Self {
        let world = world(prefix).await;
        let typo = pod("typo", json!({"annotations": {"sluice.dev/slot": "gpu"}}));
        eventually("warnings", async || match world.warned(&typo) {
            said if said.contains("Warning:") => Ok(()),
            said => Err(said),
        })
        .await;
        world
    }
}

#[tokio::test]
async fn what_has_no_effect_on_a_pod_is_warned_of() {
    let world = PolicyCluster::hints("hint-pod").await;
    for (metadata, says) in [
        (
            json!({"annotations": {"sluice.dev/slot": "gpu"}}),
            "annotation sluice.dev/slot is unknown and has no effect",
        ),
        (
            json!({"annotations": {"sluice.io/slots": "gpu"}}),
            "annotation sluice.io/slots is unknown and has no effect",
        ),
        (
            json!({"labels": {"sluice.dev/slots": "gpu"}}),
            "label sluice.dev/slots has no effect: use annotations to request slots and locks",
        ),
    ] {
        let said = world.warned(&pod("pod", metadata));
        assert!(said.contains(says), "{said}");
    }
    let right =
        json!({"annotations": {"sluice.dev/slots": "gpu"}, "labels": {"sluice.dev/worker": "w1"}});
    for metadata in [right, json!({"annotations": {"example.com/slot": "gpu"}})] {
        assert_eq!(world.warned(&pod("pod", metadata)), "");
    }
}

#[tokio::test]
async fn pods_that_fail_are_left_behind_by_replica_sets() {
    let world = PolicyCluster::hints("hint-fail").await;
    let fail = json!({"annotations": {"sluice.dev/slots": "gpu", "sluice.dev/timeout": "1h",
        "sluice.dev/on-timeout": "Fail"}});
    for (kind, warns) in [("Deployment", true), ("ReplicaSet", true), ("Job", false)] {
        let said = world.warned(&workload(kind, "work", &fail));
        assert_eq!(
            said.contains("leaves a failed pod behind"),
            warns,
            "{kind}: {said}"
        );
    }
}

#[tokio::test]
async fn what_is_outside_the_pod_template_is_warned_of() {
    let world = PolicyCluster::hints("hint-template").await;
    let asks = json!({"annotations": {"sluice.dev/slots": "gpu"}});
    for kind in WORKLOADS {
        let place = match kind {
            "CronJob" => "spec.jobTemplate.spec.template.metadata.",
            _ => "spec.template.metadata.",
        };
        let mut outside = workload(kind, "outside", &json!({}));
        outside["metadata"]["annotations"] = asks["annotations"].clone();
        let said = world.warned(&outside);
        let says = format!(
            "annotation sluice.dev/slots has no effect outside the pod template: move it to {place}annotations of this {kind}"
        );
        // A request on a Job itself is valid: it asks for all pods of the Job together.
        let is_whole = kind == "Job";
        assert_eq!(said.contains(&says), !is_whole, "{kind}: {said}");
        assert_eq!(said.is_empty(), is_whole, "{kind}: {said}");

        let mut label = workload(kind, "label", &json!({}));
        label["metadata"]["labels"] = json!({"sluice.dev/slots": "gpu"});
        let said = world.warned(&label);
        assert!(
            said.contains("label sluice.dev/slots has no effect outside"),
            "{said}"
        );
        let label = workload(
            kind,
            "label",
            &json!({"labels": {"sluice.dev/slots": "gpu"}}),
        );
        let said = world.warned(&label);
        assert!(
            said.contains("label sluice.dev/slots has no effect: "),
            "{said}"
        );

        // Some tools write the same annotations on the workload and on its pod template.
        let mut both = workload(kind, "both", &asks);
        both["metadata"]["annotations"] = asks["annotations"].clone();
        assert_eq!(world.warned(&both), "", "{kind}");
        // Another controller made this object from one whose user was warned already.
        outside["metadata"]["ownerReferences"] = json!([{"apiVersion": "example.com/v1", "kind": "Owner",
            "name": "owner", "uid": "1", "controller": true}]);
        let said = world.warned(&outside);
        assert_eq!(
            said.contains("another controller starts"),
            is_whole,
            "{said}"
        );
        assert_eq!(said.is_empty(), !is_whole, "{kind}: {said}");
    }
    let mut job = workload("Job", "no-longer-asks", &json!({}));
    job["metadata"]["annotations"] = json!({"sluice.dev/attempt": "1"});
    assert_eq!(world.warned(&job), "", "the controller wrote this");
    let mut jobs = workload("CronJob", "jobs", &json!({}));
    jobs["spec"]["jobTemplate"]["metadata"] = asks;
    assert_eq!(world.warned(&jobs), "", "its Jobs ask as a whole");
    jobs["spec"]["jobTemplate"]["metadata"] = json!({"annotations": {"sluice.dev/slot": "gpu"}});
    let said = world.warned(&jobs);
    assert!(
        said.contains("annotation sluice.dev/slot has no effect outside"),
        "{said}"
    );
}

#[tokio::test]
async fn an_overridden_pod_replacement_policy_is_warned_of() {
    let world = PolicyCluster::hints("hint-replacement").await;
    let mut job = workload("Job", "train", &json!({}));
    job["metadata"]["annotations"] = json!({"sluice.dev/slots": "gpu"});
    assert_eq!(world.warned(&job), "");
    job["spec"]["podReplacementPolicy"] = "TerminatingOrFailed".into();
    let said = world.warned(&job);
    assert!(said.contains("Sluice has set that value"), "{said}");
}

/// Group and kind of objects of other tools.
const TOOLS: [(&str, &str); 3] = [
    ("jobset.x-k8s.io", "JobSet"),
    ("argoproj.io", "Workflow"),
    ("argoproj.io", "CronWorkflow"),
];

/// An object of such a kind, with the metadata of the object, of its Job if it has one, and of its pods.
fn of_tool((group, kind): (&str, &str), metadata: [&Value; 3]) -> Value {
    let [own, job, pods] = metadata;
    let workflow = json!({"templates": [{"name": "main", "metadata": pods}]});
    let spec = match kind {
        "JobSet" => json!({"replicatedJobs": [
            {"name": "leader", "template": {"metadata": job, "spec": {"template": {"metadata": pods}}}}]}),
        "CronWorkflow" => json!({"workflowSpec": workflow}),
        _ => workflow,
    };
    let mut object =
        json!({"apiVersion": format!("{group}/v1"), "kind": kind, "metadata": own, "spec": spec});
    object["metadata"]["name"] = "train".into();
    object
}

#[tokio::test]
async fn what_other_tools_do_not_pass_to_their_pods_is_warned_of() {
    let world = PolicyCluster::hints("hint-tool").await;
    let admin = world.plane.client();
    let (nothing, asks) = (
        json!({}),
        json!({"annotations": {"sluice.dev/slots": "gpu"}}),
    );
    for tool in TOOLS {
        let (group, kind) = tool;
        let plural = format!("{}s", kind.to_lowercase());
        let free = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let crd = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{group}")},
            "spec": {"group": group, "scope": "Namespaced",
                "names": {"plural": plural, "kind": kind},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": free}}]}});
        create(&admin, "", &crd).await.unwrap();
        eventually("the kind of another tool", async || {
            let object = of_tool(tool, [&nothing, &nothing, &nothing]);
            create_dry(&admin, &world.namespace, &object)
                .await
                .map(drop)
        })
        .await;

        let said = world.warned(&of_tool(tool, [&asks, &nothing, &nothing]));
        let says =
            format!("annotation sluice.dev/slots has no effect on a {kind}: move it to spec.");
        assert!(said.contains(&says), "{said}");
        for right in [[&nothing, &nothing, &asks], [&asks, &asks, &asks]] {
            assert_eq!(world.warned(&of_tool(tool, right)), "", "{kind}");
        }
    }
    let said = world.warned(&of_tool(TOOLS[0], [&nothing, &asks, &nothing]));
    let says = "the sluice.dev annotations on the Job leader have no effect";
    assert!(said.contains(says), "{said}");
}

fn limit(spec: &Value) -> Value {
    json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "metadata": {"name": "staging"}, "spec": spec})
}

#[tokio::test]
async fn slot_names_without_effect_cause_a_warning() {
    let world = world("hint-names").await;
    let list = json!(["amber", "birch", "cedar"]);
    eventually("the warning", async || {
        match world.warned(&limit(&json!({"slotNames": list}))) {
            text if text.contains("3 names but 1 slot: set spec.slots: 3") => Ok(()),
            text => Err(text),
        }
    })
    .await;
    let family = |paused: &str| json!({"slots": 4, "slotNames": ["1..8"], "perWorker": {"overrides": {"big": 8}}, "pausedNames": {paused: "x"}});
    for (spec, expected) in [
        (
            json!({"slots": 4, "slotNames": ["0..7"]}),
            "8 names but 4 slots: set spec.slots: 8",
        ),
        (
            json!({"slots": 3, "slotNames": list, "pausedNames": {"brich": "x"}}),
            "paused name brich has no effect",
        ),
        (family("w:0"), "paused name w:0 has no effect"),
        (family("9"), "paused name 9 has no effect"),
        (family("01"), "paused name 01 has no effect"),
    ] {
        let warning = world.warned(&limit(&spec));
        assert!(warning.contains(expected), "{spec}: {warning}");
    }
    let paused = json!({"slots": 3, "slotNames": list, "pausedNames": {"birch": "x"}});
    for spec in [json!({"slots": 2}), paused, family("w:8"), family("1")] {
        assert_eq!(world.warned(&limit(&spec)), "", "{spec}");
    }
}

#[tokio::test]
async fn an_update_repeats_a_warning_about_names_only_if_it_changes_the_cause() {
    let world = world("hint-names-update").await;
    let spec =
        json!({"slots": 2, "slotNames": ["amber", "birch", "cedar"], "pausedNames": {"old": "x"}});
    let mut stored = limit(&spec);
    // Without this annotation, kubectl adds its own warning.
    stored["metadata"]["annotations"] =
        json!({"kubectl.kubernetes.io/last-applied-configuration": stored.to_string()});
    world.create(&world.dev(), &stored).await.unwrap();
    let update = |field: &str, value: Value| {
        let mut spec = spec.clone();
        spec[field] = value;
        world.warned(&limit(&spec))
    };
    eventually("the warning", async || match update("slots", json!(1)) {
        text if text.contains("3 names but 1 slot") => Ok(()),
        text => Err(text),
    })
    .await;
    assert_eq!(update("pausedNames", json!({"old": "x", "birch": "y"})), "");
    let warning = update("slotNames", json!(["amber", "birch"]));
    assert!(
        warning.contains("paused name old has no effect"),
        "{warning}"
    );
}

#[tokio::test]
async fn a_priority_that_will_be_lowered_causes_a_warning() {
    let world = PolicyCluster::hints("hint-priority").await;
    // No controller runs here, so the command times out after it has created its claim.
    let stderr = |priority: &str| {
        let mut sluice = Command::new(&*SLUICE);
        sluice.env("KUBECONFIG", world.plane.kubeconfig());
        sluice.args(["run", "-n", &world.namespace, "--slots", "gpu"]);
        sluice.args(["--timeout", "2s", "--priority", priority, "--", "true"]);
        run_to_exit(&mut sluice).2
    };
    eventually("the warning", async || match stderr("10") {
        text if text.contains("warning: --priority:") && text.contains("lowered to 0") => Ok(()),
        text => Err(text),
    })
    .await;
    let text = stderr("-10");
    assert!(!text.contains("warning:"), "{text}");
}
