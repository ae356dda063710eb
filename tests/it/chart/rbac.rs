//! RBAC tests: the controller has exactly the permissions listed here, no role uses a wildcard, and
//! no user role can write a status.

use std::collections::BTreeSet;

use serde_json::Value;

use super::helm::{NAMESPACE, rendered};
use super::render::find;

const VERSION: &str = "1.37.1";

/// What the controller may do in the namespaces it serves: each resource with its verbs.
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
/// What of that it needs on bad days only, for an object is read again when an answer was lost, or came before the watch's; and
/// on servers that send no lists as a stream.
pub(super) const SELDOM: [&str; 5] = [
    "sluice.dev/concurrencylimits get list",
    "sluice.dev/locks get list",
    "sluice.dev/slotclaims get list",
    "batch/jobs get list",
    "/namespaces list",
];
/// What it may do besides when it serves the whole cluster.
pub(super) const EVERYWHERE: [&str; 1] = ["/namespaces list watch"];
/// What it may read that belongs to no namespace.
pub(super) const CLUSTER_SCOPED: [&str; 6] = [
    "/nodes get",
    "scheduling.k8s.io/priorityclasses list",
    "admissionregistration.k8s.io/validatingadmissionpolicies list",
    "admissionregistration.k8s.io/validatingadmissionpolicybindings list",
    "admissionregistration.k8s.io/mutatingadmissionpolicies list",
    "admissionregistration.k8s.io/mutatingadmissionpolicybindings list",
];
/// What it may do in the release's own namespace, to take turns.
pub(super) const TURNS: [&str; 3] = [
    "coordination.k8s.io/leases create",
    "coordination.k8s.io/leases[sluice] get list watch update",
    "events.k8s.io/events create",
];
/// What the uninstall hook may do in the namespaces that were served.
pub(super) const CLEANUP: [&str; 2] = ["/pods list patch", "batch/jobs list patch"];
/// What it may do besides where the cluster gates pods: it removes the bindings, or the webhook.
pub(super) const CLEANUP_CLUSTER_SCOPED: [&str; 3] = [
    "admissionregistration.k8s.io/validatingadmissionpolicybindings[sluice-gate,sluice-job-gate,sluice-request,sluice-job-request] delete",
    "admissionregistration.k8s.io/mutatingadmissionpolicybindings[sluice-gate,sluice-job-gate,sluice-request,sluice-job-request] delete",
    "admissionregistration.k8s.io/mutatingwebhookconfigurations[sluice-gate,sluice-job-gate,sluice-request,sluice-job-request] delete",
];
/// What the controller may do besides where it gates pods by its webhook.
const WEBHOOK: [&str; 1] =
    ["admissionregistration.k8s.io/mutatingwebhookconfigurations[sluice-gate] get patch"];

#[tokio::test]
async fn cluster_wide_rights_are_exactly_these() {
    let objects = rendered(VERSION, &[r#"admission.policy="enabled""#]).await;
    has_rights(&objects, "sluice", &[&SERVED, &EVERYWHERE, &CLUSTER_SCOPED]);
    has_rights(
        &objects,
        "sluice-cleanup",
        &[&CLEANUP, &CLEANUP_CLUSTER_SCOPED],
    );
    let roles = objects.iter().filter(|object| object["kind"] == "Role");
    let names: Vec<&Value> = roles.map(|role| &role["metadata"]["name"]).collect();
    assert_eq!(names, ["sluice-lease", "sluice-lease-reader"]);
    let reader = find(&objects, "Role", "sluice-lease-reader");
    let reads = ["coordination.k8s.io/leases[sluice] get"];
    assert_eq!(rights(reader), set(&[&reads]));
    let lease = find(&objects, "Role", "sluice-lease");
    assert_eq!(rights(lease), set(&[&TURNS]));
    assert_eq!(lease["metadata"]["namespace"], NAMESPACE);
    // Rights of the hook last for the uninstall only.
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
fn the_table_in_security_md_is_complete() {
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
        set(&[&SERVED, &EVERYWHERE, &CLUSTER_SCOPED, &TURNS])
    );
}

#[tokio::test]
async fn a_webhook_needs_its_own_configuration_only() {
    let objects = rendered(VERSION, &[r#"admission.policy="webhook""#]).await;
    has_rights(&objects, "sluice-webhook", &[&WEBHOOK]);
    has_rights(&objects, "sluice", &[&SERVED, &EVERYWHERE, &CLUSTER_SCOPED]);
}

#[tokio::test]
async fn rights_in_listed_namespaces_stay_in_them() {
    let listed = [
        r#"controller.namespaces=["a","b"]"#,
        r#"admission.policy="enabled""#,
    ];
    let objects = rendered(VERSION, &listed).await;
    for (name, rules) in [("sluice", &SERVED[..]), ("sluice-cleanup", &CLEANUP)] {
        let mut roles = objects.clone();
        roles.retain(|it| it["kind"] == "Role" && it["metadata"]["name"] == name);
        assert_eq!(roles.len(), 2, "{name}");
        for (role, namespace) in roles.iter().zip(["a", "b"]) {
            assert_eq!(role["metadata"]["namespace"], namespace, "{name}");
            assert_eq!(rights(role), set(&[rules]), "{name}");
        }
    }
    has_rights(&objects, "sluice", &[&CLUSTER_SCOPED]);
    has_rights(&objects, "sluice-cleanup", &[&CLEANUP_CLUSTER_SCOPED]);
    let least = [
        r#"controller.namespaces=["a"]"#,
        "rbac.clusterScopedReads=false",
        r#"admission.policy="disabled""#,
    ];
    let objects = rendered(VERSION, &least).await;
    let everywhere = |it: &Value| it["kind"] == "ClusterRoleBinding";
    assert!(!objects.iter().any(everywhere));
}

#[tokio::test]
async fn no_role_has_a_wildcard_and_people_write_no_status() {
    let objects = rendered(VERSION, &[r#"admission.policy="enabled""#]).await;
    let mut names = BTreeSet::new();
    for role in objects.iter().filter(|it| it["kind"] == "ClusterRole") {
        let name = role["metadata"]["name"].as_str().unwrap();
        let labels = role["metadata"]["labels"].to_string();
        let is_for_people = labels.contains("rbac.authorization.k8s.io/aggregate-to-");
        if is_for_people {
            names.insert(name);
        }
        for right in rights(role) {
            let is_odd = right.contains('*') || right.contains("secrets");
            let is_ours = right.contains("/status") || right.contains("bypass");
            assert!(!(is_odd || is_for_people && is_ours), "{name}: {right}");
        }
    }
    assert_eq!(names, BTreeSet::from(["sluice-admin", "sluice-viewer"]));
}

/// The role of programs that take slots: it is bound by people, and part of no other.
#[tokio::test]
async fn the_role_for_programs_has_these_rights() {
    let objects = rendered(VERSION, &[]).await;
    let role = find(&objects, "ClusterRole", "sluice-claimer");
    let expected = [
        "sluice.dev/slotclaims get list watch create patch delete",
        "sluice.dev/concurrencylimits get list",
        "sluice.dev/locks get list",
    ];
    assert_eq!(rights(role), set(&[&expected]));
    let writers = objects.iter().filter(|object| {
        object["kind"] == "ClusterRole" && rights(object).contains("sluice.dev/slotclaims create")
    });
    assert_eq!(writers.count(), 1);
}

/// Fails unless a role has exactly these rights.
#[track_caller]
fn has_rights(objects: &[Value], role: &str, expected: &[&[&str]]) {
    let role = find(objects, "ClusterRole", role);
    assert_eq!(rights(role), set(expected), "{}", role["metadata"]);
}

/// One line for each right of these lists, as `group/resource verb`.
pub(super) fn set(lists: &[&[&str]]) -> BTreeSet<String> {
    let rights = lists.concat().into_iter().flat_map(|line| {
        let (resource, verbs) = line.split_once(' ').unwrap();
        verbs
            .split(' ')
            .map(move |verb| format!("{resource} {verb}"))
    });
    rights.collect()
}

/// Spells the rules of a role out, one line for each right.
fn rights(role: &Value) -> BTreeSet<String> {
    let texts = |value: &Value| -> Vec<String> {
        let texts = value.as_array().into_iter().flatten();
        texts.map(|it| it.as_str().unwrap().to_owned()).collect()
    };
    let mut rights = BTreeSet::new();
    for rule in role["rules"].as_array().unwrap() {
        let names = texts(&rule["resourceNames"]).join(",");
        let names = match names.as_str() {
            "" => names,
            _ => format!("[{names}]"),
        };
        for group in texts(&rule["apiGroups"]) {
            for resource in texts(&rule["resources"]) {
                for verb in texts(&rule["verbs"]) {
                    let is_new = rights.insert(format!("{group}/{resource}{names} {verb}"));
                    assert!(is_new, "twice: {resource} {verb}");
                }
            }
        }
    }
    rights
}
