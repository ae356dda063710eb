//! Runs `tests/data/cases/pod_rules.yaml`, and the edits that pod rules allow and deny.

use kube::ResourceExt as _;
use serde_json::{Map, Value, json};
use sluice_testenv::ControlPlane;

use super::later_webhook::{self, LaterWebhook};
use super::{expect_request, kubectl};
use crate::chart::helm::wait_for;
use crate::policies::cluster::{
    annotated, annotation, assert_denied, create, create_dry, create_users, expect_denial,
    is_gated, labelled, patch, pod, workload,
};
use crate::support::{Output, read_repository_file, run_to_exit};

/// The rules and the cases.
pub(super) struct Table(Value);

impl Table {
    pub(super) fn read() -> Self {
        Self(
            serde_yaml::from_str(&read_repository_file("tests/data/cases/pod_rules.yaml")).unwrap(),
        )
    }

    /// Returns the chart value with the rules.
    pub(super) fn value(&self) -> String {
        format!("admission.podRules={}", self.0["rules"])
    }

    /// Runs all cases on a control plane whose release has the rules. Leaves no pods behind.
    pub(super) async fn run(&self, plane: &ControlPlane) {
        prepare(plane).await;
        let _webhook = LaterWebhook::start(plane).await;
        let mut failures = Vec::new();
        for case in self.0["cases"].as_array().unwrap() {
            let failure = run_case(plane, case).await.err();
            failures.extend(failure.map(|it| format!("{}: {it}", case["case"])));
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
        request_is_immutable(plane).await;
        manifest_can_be_applied_again(plane);
        kubectl(plane, "delete pods --all -n tenant");
    }
}

/// Creates the users and namespaces, and waits until the rules and guards are active.
async fn prepare(plane: &ControlPlane) {
    create_users(&plane.client()).await;
    for namespace in ["tenant", "shared", "plain"] {
        kubectl(plane, &format!("create namespace {namespace}"));
    }
    kubectl(plane, "create serviceaccount sluice -n tenant");
    let label = "label namespace tenant shared kube-system sluice-system example.com/tenant=true";
    kubectl(plane, label);
    expect_request(plane, Some("shared/batch")).await;
    let dev = plane.client_as("dev", &[]).unwrap();
    let invalid = annotated("sluice.dev/slots", "NONSENSE")["metadata"].clone();
    let mut job = workload("Job", "probe", &json!({}));
    job["metadata"]["annotations"] = invalid["annotations"].clone();
    for namespace in ["shared", "plain", "default", "sluice-system"] {
        wait_for("the guards to be active", async || {
            expect_denial("job-request", create_dry(&dev, namespace, &job).await)?;
            expect_denial(
                "request",
                create_dry(&dev, namespace, &pod("probe", invalid.clone())).await,
            )
        })
        .await;
    }
}

/// Builds the object of a case.
fn object(case: &Value) -> Value {
    let mut object = match case["kind"].as_str() {
        Some(kind) => workload(kind, "case", &json!({})),
        None => pod("case", json!({"labels": case["labels"]})),
    };
    let metadata = &mut object["metadata"];
    for (key, value) in case["annotations"].as_object().into_iter().flatten() {
        let prefix = if key.contains('/') { "" } else { "sluice.dev/" };
        metadata["annotations"][format!("{prefix}{key}")] = value.clone();
    }
    if !case["owner"].is_null() {
        metadata["ownerReferences"] = json!([case["owner"]]);
    }
    if !case["later"].is_null() {
        later_webhook::request_patch(metadata, &case["later"]);
    }
    for (field, value) in case["spec"].as_object().into_iter().flatten() {
        object["spec"][field] = value.clone();
    }
    object
}

async fn run_case(plane: &ControlPlane, case: &Value) -> Result<(), String> {
    let client = if case["node"] == true {
        plane.client_as("system:node:node-1", &["system:nodes"])
    } else {
        plane.client_as("dev", &[])
    };
    let namespace = case["namespace"].as_str().unwrap_or("tenant");
    let result = create_dry(&client.unwrap(), namespace, &object(case)).await;
    let created = match (result, case["denied"].as_str()) {
        (Err(error), Some(expected)) if error.contains(expected) => return Ok(()),
        (Ok(created), None) => created,
        (result, _) => return Err(format!("{:?}", result.map(|it| it.metadata))),
    };
    let annotations = created.annotations().iter();
    let ours = annotations.filter_map(|(key, value)| {
        Some((key.strip_prefix("sluice.dev/")?.to_owned(), json!(value)))
    });
    let stored: Map<String, Value> = ours.collect();
    let spec = &created.data["spec"];
    let is_scheduled_as_expected = if stored.is_empty() {
        !created.labels().contains_key("sluice.dev/managed")
            && spec["schedulingGates"].is_null()
            && spec["nodeName"] == case["spec"]["nodeName"]
    } else {
        is_gated(&created) && spec["nodeName"].is_null()
    };
    let is_expected = is_scheduled_as_expected && case["stored"].as_object() == Some(&stored);
    is_expected
        .then_some(())
        .ok_or(format!("{stored:?} {spec}"))
}

async fn request_is_immutable(plane: &ControlPlane) {
    let dev = plane.client_as("dev", &[]).unwrap();
    let labels = json!({"labels": {"created-by": "volsync"}});
    create(&dev, "tenant", &pod("edited", labels))
        .await
        .unwrap();
    let edit = async |user: &str, edit: &Value| {
        let client = plane.client_as(user, &[]).unwrap();
        patch(&client, "tenant", "edited", "", edit, true).await
    };
    let removal = annotated("sluice.dev/slots", Value::Null);
    wait_for("the guard to be active", async || {
        expect_denial("guard", edit("dev", &removal).await)
    })
    .await;
    for denied in [
        removal,
        annotated("sluice.dev/slots", "db"),
        annotated("sluice.dev/locks", "deploy"),
        annotated("sluice.dev/rules", Value::Null),
        annotated("sluice.dev/rules", "x=y"),
    ] {
        assert_denied(
            "guard",
            edit("dev", &denied).await,
            "because pod rules apply",
        );
        // An operator can only remove the record, which is a deliberate step.
        let annotations = denied["metadata"]["annotations"].as_object().unwrap();
        if annotations.keys().eq(["sluice.dev/rules"]) {
            drop(edit("operator", &denied).await.unwrap())
        } else {
            assert_denied(
                "guard",
                edit("operator", &denied).await,
                "because pod rules apply",
            )
        }
    }
    for allowed in [
        annotated("sluice.dev/timeout", "1h"),
        labelled("created-by", Value::Null),
    ] {
        let edited = edit("dev", &allowed).await.unwrap();
        assert_eq!(
            annotation(&edited, "sluice.dev/slots"),
            Some("shared/movers, shared/batch")
        );
    }
}

fn manifest_can_be_applied_again(plane: &ControlPlane) {
    for (name, slots, is_accepted) in [
        ("bare", None, true),
        ("extended", Some("db"), false),
        ("listed", Some("db, shared/batch"), true),
    ] {
        let metadata = slots.map_or(
            json!({}),
            |it| json!({"annotations": {"sluice.dev/slots": it}}),
        );
        let file = tempfile::NamedTempFile::new().unwrap();
        serde_json::to_writer(&file, &pod(name, metadata)).unwrap();
        let arguments = [
            "apply",
            "--as=dev",
            "-n",
            "tenant",
            "-f",
            file.path().to_str().unwrap(),
        ];
        let apply = || run_to_exit(&mut plane.kubectl(&arguments).unwrap());
        assert_eq!(apply().code, Some(0), "{name}");
        let Output { code, stderr, .. } = apply();
        assert_eq!(code == Some(0), is_accepted, "{name}: {stderr}");
        assert_eq!(
            stderr.contains("list the entries of the rules"),
            !is_accepted,
            "{stderr}"
        );
    }
}
