//! Runs the parser's test cases against the annotation grammar in the policies, on pods and on
//! every workload kind.

use serde::Deserialize;
use serde_json::{Value, json};

use super::plane::{
    PolicyCluster, annotated, annotation, create_dry, must_say, pod, refusal, workload, world,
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

/// A row of `tests/cases/annotations.yaml`; that file says what each field means.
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
    /// The annotation's value.
    pub(super) fn text(&self) -> String {
        format!("{}{}", self.value.repeat(self.times), self.end)
    }

    /// Metadata with the annotation. A harmless request is added if the annotation makes none itself.
    fn metadata(&self) -> Value {
        let mut metadata = json!({"annotations": {"sluice.dev/slots": "gpu"}});
        if self.annotation == "sluice.dev/locks" {
            metadata = json!({"annotations": {}});
        }
        metadata["annotations"][&self.annotation] = self.text().into();
        metadata
    }
}

/// All cases of the table.
pub(super) fn cases() -> Vec<Case> {
    let table = read_repository_file("tests/cases/annotations.yaml");
    let cases: Vec<Case> = serde_yaml::from_str(&table).unwrap();
    assert!(
        cases.len() >= 80,
        "the table shrank to {} cases",
        cases.len()
    );
    cases
}

by_policy_and_webhook! {
    the_table_of_cases,
}

async fn the_table_of_cases(world: PolicyCluster) {
    let cases = cases();
    let mut wrong = Vec::new();
    for (number, case) in cases.iter().filter(|case| case.policy).enumerate() {
        // Each case is tried on one kind of workload, in turn, because the policy uses the same grammar for all kinds.
        let kind = WORKLOADS[number % WORKLOADS.len()];
        let on_pod = ("request", pod("case", case.metadata()));
        let on_template = ("template", workload(kind, "case", &case.metadata()));
        // A pod template must not have this annotation, whatever its value.
        let is_for_pods = case.annotation == "sluice.dev/only-latest";
        let objects = std::iter::once(on_pod).chain((!is_for_pods).then_some(on_template));
        for (policy, object) in objects {
            if let Err(reason) = judge(&world, case, policy, &object).await {
                wrong.push(format!("{case:?} on {}: {reason}", object["kind"]));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "{} wrong:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

async fn judge(
    world: &PolicyCluster,
    case: &Case,
    policy: &str,
    object: &Value,
) -> Result<(), String> {
    let answer = create_dry(&world.dev(), &world.namespace, object).await;
    match (&case.ok, &case.error) {
        (Some(_), None) => answer.map(|_| ()),
        (None, Some(_)) => {
            let sentence = refusal(policy, answer)?;
            let named = sentence.starts_with(&format!("annotation {}: ", case.annotation));
            if named && sentence.contains(&case.advice) && sentence.len() < 1000 {
                Ok(())
            } else {
                Err(format!("says: {sentence}"))
            }
        }
        _ => Err("needs either ok or error".to_owned()),
    }
}

#[tokio::test]
async fn the_bad_entry_is_named() {
    let world = world("named").await;
    let long = "x".repeat(300) + "_";
    let cut = format!("\"{}...\"", "x".repeat(64));
    for (name, value, entry) in [
        ("sluice.dev/slots", "db=1, gPu, licences/matlab", "\"gPu\""),
        ("sluice.dev/slots", "gpu=1,, db", "\"\""),
        ("sluice.dev/slots", "a\nb", "\"a\\nb\""),
        ("sluice.dev/slots", long.as_str(), cut.as_str()),
        (
            "sluice.dev/locks",
            "deploy, a:shared:shared",
            "\"a:shared:shared\"",
        ),
        ("sluice.dev/timeout", "10 m", "\"10 m\""),
        // The name ends with an invisible character.
        ("sluice.dev/slots", "gpu\u{200b}", "invisible"),
    ] {
        let bad = pod("bad", json!({"annotations": {name: value}}));
        let answer = world.would_create(&bad).await;
        must_say("request", answer, entry);
    }
}

#[tokio::test]
async fn templates_of_every_workload() {
    let world = world("templates").await;
    let dev = world.dev();
    for kind in WORKLOADS {
        let good = json!({"annotations": {"sluice.dev/slots": "gpu", "sluice.dev/locks": "deploy:shared"}});
        create_dry(&dev, &world.namespace, &workload(kind, "good", &good))
            .await
            .unwrap();
        for (name, says) in [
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
            let answer = create_dry(&dev, &world.namespace, &foreign).await;
            must_say("template", answer, says);
        }
        let mut placed = workload(kind, "placed", &good);
        let template = if kind == "CronJob" {
            "/spec/jobTemplate/spec/template"
        } else {
            "/spec/template"
        };
        placed.pointer_mut(template).unwrap()["spec"]["nodeName"] = "node-1".into();
        let answer = create_dry(&dev, &world.namespace, &placed).await;
        must_say("template", answer, "spec.nodeName");
        // A template without our annotations is not checked.
        create_dry(&dev, &world.namespace, &workload(kind, "plain", &json!({})))
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn edits_of_waiting_pods_are_read_as_strictly() {
    let world = world("edits").await;
    world.waiting("pod").await;
    let bad = annotated("sluice.dev/slots", "gpu=0");
    let answer = world.edit(&world.dev(), "pod", &bad).await;
    must_say("guard", answer, "\"gpu=0\"");
    let good = json!({"metadata": {"annotations": {"sluice.dev/slots": "gpu=2", "sluice.dev/timeout": "5m"}}});
    let edited = world.edited(&world.dev(), "pod", &good).await;
    assert_eq!(annotation(&edited, "sluice.dev/slots"), Some("gpu=2"));
}
