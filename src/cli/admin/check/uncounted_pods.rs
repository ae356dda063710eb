//! Finds pods that no limit counts, and gated pods that no controller serves.

use std::collections::BTreeSet;

use kube::api::ListParams;

use super::Finding;
use super::finding::{join_truncated, read_failure, scope_clause};
use crate::api::names;
use crate::cli::args::Server;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::error::CliError;
use crate::cli::objects::list_as;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::read::controller_health::{ControllerHealth, unserved_message};
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::{pods, requests};
use crate::controller::translate::{self, PodWire};
use crate::ledger::{HolderKind, LimitKey, RequestView, Uid};

/// The annotation of a static pod's mirror, which no gate can stop.
const MIRROR: &str = "kubernetes.io/config.mirror";
/// The message for a cluster without uncounted pods.
const COUNTED: &str = "all pods that request slots or locks are counted";

/// Lists the live pods that have a request or the gate, but not our label: those of the cluster, or else
/// of the current namespace.
pub(super) async fn list_unlabelled(server: &Server) -> Result<Vec<RequestInfo>, CliError> {
    let list = async |namespace| {
        let api = requests::api(&server.client, HolderKind::Pod, namespace);
        let unlabelled = ListParams::default()
            .labels(&format!("{}!={}", names::MANAGED, names::MANAGED_VALUE))
            .fields("status.phase!=Succeeded,status.phase!=Failed");
        let mut found = Vec::new();
        let visit = |pod: PodWire| {
            let annotations = &pod.metadata.annotations;
            let is_relevant = translate::has_request(annotations) || pod.gate_index().is_some();
            if is_relevant && !annotations.contains_key(MIRROR) {
                found.push(pods::read_wire(pod));
            }
        };
        list_as(&api, "pods", unlabelled, visit)
            .await
            .map(|()| found)
    };
    match list(None).await {
        Err(error) if error.is_forbidden() => list(Some(server.namespace.as_str())).await,
        listed => listed,
    }
}

/// Checks the pods of the cluster, or of the namespace `only`. `list_error` is that of [`list_unlabelled`].
pub(super) fn check(
    snapshot: &Snapshot,
    only: Option<&str>,
    list_error: Option<CliError>,
) -> Vec<Finding> {
    let mut pods: Vec<&RequestView> = snapshot.requests.values().map(|pod| &pod.view).collect();
    pods.retain(|pod| {
        pod.kind() == HolderKind::Pod && only.is_none_or(|own| own == pod.namespace.as_str())
    });
    pods.sort_by_key(|pod| (&pod.namespace, &pod.name));

    // Ungated pods in an unserved namespace start immediately and are not counted, as documented in
    // production.md.
    let unserved = pods.extract_if(.., |pod| {
        snapshot.controllers.health_of(pod.namespace.as_str()) == ControllerHealth::Unserved
    });
    let unserved: BTreeSet<String> = unserved
        .filter(|pod| !pod.is_gate_open())
        .map(|pod| pod.namespace.to_string())
        .collect();
    // A limit that was not read may count the pod.
    pods.retain(|pod| snapshot.unread_limit(&pod.uid).is_none());

    let mut findings = Vec::from_iter((!unserved.is_empty()).then(|| gated_in_unserved(&unserved)));
    findings.extend(ignored_limits(snapshot, &pods));
    findings.extend(match list_error {
        Some(error) => Some(read_failure("pods", &error)),
        None => bypassed_admission(snapshot, &pods),
    });
    if findings.is_empty() {
        findings.push(Finding::ok(
            "pods",
            format!("{COUNTED}{}", scope_clause(only)),
        ));
    }
    findings
}

/// Reports pods that ignored a missing limit or lock which now exists. They are never counted.
fn ignored_limits(snapshot: &Snapshot, pods: &[&RequestView]) -> Option<Finding> {
    // A pod's worker may have changed since its grant.
    let family_or_self = |key: &LimitKey| {
        snapshot
            .family_of(key)
            .map_or(key, |family| &family.key)
            .clone()
    };

    let mut uncounted = Vec::new();
    for pod in pods {
        let is_optional = pod.parsed.as_ref().is_ok_and(|wants| wants.ignore_missing);
        let Some(granted) = pod.granted.as_ref().filter(|_| is_optional) else {
            continue;
        };
        for key in snapshot.uncounted(&pod.uid).soon.iter().map(family_or_self) {
            let was_granted = granted
                .leases
                .iter()
                .any(|lease| family_or_self(&lease.limit) == key);
            let mut leases = snapshot
                .with_workers(&key)
                .into_iter()
                .flat_map(leases::entries);
            if !was_granted && !leases.any(|(lease, _)| lease.uid == pod.uid) {
                uncounted.push(format!("{}/{} ({key})", pod.namespace, pod.name));
            }
        }
    }

    (!uncounted.is_empty()).then(|| {
        Finding::warning(
            "pods",
            format!(
                "running without being counted: {}",
                join_truncated(&uncounted)
            ),
            "they started with sluice.dev/if-missing: Ignore before the limit or lock existed; \
             replace them to count them",
        )
    })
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
fn bypassed_admission(snapshot: &Snapshot, pods: &[&RequestView]) -> Option<Finding> {
    const CAUSE: &str = "they were annotated after their creation, they were created while the \
         admission policies were missing, or their gates were removed";

    let mut soon = Vec::new();
    let mut never = Vec::new();
    let leases = snapshot.limits.values().flat_map(leases::entries);
    let holders: BTreeSet<Uid> = leases.map(|(lease, _)| lease.uid.clone()).collect();
    for pod in pods.iter().filter(|pod| is_uncounted(pod, &holders)) {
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
            let snapshot = fixtures::snapshot(std::slice::from_ref(&gpu), pods);
            check(&snapshot, None, None).remove(0)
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
    fn pod_is_reported_only_if_an_existing_limit_should_count_it() {
        let lease = json!({"kind": "ConcurrencyLimit", "namespace": "team", "key": "db", "uid": "db", "slots": 1, "token": 1});
        for (name, mode, leases, holders, is_reported) in [
            ("db", "Active", json!([]), &[][..], true),
            ("other", "Active", json!([]), &[], false),
            ("db--replica", "Active", json!([]), &[], false),
            ("db", "Disabled", json!([]), &[], false),
            ("db", "Active", json!([lease]), &[], false),
            ("db", "Active", json!([]), &[("web", 1)], false),
        ] {
            let limit = fixtures::limit(name, json!({"slots": 1, "mode": mode}), holders);
            let record = json!({"attempt": 0, "leases": leases}).to_string();
            let annotations = json!({"sluice.dev/slots": "db", "sluice.dev/if-missing": "Ignore", "sluice.dev/granted": record});
            let mut pod = fixtures::waiting("web", 1, annotations);
            pod.data["spec"]["schedulingGates"] = json!([]);
            let snapshot = fixtures::snapshot(&[limit], &[pod]);
            let found = ignored_limits(&snapshot, &[&snapshot.requests["uid-web"].view]);
            assert_eq!(
                found.is_some(),
                is_reported,
                "{name} {mode} {leases} {holders:?}"
            );
        }
    }
}
