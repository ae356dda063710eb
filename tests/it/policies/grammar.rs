//! Runs the parser's test cases against the annotation grammar in the policies, on pods, on
//! whole Jobs and on every workload kind.

use serde::Deserialize;
use serde_json::{Value, json};

use super::cluster::{
    PolicyCluster, annotated, annotation, assert_denied, create_dry, denial_message, pod,
    policy_cluster, workload,
};
use crate::support::read_repository_file;

/// The kinds of workload whose pod templates the policies check.
pub(super) const WORKLOADS: [&str; 6] = [
    "Job",
    "CronJob",
    "Deployment",
    "StatefulSet",
    "DaemonSet",
    "ReplicaSet",
];

/// A case from `tests/data/cases/annotations.yaml`, which documents the fields.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Case {
    pub(super) annotation: String,
    value: String,
    #[serde(default = "one")]
    times: usize,
    #[serde(default)]
    end: String,
    pub(super) ok: Option<String>,
    error: Option<String>,
    #[serde(default)]
    advice: String,
    #[serde(default = "yes")]
    policy: bool,
}

fn one() -> usize {
    1
}

fn yes() -> bool {
    true
}

impl Case {
    /// Returns the annotation's value.
    pub(super) fn text(&self) -> String {
        format!("{}{}", self.value.repeat(self.times), self.end)
    }

    /// Returns metadata with the annotation. Adds a valid request unless the annotation is itself a request, and the timeout that
    /// an action needs.
    fn metadata(&self) -> Value {
        let mut metadata = json!({"annotations": {"sluice.dev/slots": "gpu"}});
        if self.annotation == "sluice.dev/locks" {
            metadata = json!({"annotations": {}});
        }
        if self.annotation == "sluice.dev/on-timeout" {
            metadata["annotations"]["sluice.dev/timeout"] = "1h".into();
        }
        metadata["annotations"][&self.annotation] = self.text().into();
        metadata
    }
}

/// Returns a Job or CronJob with `metadata` where it applies to a Job as a whole.
pub(super) fn whole_job(kind: &str, metadata: &Value) -> Value {
    let mut object = workload(kind, "case", &json!({}));
    let job = match kind {
        "CronJob" => &mut object["spec"]["jobTemplate"],
        _ => &mut object,
    };
    job["metadata"]["annotations"] = metadata["annotations"].clone();
    object
}

/// Returns all cases.
pub(super) fn cases() -> Vec<Case> {
    let table = read_repository_file("tests/data/cases/annotations.yaml");
    let cases: Vec<Case> = serde_yaml::from_str(&table).unwrap();
    assert!(
        cases.len() >= 80,
        "the table shrank to {} cases",
        cases.len()
    );
    cases
}

by_policy_and_webhook! {
    annotation_cases,
}

async fn annotation_cases(cluster: PolicyCluster) {
    let cases = cases();
    let mut failures = Vec::new();
    for (number, case) in cases.iter().filter(|case| case.policy).enumerate() {
        // The cases rotate through the workload kinds, because the policy uses the same grammar for all kinds.
        let kind = match WORKLOADS[number % WORKLOADS.len()] {
            // A valid `Fail` is a mistake there.
            "Deployment" if case.annotation == "sluice.dev/on-timeout" => "StatefulSet",
            kind => kind,
        };
        let on_pod = ("request", pod("case", case.metadata()));
        let mut with_template = workload(kind, "case", &case.metadata());
        // With the default strategy, a valid exclusive lock is denied too.
        if kind == "Deployment" {
            with_template["spec"]["strategy"] = json!({"type": "Recreate"});
        }
        let on_template = ("template", with_template);
        // A pod template must not have this annotation, whatever its value.
        let is_for_pods = case.annotation == "sluice.dev/only-latest";
        let on_job = whole_job(["Job", "CronJob"][number % 2], &case.metadata());
        let objects = [on_pod, ("job-request", on_job)].into_iter();
        let objects = objects.chain((!is_for_pods).then_some(on_template));
        for (policy, object) in objects {
            if let Err(reason) = check_case(&cluster, case, policy, &object).await {
                failures.push(format!("{case:?} on {}: {reason}", object["kind"]));
            }
        }
    }
    assert!(
        failures.is_empty(),
        "{} cases failed:\n{}",
        failures.len(),
        failures.join("\n")
    );
}

async fn check_case(
    cluster: &PolicyCluster,
    case: &Case,
    policy: &str,
    object: &Value,
) -> Result<(), String> {
    let result = create_dry(&cluster.dev(), &cluster.namespace, object).await;
    match (&case.ok, &case.error) {
        (Some(_), None) => result.map(|_| ()),
        (None, Some(_)) => {
            let message = denial_message(policy, result)?;
            let named = message.starts_with(&format!("annotation {}: ", case.annotation));
            if named && message.contains(&case.advice) && message.len() < 1000 {
                Ok(())
            } else {
                Err(format!("unexpected message: {message}"))
            }
        }
        _ => Err("needs either ok or error".to_owned()),
    }
}

#[tokio::test]
async fn templates_of_every_workload() {
    let cluster = policy_cluster("templates").await;
    let dev = cluster.dev();
    for kind in WORKLOADS {
        let good = json!({"annotations": {"sluice.dev/slots": "gpu", "sluice.dev/locks": "deploy:shared"}});
        create_dry(&dev, &cluster.namespace, &workload(kind, "good", &good))
            .await
            .unwrap();
        for (name, expected) in [
            (
                "sluice.dev/granted",
                "annotation sluice.dev/granted of the pod template",
            ),
            (
                "sluice.dev/slot",
                "annotation sluice.dev/slot of the pod template",
            ),
            (
                "sluice.dev/only-latest",
                "annotation sluice.dev/only-latest of the pod template: a pod that replaces a failed one",
            ),
        ] {
            let foreign = workload(kind, "foreign", &json!({"annotations": {name: "gpu"}}));
            let result = create_dry(&dev, &cluster.namespace, &foreign).await;
            assert_denied("template", result, expected);
        }
        let mut placed = workload(kind, "placed", &good);
        let template = if kind == "CronJob" {
            "/spec/jobTemplate/spec/template"
        } else {
            "/spec/template"
        };
        placed.pointer_mut(template).unwrap()["spec"]["nodeName"] = "node-1".into();
        let result = create_dry(&dev, &cluster.namespace, &placed).await;
        assert_denied("template", result, "spec.nodeName");
        // A template without Sluice annotations is not checked.
        create_dry(
            &dev,
            &cluster.namespace,
            &workload(kind, "plain", &json!({})),
        )
        .await
        .unwrap();
    }
}

#[tokio::test]
async fn waiting_pod_edits_are_validated() {
    let cluster = policy_cluster("edits").await;
    cluster.create_waiting_pod("pod").await;
    let bad = annotated("sluice.dev/slots", "gpu=0");
    let result = cluster.edit(&cluster.dev(), "pod", &bad).await;
    assert_denied("guard", result, "\"gpu=0\"");
    let good = json!({"metadata": {"annotations": {"sluice.dev/slots": "gpu=2", "sluice.dev/timeout": "5m"}}});
    let edited = cluster.edited(&cluster.dev(), "pod", &good).await;
    assert_eq!(annotation(&edited, "sluice.dev/slots"), Some("gpu=2"));
}
