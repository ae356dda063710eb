//! Checks cluster state: the CRDs, and quarantined limits.

use std::collections::BTreeSet;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::ResourceExt as _;
use kube::api::Api;

use super::finding::{join_truncated, scope_clause};
use super::{CheckContext, Finding, uncounted_pods};
use crate::api::{self, served};
use crate::apiserver;
use crate::cli::args::Server;
use crate::cli::command_line::CommandLine;
use crate::cli::error::CliError;
use crate::cli::output::format;
use crate::cli::query::model::visibility::Listing;
use crate::cli::query::read::controller_health::ControllerHealth;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::{LimitObject, Name};

/// The version of this binary, and of the CRDs in the matching chart.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The label that holds the chart version.
const VERSION_LABEL: &str = "app.kubernetes.io/version";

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
/// unserved namespaces, and running pods that no limit counts. `list_error` is that of the unlabelled pods.
pub(super) async fn limits_and_pods(
    context: &CheckContext,
    server: &Server,
    snapshot: Snapshot,
    list_error: Option<CliError>,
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
        .filter(|limit| only.is_none_or(|namespace| namespace == limit.key.namespace.as_str()))
        .cloned()
        .collect();

    // No controller updates the conditions of a limit in an unserved namespace.
    let is_served = |limit: &&LimitObject| {
        snapshot.controllers.health_of(limit.key.namespace.as_str()) != ControllerHealth::Unserved
    };
    let unguarded = found.iter().filter(is_served).find_map(unguarded);
    let of_pods = uncounted_pods::check(&snapshot, only, list_error);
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
