//! Tests which mechanism the rendered chart uses to gate pods: the policies that the server
//! supports, or the webhook.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::helm::{Helm, REGISTRY, chart, documents, rendered, rendered_with_hook};
use super::render::{NEWEST, OLDEST, find};
use crate::support::{Output, SLUICE, run_to_exit, words};

/// Returns the gating mechanism in these objects: the API version of the policies, `webhook`, or `nothing`.
fn gating_mechanism(objects: &[Value]) -> &str {
    let of_kind = |kind| objects.iter().find(|object| object["kind"] == kind);
    match (
        of_kind("MutatingAdmissionPolicy"),
        of_kind("MutatingWebhookConfiguration").filter(|it| it["webhooks"].is_array()),
    ) {
        (Some(policy), None) => {
            policy["apiVersion"]
                .as_str()
                .unwrap()
                .rsplit_once('/')
                .unwrap()
                .1
        }
        (None, Some(_)) => "webhook",
        (None, None) => "nothing",
        both => panic!("{both:?}"),
    }
}

#[tokio::test]
async fn gating_mechanism_follows_cluster_and_values() {
    let helm = Helm::offline().await;
    for (version, value, expected) in [
        // Without a cluster, `auto` decides by the server version.
        (NEWEST, "auto", "v1"),
        (OLDEST, "auto", "webhook"),
        (OLDEST, "enabled", "v1"),
        (OLDEST, "v1beta1", "v1beta1"),
        (NEWEST, "webhook", "webhook"),
        (NEWEST, "disabled", "nothing"),
    ] {
        let policy = format!(r#"admission.policy="{value}""#);
        let objects = rendered_with_hook(version, &[&policy]).await;
        assert_eq!(gating_mechanism(&objects), expected, "{version} {value}");
        let hook = find(&objects, "Job", "sluice-cleanup");
        let arguments = &hook["spec"]["template"]["spec"]["containers"][0]["args"];
        let removes = match expected {
            "nothing" => "",
            // One webhook configuration gates both pods and Jobs.
            "webhook" => {
                "--remove-admission-binding sluice-gate \
                 --remove-admission-binding sluice-request --remove-admission-binding sluice-job-request"
            }
            _ => {
                "--remove-admission-binding sluice-gate --remove-admission-binding sluice-job-gate \
                 --remove-admission-binding sluice-request --remove-admission-binding sluice-job-request"
            }
        };
        let line = format!("ungate-all --at-most=0 {removes}");
        assert_eq!(*arguments, json!(words(&line)), "{value}");
    }
    let group = "admissionregistration.k8s.io";
    for (served, expected) in [
        (vec!["v1", "v1beta1"], "v1"),
        (vec!["v1beta1"], "v1beta1"),
        (vec![], "webhook"),
    ] {
        // When a cluster reports the kinds that it serves, its version is ignored.
        let served = served
            .iter()
            .map(|it| format!("{group}/{it}/MutatingAdmissionPolicy"));
        let served = served
            .chain(["v1/Pod".to_owned()])
            .collect::<Vec<_>>()
            .join(",");
        let chart = chart();
        let arguments = [
            "template",
            "sluice",
            &chart,
            "--kube-version",
            NEWEST,
            "--set-json",
            REGISTRY,
        ];
        let rendered = helm
            .run(&[&arguments[..], &["--api-versions", &served]].concat())
            .await;
        assert_eq!(
            gating_mechanism(&documents(&rendered.unwrap())),
            expected,
            "{served}"
        );
    }
}

/// Each mutating policy has a webhook, and the controller gets the flags to serve it.
#[tokio::test]
async fn webhook_matches_the_policies() {
    let values = [
        r#"admission.policy="webhook""#,
        r#"controller.namespaces=["a"]"#,
    ];
    let objects = rendered(OLDEST, &values).await;
    let configuration = find(&objects, "MutatingWebhookConfiguration", "sluice-gate");
    let webhooks = configuration["webhooks"].as_array().unwrap();
    let values = [r#"admission.policy="enabled""#, values[1]];
    let with_policies = rendered(NEWEST, &values).await;
    let mut policies = with_policies
        .iter()
        .filter(|it| it["kind"] == "MutatingAdmissionPolicy")
        // This policy must work while no controller is running, so the controller's webhook cannot replace it.
        .filter(|it| it["metadata"]["name"] != "sluice-end")
        .count();
    for webhook in webhooks {
        let name = webhook["name"].as_str().unwrap().replace(".sluice.dev", "");
        let policy = find(
            &with_policies,
            "MutatingAdmissionPolicy",
            &format!("sluice-{name}"),
        );
        let served = &webhook["namespaceSelector"]["matchExpressions"][0];
        assert_eq!(served["values"], json!(["a"]), "{name}");
        if name == "gate" {
            // A pod with only a misspelt key must not depend on a running controller.
            let matches_typos =
                |it: &Value| it["matchConditions"].to_string().contains("k.matches(");
            assert!(matches_typos(&policy["spec"]) && !matches_typos(webhook));
        }
        assert_eq!(webhook["failurePolicy"], "Fail");
        let service = &webhook["clientConfig"]["service"];
        assert_eq!(service["path"], format!("/{name}"));
        find(&objects, "Service", service["name"].as_str().unwrap());
        // Otherwise AKS changes the selector, and the next upgrade fails.
        let enforcer = &configuration["metadata"]["annotations"]["admissions.enforcer/disabled"];
        assert_eq!(enforcer, "true");
        // If the chart set this field, Helm and Argo CD would revert the controller's value.
        assert_eq!(webhook["clientConfig"]["caBundle"], Value::Null);
        policies -= 1;
    }
    assert_eq!(policies, 0);
    let container =
        &find(&objects, "Deployment", "sluice")["spec"]["template"]["spec"]["containers"][0];
    let arguments = container["args"].as_array().unwrap();
    for flag in [
        "[::]:10250",
        "--webhook-configuration=sluice-gate",
        "--webhook-host=sluice-webhook.sluice-system.svc",
    ] {
        assert!(arguments.iter().any(|it| it == flag), "{flag}");
    }
}

/// The controller reports any missing policy that denies or mutates requests. It gets the policy names of this release, and
/// defaults to those of a release named `sluice`.
#[tokio::test]
async fn controller_monitors_every_required_policy() {
    let mut command = std::process::Command::new(&*SLUICE);
    let Output { stdout: help, .. } = run_to_exit(command.args(["controller", "--help"]));
    for (policy, count) in [("enabled", 17), ("disabled", 12)] {
        let value = format!("admission.policy={policy:?}");
        let objects = rendered(NEWEST, &[&value]).await;
        let policies = objects.iter().filter(|it| {
            let kind = it["kind"].as_str().unwrap();
            // Removing these policies does not change what is denied or how holders are counted.
            let is_optional = [
                "sluice-hint",
                "sluice-edit-hint",
                "sluice-job-hint",
                "sluice-limit-hint",
                "sluice-tool-hint",
                "sluice-end",
                "sluice-job-group",
            ]
            .map(Value::from);
            kind.ends_with("AdmissionPolicy") && !is_optional.contains(&it["metadata"]["name"])
        });
        let names: BTreeSet<&str> = policies
            .map(|it| it["metadata"]["name"].as_str().unwrap())
            .collect();
        let deployment = find(&objects, "Deployment", "sluice");
        let variable = &deployment["spec"]["template"]["spec"]["containers"][0]["env"][0];
        assert_eq!(variable["name"], "SLUICE_ADMISSION_POLICIES");
        let known: BTreeSet<&str> = variable["value"].as_str().unwrap().split(',').collect();
        assert_eq!((known.len(), &known), (count, &names));
        assert!(names.iter().all(|name| help.contains(name)), "{help}");
    }
}

/// Policies use a match condition, because the API server parses a selector again for every write in the cluster. The webhook
/// uses both.
#[tokio::test]
async fn policies_skip_excluded_namespaces() {
    let by_name = |operator: &str, names: &[&str]| json!({"key": "kubernetes.io/metadata.name", "operator": operator, "values": names});
    for (values, condition, selector) in [
        (
            vec![],
            "!(request.namespace in ['kube-system'])",
            json!([by_name("NotIn", &["kube-system"])]),
        ),
        (
            vec![
                r#"controller.namespaces=["a"]"#,
                r#"admission.excludedNamespaces=["b","c"]"#,
            ],
            "request.namespace in ['a'] && !(request.namespace in ['b', 'c'])",
            json!([by_name("In", &["a"]), by_name("NotIn", &["b", "c"])]),
        ),
        (vec!["admission.excludedNamespaces=[]"], "true", Value::Null),
    ] {
        let objects = rendered(NEWEST, &values).await;
        let policies = objects.iter().filter(|it| {
            let name = it["metadata"]["name"].as_str().unwrap_or_default();
            let kind = it["kind"].as_str().unwrap_or_default();
            // The *cage* policies apply in every namespace.
            kind.ends_with("AdmissionPolicy") && !name.ends_with("cage")
        });
        let mut count = 0;
        for policy in policies {
            let constraints = &policy["spec"]["matchConstraints"];
            assert_eq!(constraints["namespaceSelector"], json!({}));
            let conditions = policy["spec"]["matchConditions"].to_string();
            assert!(conditions.contains(condition), "{values:?}: {policy}");
            count += 1;
        }
        assert!(count > 10, "{count} policies");
        let objects = rendered("1.33.0", &values).await;
        let webhook = find(&objects, "MutatingWebhookConfiguration", "sluice-gate");
        let rendered = &webhook["webhooks"][0]["namespaceSelector"]["matchExpressions"];
        assert_eq!(*rendered, selector, "{values:?}");
    }
}
