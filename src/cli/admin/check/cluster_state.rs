//! Checks cluster state: the CRDs, quarantined limits, and running pods that no limit counts.

use std::collections::BTreeSet;
use std::sync::Arc;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};

use super::finding::{join_truncated, read_failure};
use super::{CheckContext, Finding, ignored_limits};
use crate::api::{self, names, served};
use crate::apiserver;
use crate::cli::args::Server;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::objects::list_as;
use crate::cli::output::format;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::model::visibility::{Listing, Visibility};
use crate::cli::query::read::controller_health::{ControllerHealth, unserved_message};
use crate::cli::query::read::snapshot::{Observed, Snapshot};
use crate::cli::query::read::{objects, pods, requests};
use crate::controller::translate::{self, PodWire};
use crate::ledger::{HolderKind, LimitKey, LimitObject, Micros, Name, RequestView, Uid};

/// The version of this binary, and of the CRDs in the matching chart.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The label that holds the chart version.
const VERSION_LABEL: &str = "app.kubernetes.io/version";
/// The annotation of a static pod's mirror, which no gate can stop.
const MIRROR: &str = "kubernetes.io/config.mirror";
/// The message for a cluster without uncounted pods.
const COUNTED: &str = "all pods that request slots or locks are counted";

/// Checks that the CRDs are served and match the version of this binary.
pub(super) async fn crds(context: &CheckContext) -> Finding {
    let crds: Api<CustomResourceDefinition> = Api::all(context.client.clone());
    let mut versions = BTreeSet::new();
    let mut missing = Vec::new();
    for ours in api::all_crds() {
        let name = ours.name_any();
        let found = match apiserver::get_opt(&crds, &name).await {
            Ok(Some(found)) => found,
            Ok(None) => {
                let remedy = "install the chart with crds.install=true";
                return Finding::failed("crds", format!("{name} does not exist"), remedy);
            }
            Err(error) => return Finding::from_error("crds", &error),
        };

        let mut established = found
            .status
            .iter()
            .flat_map(|status| &status.conditions)
            .flatten()
            .filter(|condition| condition.type_ == "Established");
        if !established.any(|condition| condition.status == "True") {
            let remedy = format!(
                "run `{}` for details",
                CommandLine::kubectl("describe crd").arg(&name)
            );
            return Finding::failed("crds", format!("{name} is not served"), remedy);
        }

        versions.extend(found.labels().get(VERSION_LABEL).cloned());
        let [ours, found] =
            [&ours, &found].map(|crd| serde_json::to_value(crd).unwrap_or_default());
        missing.push(served::crd_lacks(&ours, &found));
    }

    missing.retain(|path| !path.is_empty());
    if !missing.is_empty() {
        let found = format!("older than this CLI; missing {}", missing.join(", "));
        let remedy = "apply the CRDs that match the controller's version; `sluice crds` prints those of this CLI";
        return Finding::warning("crds", found, remedy);
    }

    let versions: Vec<String> = versions.into_iter().collect();
    match &versions[..] {
        [] => Finding::ok("crds", "served, version unknown"),
        [version] if version == VERSION => {
            Finding::ok("crds", format!("served, version {version}"))
        }
        others => Finding::warning(
            "crds",
            format!(
                "served, version {}; this CLI is version {VERSION}",
                others.join(" and ")
            ),
            "use the same version of the CLI and the chart",
        ),
    }
}

/// Finds quarantined limits and locks, CRDs that are too old for the controller, pods waiting in
/// unserved namespaces, and running pods that no limit counts.
pub(super) async fn limits_and_pods(
    context: &CheckContext,
    server: &Server,
    snapshot: Snapshot,
) -> Vec<Finding> {
    let own = Name::from(server.namespace.as_str());
    if snapshot.visibility.limits.of_namespace(&own) != Some(Listing::Read) {
        return vec![Finding::unknown(
            "limits",
            snapshot.visibility.notes.join("; "),
        )];
    }

    // A member's verdicts exclude the limits of other namespaces, which only explain its requests.
    let only = (!snapshot.has_searched_cluster()).then_some(server.namespace.as_str());
    let found: Vec<LimitObject> = snapshot
        .limits
        .values()
        .filter(|limit| is_checked(only, &limit.key))
        .cloned()
        .collect();

    // No controller updates the conditions of a limit in an unserved namespace.
    let is_served = |limit: &&LimitObject| {
        snapshot.controllers.health_of(limit.key.namespace.as_str()) != ControllerHealth::Unserved
    };
    let unguarded = found.iter().filter(is_served).find_map(unguarded);
    let of_pods = pods(context, &snapshot, &found, only).await;
    let released = super::holders::released(&snapshot, &found);

    let mut findings = vec![limits(&found, only)];
    findings.extend(super::aftermath::disabled(&found));
    findings.extend(super::families::unmatched_settings(&found));
    findings.extend(super::attention::check(context, snapshot, only).await);
    findings.extend(released);
    findings.extend(of_pods);
    findings.extend(unguarded);
    findings
}

fn is_checked(only: Option<&str>, limit: &LimitKey) -> bool {
    only.is_none_or(|namespace| namespace == limit.namespace.as_str())
}

/// Returns a message suffix that names the only namespace that was checked.
fn scope_clause(only: Option<&str>) -> String {
    only.map_or_else(String::new, |namespace| {
        format!(" in namespace {namespace}")
    })
}

fn limits(limits: &[LimitObject], only: Option<&str>) -> Finding {
    let quarantined: Vec<String> = limits
        .iter()
        .filter(|limit| is_quarantined(limit))
        .map(|limit| format!("{}/{}", limit.key.namespace, limit.key.short()))
        .collect();
    if quarantined.is_empty() {
        let count = format::limits_and_locks(limits.len());
        let found = format!("{count}{}, none quarantined", scope_clause(only));
        return Finding::ok("limits", found);
    }
    Finding::failed(
        "limits",
        format!(
            "quarantined and not granting: {}",
            join_truncated(&quarantined)
        ),
        format!(
            "run `{}` for the cause and the fix",
            CommandLine::sluice("get KEY -n NAMESPACE")
        ),
    )
}

fn is_quarantined(limit: &LimitObject) -> bool {
    // A limit with an unparsable status grants nothing.
    limit.status.read().is_none_or(|status| {
        status
            .conditions
            .get("Quarantined")
            .is_some_and(|condition| condition.is_true)
    })
}

/// Reports the controller's `Unguarded` condition: outdated CRDs or a missing policy.
///
/// The dry run cannot detect every missing policy, because it exercises only the one that denies
/// malformed requests.
fn unguarded(limit: &LimitObject) -> Option<Finding> {
    let condition = limit.status.read()?.conditions.get("Unguarded")?;
    let (check, remedy) = match &*condition.reason {
        _ if !condition.is_true => return None,
        "CrdsOutdated" => (
            "crds",
            "apply the CRDs that match the controller's version; `sluice crds` of that version prints them",
        ),
        "PoliciesMissing" => (
            "policies",
            "reinstall the policies: apply Sluice's chart or manifests again, with the tool that installed them",
        ),
        _ => ("policies", "check the controller log"),
    };
    Some(Finding::failed(
        check,
        condition.message.to_string(),
        remedy,
    ))
}

/// Checks the live pods of the cluster, or of the namespace `only`. The snapshot has those with our
/// label, so this lists only the others.
async fn pods(
    context: &CheckContext,
    snapshot: &Snapshot,
    found: &[LimitObject],
    only: Option<&str>,
) -> Vec<Finding> {
    let controllers = &snapshot.controllers;
    let holders: &BTreeSet<Uid> = &found
        .iter()
        .flat_map(leases::entries)
        .map(|(lease, _)| lease.uid.clone())
        .collect();

    let mut uncounted = Vec::new();
    let mut optional = Vec::new();
    let mut unserved = BTreeSet::new();
    let mut classify = |pod: Arc<RequestInfo>| {
        let view = &pod.view;
        if controllers.health_of(view.namespace.as_str()) == ControllerHealth::Unserved {
            // Ungated pods in an unserved namespace start immediately and are not counted, as
            // documented in production.md.
            if !view.is_gate_open() {
                unserved.insert(view.namespace.to_string());
            }
        } else if is_uncounted(view, holders) {
            uncounted.push(pod);
        } else if view.is_gate_open() && view.text.if_missing.is_some() {
            optional.push(view.clone());
        }
    };

    for request in snapshot.requests.values() {
        let view = &request.view;
        let is_in_scope = only.is_none_or(|namespace| namespace == view.namespace.as_str());
        if view.kind() == HolderKind::Pod && is_in_scope {
            classify(Arc::clone(request));
        }
    }
    let api = requests::api(&context.client, HolderKind::Pod, only);
    let unlabelled = ListParams::default()
        .labels(&format!("{}!={}", names::MANAGED, names::MANAGED_VALUE))
        .fields("status.phase!=Succeeded,status.phase!=Failed");
    let listed = list_as(&api, "pods", unlabelled, |pod: PodWire| {
        let annotations = &pod.metadata.annotations;
        let is_relevant = translate::has_request(annotations) || pod.gate_index().is_some();
        if is_relevant && !annotations.contains_key(MIRROR) {
            classify(Arc::new(pods::read_wire(pod)));
        }
    });
    let listed = listed.await;
    // A limit of another namespace may count the pod.
    uncounted.retain(|pod| pod.named_keys().all(|key| is_checked(only, key)));

    let mut findings = Vec::new();
    if !unserved.is_empty() {
        findings.push(gated_in_unserved(&unserved));
    }
    findings.extend(ignored_limits::finding(found, &optional));
    if let Err(error) = listed {
        findings.push(read_failure("pods", &error));
    } else if !uncounted.is_empty() {
        // Without the labels, namespace selectors match nothing.
        let labels = objects::labels(&context.client).await.unwrap_or_default();
        findings.extend(bypassed_admission(&Snapshot::new(Observed {
            limits: found.to_vec(),
            labels,
            requests: uncounted,
            visibility: Visibility::complete(),
            now: Micros(context.clock.micros()),
            ..Observed::default()
        })));
    }
    if findings.is_empty() {
        findings.push(Finding::ok(
            "pods",
            format!("{COUNTED}{}", scope_clause(only)),
        ));
    }
    findings
}

/// Reports gated pods in namespaces that no controller serves.
fn gated_in_unserved(namespaces: &BTreeSet<String>) -> Finding {
    let names: Vec<&str> = namespaces.iter().map(String::as_str).collect();
    Finding::failed(
        "pods",
        format!(
            "gated pods cannot start: {}",
            unserved_message(&names.join(", "))
        ),
        format!(
            "run `{}` to start them without slots",
            changes::ungate(&names.join(","))
        ),
    )
}

/// Reports pods that bypassed admission, separating those that a controller will count from those
/// that it cannot.
fn bypassed_admission(snapshot: &Snapshot) -> Option<Finding> {
    const CAUSE: &str = "they were annotated after their creation, they were created while the \
         admission policies were missing, or their gates were removed";

    let mut soon = Vec::new();
    let mut never = Vec::new();
    let mut pods: Vec<&RequestView> = snapshot.requests.values().map(|pod| &pod.view).collect();
    pods.sort_by_key(|pod| (&pod.namespace, &pod.name));
    for pod in pods {
        let name = format!("{}/{}", pod.namespace, pod.name);
        let uncounted = snapshot.uncounted(&pod.uid);
        match uncounted.never {
            Some(cause) => never.push(format!("{name} ({})", cause.reason())),
            None if !uncounted.soon.is_empty() => soon.push(name),
            // A disabled limit counts no holders, and a startup limit no running pods.
            None => {}
        }
    }

    if soon.is_empty() && never.is_empty() {
        return None;
    }

    let more = format!(
        "run `{}` for details",
        CommandLine::sluice("why POD -n NAMESPACE")
    );
    if never.is_empty() {
        return Some(Finding::warning(
            "pods",
            format!("running without being counted: {}", join_truncated(&soon)),
            format!(
                "{CAUSE}; a controller will count them within ten minutes, or later on a large \
                 cluster; {more}"
            ),
        ));
    }

    let mut found = format!(
        "running without slots and cannot be counted as configured: {}",
        join_truncated(&never)
    );
    if !soon.is_empty() {
        found.push_str(&format!(
            "; will be counted at the next sweep: {}",
            join_truncated(&soon)
        ));
    }
    let remedy = format!("{CAUSE}; {more}");
    Some(Finding::warning("pods", found, remedy))
}

/// Returns whether a pod requests slots or locks and is ungated, although no grant is recorded in a
/// limit or on the pod.
fn is_uncounted(pod: &RequestView, holders: &BTreeSet<Uid>) -> bool {
    let has_request = pod.text.slots.is_some() || pod.text.locks.is_some();
    let is_granted = pod.granted.is_some() || holders.contains(&pod.uid);
    has_request && pod.is_gate_open() && !is_granted
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn conditions_reveal_missing_policies_and_outdated_crds() {
        let found = |status: &str, reason: &str| {
            let mut limit = fixtures::limit("gpu", json!({"slots": 1}), &[]);
            limit.data["status"]["conditions"] = json!([{"type": "Unguarded", "status": status, "reason": reason,
                "message": "why", "lastTransitionTime": "2026-11-21T09:00:00Z"}]);
            unguarded(&fixtures::read(&limit)).map(|it| (it.check, it.found))
        };
        let why = |check| Some((check, "why".to_owned()));
        assert_eq!(found("True", "PoliciesMissing"), why("policies"));
        assert_eq!(found("True", "CrdsOutdated"), why("crds"));
        assert_eq!(found("False", "PoliciesPresent"), None);
    }

    #[test]
    fn running_pod_without_a_grant_is_uncounted() {
        let pod = |annotations: serde_json::Value, gates: serde_json::Value| {
            let pod = json!({"apiVersion": "v1", "kind": "Pod",
                "metadata": {"name": "pod", "uid": "u", "annotations": annotations},
                "spec": {"schedulingGates": gates}});
            translate::pod(serde_json::from_value(pod).unwrap(), None)
        };
        let requests = json!({"sluice.dev/slots": "gpu"});
        let record = json!({"attempt": 0, "leases": []}).to_string();
        let granted = json!({"sluice.dev/slots": "gpu", "sluice.dev/granted": record});
        let rate = json!({"sluice.dev/rate-limits": "api"});
        let (no_holder, own_uid) = (BTreeSet::new(), BTreeSet::from([Uid::from("u")]));
        let none = json!([]);
        assert!(is_uncounted(
            &pod(requests.clone(), none.clone()),
            &no_holder
        ));
        assert!(!is_uncounted(
            &pod(requests.clone(), none.clone()),
            &own_uid
        ));
        let gated = pod(requests, json!([{"name": "sluice.dev/slots"}]));
        assert!(!is_uncounted(&gated, &no_holder));
        for annotations in [granted, rate, json!({})] {
            assert!(!is_uncounted(&pod(annotations, none.clone()), &no_holder));
        }
    }

    #[test]
    fn uncountable_pod_is_reported_as_such() {
        let gpu = fixtures::limit("gpu", json!({"slots": 1}), &[]);
        let pod = |name: &str, namespace: &str| {
            let mut pod = fixtures::waiting(name, 1, json!({"sluice.dev/slots": "team/gpu"}));
            pod.data["spec"]["schedulingGates"] = json!([]);
            pod.metadata.namespace = Some(namespace.to_owned());
            pod
        };
        let (own, other) = (pod("a", "team"), pod("b", "other"));
        let finding_for = |pods: &[_]| {
            bypassed_admission(&fixtures::snapshot(std::slice::from_ref(&gpu), pods)).unwrap()
        };
        let finding = finding_for(std::slice::from_ref(&own));
        let remedy = finding.remedy.unwrap();
        assert!(remedy.contains("within ten minutes"), "{remedy}");
        let finding = finding_for(&[own, other]);
        assert_eq!(
            finding.found,
            "running without slots and cannot be counted as configured: other/b \
             (NamespaceNotAllowed); will be counted at the next sweep: team/a"
        );
        assert!(!finding.remedy.unwrap().contains("ten minutes"));
    }

    #[test]
    fn quarantine_leads_to_its_cause_instead_of_a_change() {
        let mut limit = fixtures::limit("gpu", json!({"slots": 1}), &[]);
        limit.data["status"]["conditions"] = json!([{"type": "Quarantined", "status": "True", "reason": "WritesRefused",
            "message": "why", "lastTransitionTime": "2026-11-21T09:00:00Z"}]);
        assert_eq!(
            limits(&[fixtures::read(&limit)], None).remedy.unwrap(),
            "run `sluice get KEY -n NAMESPACE` for the cause and the fix"
        );
    }
}
