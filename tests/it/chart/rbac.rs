//! RBAC tests: the controller has exactly the permissions listed here, no role uses a wildcard, and
//! no user role can write a status.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::helm::{Helm, NAMESPACE, rendered, rendered_with_hook};
use super::render::{NEWEST, find};

/// The controller's permissions in the namespaces that it serves: each resource with its verbs.
pub(super) const SERVED: [&str; 10] = [
    "sluice.dev/concurrencylimits get list watch create patch delete",
    "sluice.dev/concurrencylimits/status update patch",
    "sluice.dev/locks get list watch delete",
    "sluice.dev/locks/status update patch",
    "sluice.dev/slotclaims get list watch delete",
    "sluice.dev/slotclaims/status patch",
    "/pods get list watch patch",
    "/pods/status patch",
    "batch/jobs get list watch patch",
    "events.k8s.io/events create",
];
/// Permissions that the controller rarely needs: to re-read an object when a response was lost or arrived before the watch event,
/// and on servers without streaming lists.
pub(super) const RARELY_USED: [&str; 5] = [
    "sluice.dev/concurrencylimits get list",
    "sluice.dev/locks get list",
    "sluice.dev/slotclaims get list",
    "batch/jobs get list",
    "/namespaces list",
];
/// Additional permissions when the controller serves the whole cluster.
pub(super) const CLUSTER_WIDE: [&str; 1] = ["/namespaces list watch"];
/// The controller's read permissions on cluster-scoped resources.
pub(super) const CLUSTER_SCOPED: [&str; 6] = [
    "/nodes get",
    "scheduling.k8s.io/priorityclasses list",
    "admissionregistration.k8s.io/validatingadmissionpolicies list watch",
    "admissionregistration.k8s.io/validatingadmissionpolicybindings list watch",
    "admissionregistration.k8s.io/mutatingadmissionpolicies list watch",
    "admissionregistration.k8s.io/mutatingadmissionpolicybindings list watch",
];
/// The controller's permissions to authenticate and authorise scrapers.
const REVIEWS: [&str; 2] = [
    "authentication.k8s.io/tokenreviews create",
    "authorization.k8s.io/subjectaccessreviews create",
];
/// The controller's permissions in the release namespace, for leader election.
pub(super) const LEADER_ELECTION: [&str; 3] = [
    "coordination.k8s.io/leases create",
    "coordination.k8s.io/leases[sluice] get list watch update",
    "events.k8s.io/events create",
];
/// The uninstall hook's permissions in the served namespaces.
pub(super) const CLEANUP: [&str; 2] = ["/pods list patch", "batch/jobs list patch"];
/// Additional hook permissions when admission gates pods: the hook deletes the bindings or the webhook configuration.
pub(super) const CLEANUP_CLUSTER_SCOPED: [&str; 3] = [
    "admissionregistration.k8s.io/validatingadmissionpolicybindings[sluice-gate,sluice-job-gate,sluice-request,sluice-job-request] delete",
    "admissionregistration.k8s.io/mutatingadmissionpolicybindings[sluice-gate,sluice-job-gate,sluice-request,sluice-job-request] delete",
    "admissionregistration.k8s.io/mutatingwebhookconfigurations[sluice-gate,sluice-job-gate,sluice-request,sluice-job-request] delete",
];
/// Additional controller permissions when its webhook gates pods.
const WEBHOOK: [&str; 1] =
    ["admissionregistration.k8s.io/mutatingwebhookconfigurations[sluice-gate] get patch"];

#[tokio::test]
async fn cluster_wide_permissions_are_exact() {
    let objects = rendered_with_hook(NEWEST, &[r#"admission.policy="enabled""#]).await;
    assert_permissions(
        &objects,
        "sluice",
        &[&SERVED, &CLUSTER_WIDE, &CLUSTER_SCOPED, &REVIEWS],
    );
    assert_permissions(
        &objects,
        "sluice-cleanup",
        &[&CLEANUP, &CLEANUP_CLUSTER_SCOPED],
    );
    let roles = objects.iter().filter(|object| object["kind"] == "Role");
    let names: Vec<&Value> = roles.map(|role| &role["metadata"]["name"]).collect();
    assert_eq!(names, ["sluice-lease", "sluice-lease-reader"]);
    let reader = find(&objects, "Role", "sluice-lease-reader");
    let reads = ["coordination.k8s.io/leases[sluice] get"];
    assert_eq!(permissions(reader), set(&[&reads]));
    let lease = find(&objects, "Role", "sluice-lease");
    assert_eq!(permissions(lease), set(&[&LEADER_ELECTION]));
    assert_eq!(lease["metadata"]["namespace"], NAMESPACE);
    // The hook's permissions exist only during the uninstall.
    for kind in ["ClusterRole", "ClusterRoleBinding", "ServiceAccount", "Job"] {
        let hook = &find(&objects, kind, "sluice-cleanup")["metadata"]["annotations"];
        assert_eq!(hook["helm.sh/hook"], "pre-delete", "{kind}");
        assert_eq!(
            hook["helm.sh/hook-delete-policy"], "before-hook-creation,hook-succeeded",
            "{kind}"
        );
    }
}

#[test]
fn security_md_lists_every_permission() {
    let text = include_str!("../../../SECURITY.md");
    let (_, section) = text.split_once("## Permissions of the controller").unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    let mut documented = BTreeSet::new();
    for line in section.lines() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        if let ["", group, resource, verbs, _, ""] = cells[..]
            && !["API group", "---"].contains(&group)
        {
            let group = if group == "core" { "" } else { group };
            let verbs = verbs.split(", ");
            documented.extend(verbs.map(|it| format!("{group}/{resource} {it}")));
        }
    }
    assert_eq!(
        documented,
        set(&[
            &SERVED,
            &CLUSTER_WIDE,
            &CLUSTER_SCOPED,
            &REVIEWS,
            &LEADER_ELECTION
        ])
    );
}

#[tokio::test]
async fn webhook_role_covers_only_its_configuration() {
    let objects = rendered(NEWEST, &[r#"admission.policy="webhook""#]).await;
    assert_permissions(&objects, "sluice-webhook", &[&WEBHOOK]);
    assert_permissions(
        &objects,
        "sluice",
        &[&SERVED, &CLUSTER_WIDE, &CLUSTER_SCOPED, &REVIEWS],
    );
}

#[tokio::test]
async fn permissions_are_limited_to_listed_namespaces() {
    let listed = [
        r#"controller.namespaces=["a","b"]"#,
        r#"admission.policy="enabled""#,
    ];
    let objects = rendered_with_hook(NEWEST, &listed).await;
    for (name, rules) in [("sluice", &SERVED[..]), ("sluice-uninstall", &CLEANUP)] {
        let mut roles = objects.clone();
        roles.retain(|it| it["kind"] == "Role" && it["metadata"]["name"] == name);
        assert_eq!(roles.len(), 2, "{name}");
        for (role, namespace) in roles.iter().zip(["a", "b"]) {
            assert_eq!(role["metadata"]["namespace"], namespace, "{name}");
            assert_eq!(permissions(role), set(&[rules]), "{name}");
        }
    }
    let listed = ["/namespaces[a,b] get"];
    assert_permissions(&objects, "sluice", &[&CLUSTER_SCOPED, &REVIEWS, &listed]);
    assert_permissions(
        &objects,
        "sluice-cleanup",
        &[&CLEANUP_CLUSTER_SCOPED, &listed],
    );
    let least = [
        r#"controller.namespaces=["a"]"#,
        "rbac.clusterScopedReads=false",
        "metrics.secure=false",
        r#"admission.policy="disabled""#,
    ];
    let objects = rendered_with_hook(NEWEST, &least).await;
    let everywhere = |it: &Value| it["kind"] == "ClusterRoleBinding";
    assert!(!objects.iter().any(everywhere));
}

#[tokio::test]
async fn roles_have_no_wildcards_or_user_status_writes() {
    let objects = rendered_with_hook(NEWEST, &[r#"admission.policy="enabled""#]).await;
    let mut names = BTreeSet::new();
    for role in objects.iter().filter(|it| it["kind"] == "ClusterRole") {
        let name = role["metadata"]["name"].as_str().unwrap();
        let labels = role["metadata"]["labels"].to_string();
        let is_user_role = labels.contains("rbac.authorization.k8s.io/aggregate-to-");
        if is_user_role {
            names.insert(name);
        }
        for permission in permissions(role) {
            let is_too_broad = permission.contains('*') || permission.contains("secrets");
            let is_ours = permission.contains("/status") || permission.contains("bypass");
            assert!(
                !(is_too_broad || is_user_role && is_ours),
                "{name}: {permission}"
            );
        }
    }
    assert_eq!(
        names,
        BTreeSet::from(["sluice-admin", "sluice-claimer", "sluice-viewer"])
    );
}

/// The role for clients that acquire slots.
#[tokio::test]
async fn claimer_role_permissions_are_exact() {
    let objects = rendered(NEWEST, &[]).await;
    let role = find(&objects, "ClusterRole", "sluice-claimer");
    let expected = [
        "sluice.dev/slotclaims get list watch create patch delete",
        "sluice.dev/concurrencylimits get list",
        "sluice.dev/locks get list watch",
    ];
    assert_eq!(permissions(role), set(&[&expected]));
    let writers = objects.iter().filter(|object| {
        object["kind"] == "ClusterRole"
            && permissions(object).contains("sluice.dev/slotclaims create")
    });
    assert_eq!(writers.count(), 1);
}

#[tokio::test]
async fn claimer_role_stays_with_the_crds_and_follows_rbac_aggregate() {
    for (values, is_kept, is_aggregated) in [
        (&[][..], true, true),
        (&["crds.keep=false", "rbac.aggregate=false"], false, false),
        (&["crds.keep=false", "crds.install=false"], true, true),
    ] {
        let objects = rendered(NEWEST, values).await;
        let metadata = &find(&objects, "ClusterRole", "sluice-claimer")["metadata"];
        let policy = &metadata["annotations"]["helm.sh/resource-policy"];
        assert_eq!(policy == "keep", is_kept, "{values:?}");
        let label = &metadata["labels"]["rbac.authorization.k8s.io/aggregate-to-admin"];
        assert_eq!(label == "true", is_aggregated, "{values:?}");
    }
}

#[tokio::test]
async fn metrics_need_an_explicit_value_without_cluster_scoped_reads() {
    let with = |secure| {
        [
            r#"controller.namespaces=["a"]"#,
            "rbac.clusterScopedReads=false",
            "metrics.serviceMonitor=true",
            secure,
        ]
    };
    let helm = Helm::offline().await;
    let unset = helm.template(NEWEST, &with("metrics.secure=null")).await;
    assert!(
        unset
            .unwrap_err()
            .contains("metrics.secure: a value is required")
    );

    let objects = rendered(NEWEST, &with("metrics.secure=true")).await;
    assert_permissions(&objects, "sluice", &[&REVIEWS]);
    let reader = find(&objects, "ClusterRole", "sluice-metrics-reader");
    assert_eq!(
        reader["rules"],
        json!([{"nonResourceURLs": ["/metrics"], "verbs": ["get"]}])
    );

    let objects = rendered(NEWEST, &with("metrics.secure=false")).await;
    assert!(!json!(objects).to_string().contains("metrics-reader"));
    let monitor = find(&objects, "ServiceMonitor", "sluice");
    assert_eq!(monitor["spec"]["endpoints"][0]["scheme"], Value::Null);
    let pod = &find(&objects, "Deployment", "sluice")["spec"]["template"]["spec"];
    let variables = pod["containers"][0]["env"].as_array().unwrap();
    assert!(variables.contains(&json!({"name": "SLUICE_METRICS_SECURE", "value": "false"})));
}

/// Asserts that a ClusterRole has exactly these permissions.
#[track_caller]
fn assert_permissions(objects: &[Value], role: &str, expected: &[&[&str]]) {
    let role = find(objects, "ClusterRole", role);
    assert_eq!(permissions(role), set(expected), "{}", role["metadata"]);
}

/// Expands these lists into one `group/resource verb` entry per permission.
pub(super) fn set(lists: &[&[&str]]) -> BTreeSet<String> {
    let permissions = lists.concat().into_iter().flat_map(|line| {
        let (resource, verbs) = line.split_once(' ').unwrap();
        verbs
            .split(' ')
            .map(move |verb| format!("{resource} {verb}"))
    });
    permissions.collect()
}

/// Expands a role's rules into one entry per permission.
fn permissions(role: &Value) -> BTreeSet<String> {
    let texts = |value: &Value| -> Vec<String> {
        let texts = value.as_array().into_iter().flatten();
        texts.map(|it| it.as_str().unwrap().to_owned()).collect()
    };
    let mut permissions = BTreeSet::new();
    for rule in role["rules"].as_array().unwrap() {
        let names = texts(&rule["resourceNames"]).join(",");
        let names = match names.as_str() {
            "" => names,
            _ => format!("[{names}]"),
        };
        for group in texts(&rule["apiGroups"]) {
            for resource in texts(&rule["resources"]) {
                for verb in texts(&rule["verbs"]) {
                    let is_new = permissions.insert(format!("{group}/{resource}{names} {verb}"));
                    assert!(is_new, "duplicate permission: {resource} {verb}");
                }
            }
        }
    }
    permissions
}
