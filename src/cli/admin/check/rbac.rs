//! Checks the RBAC permissions of the controller's ServiceAccount against the rules in the chart.

use std::collections::BTreeSet;

use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec,
};
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::api::rbac::v1::PolicyRule;
use kube::api::{Api, PostParams};
use kube::{Client, Error};

use super::deployment::Release;
use super::finding::join_truncated;
use super::{CheckContext, Finding};
use crate::cli::args::is_namespace_absent;
use crate::cli::query::report::reapply;

/// The chart's RBAC template.
const CHART: &str = include_str!("../../../../charts/sluice/templates/_rbac.tpl");
/// The template line that precedes the controller's rules.
const RULES_START: &str = r#"{{- define "sluice.controllerRules" -}}"#;

/// Sends a `SubjectAccessReview` for each permission in each served namespace.
pub(super) async fn check_controller(context: &CheckContext, release: &Release) -> Finding {
    let (namespace, name) = release.account();
    let user = format!("system:serviceaccount:{namespace}:{name}");
    let namespaces = release.namespaces();
    let served: Vec<Option<&str>> = match namespaces.as_slice() {
        [] => vec![None],
        listed => listed
            .iter()
            .map(|namespace| Some(namespace.as_str()))
            .collect(),
    };

    let mut absent = Vec::new();
    let mut denied = Vec::new();
    let mut missing = BTreeSet::new();
    for served in served {
        if let Some(name) = served
            && is_namespace_absent(&context.client, name)
                .await
                .unwrap_or(false)
        {
            absent.push(name);
            continue;
        }
        for permission in permissions(&rules()) {
            match is_allowed(&context.client, &user, &namespace, served, &permission).await {
                Ok(true) => {}
                Ok(false) => {
                    missing.insert(format!("{} {}", permission.2, permission.1));
                    denied.extend(served);
                }
                Err(error) => return Finding::from_error("rights", &error),
            }
        }
    }

    denied.dedup();
    for name in &denied {
        // Nothing can be created in such a namespace, so an upgrade cannot restore its Role.
        if is_terminating(&context.client, name).await {
            return Finding::failed(
                "rights",
                format!(
                    "served namespace {name} is terminating, so limits with `from: All` grant nothing"
                ),
                "wait until it is gone, or remove it from the chart's controller.namespaces",
            );
        }
    }
    if !missing.is_empty() {
        let missing = Vec::from_iter(missing);
        let missing = match denied.join(", ").as_str() {
            "" => missing.join(", "),
            names => format!("{} in namespace {names}", join_truncated(&missing)),
        };
        return Finding::failed(
            "rights",
            format!("{user} does not have permission to {missing}"),
            format!(
                "{}; unless rbac.create=true, bind an equivalent role manually",
                reapply::advice(&release.deployment)
            ),
        );
    }
    if !absent.is_empty() {
        return Finding::warning(
            "rights",
            format!("served namespace {} does not exist", absent.join(", ")),
            "remove it from the chart's controller.namespaces, or the next upgrade fails",
        );
    }
    Finding::ok("rights", format!("{user} has the required permissions"))
}

/// Returns `true` if a namespace is being deleted, and `false` if it cannot be read.
pub(super) async fn is_terminating(client: &Client, name: &str) -> bool {
    Api::<Namespace>::all(client.clone())
        .get_metadata(name)
        .await
        .is_ok_and(|namespace| namespace.metadata.deletion_timestamp.is_some())
}

/// Returns the rules that the chart grants regardless of its values: those outside any template
/// conditional.
fn rules() -> Vec<PolicyRule> {
    let template = CHART
        .split_once(RULES_START)
        .map_or("", |(_, template)| template);

    let mut depth = 0_usize;
    let mut yaml = String::new();
    for line in template.lines() {
        let Some(code) = line.trim().strip_prefix("{{") else {
            if depth == 0 {
                yaml.push_str(line);
                yaml.push('\n');
            }
            continue;
        };

        let code = code.trim_start_matches('-').trim();
        if ["if ", "with ", "range "]
            .iter()
            .any(|keyword| code.starts_with(keyword))
        {
            depth = depth.saturating_add(1);
        } else if code.starts_with("end") {
            match depth.checked_sub(1) {
                Some(left) => depth = left,
                None => break,
            }
        }
    }

    serde_saphyr::from_str(&yaml).unwrap_or_default()
}

/// Flattens rules into (group, resource, verb) triples.
fn permissions(rules: &[PolicyRule]) -> Vec<(String, String, String)> {
    let mut permissions = Vec::new();
    for rule in rules {
        for group in rule.api_groups.iter().flatten() {
            for resource in rule.resources.iter().flatten() {
                let of_verb = |verb: &String| (group.clone(), resource.clone(), verb.clone());
                permissions.extend(rule.verbs.iter().map(of_verb));
            }
        }
    }
    permissions
}

async fn is_allowed(
    client: &Client,
    user: &str,
    account_namespace: &str,
    namespace: Option<&str>,
    (group, resource, verb): &(String, String, String),
) -> Result<bool, Error> {
    let review = SubjectAccessReview {
        spec: SubjectAccessReviewSpec {
            user: Some(user.to_owned()),
            groups: Some(vec![
                "system:serviceaccounts".to_owned(),
                format!("system:serviceaccounts:{account_namespace}"),
                "system:authenticated".to_owned(),
            ]),
            resource_attributes: Some(attributes(group, resource, verb, namespace)),
            ..SubjectAccessReviewSpec::default()
        },
        ..SubjectAccessReview::default()
    };

    let reviews: Api<SubjectAccessReview> = Api::all(client.clone());
    let response = reviews.create(&PostParams::default(), &review).await?;
    Ok(response.status.is_some_and(|status| status.allowed))
}

/// Builds the attributes of an access review, for one namespace or cluster-wide.
pub(super) fn attributes(
    group: &str,
    resource: &str,
    verb: &str,
    namespace: Option<&str>,
) -> ResourceAttributes {
    let mut resource = resource.split('/').map(str::to_owned);
    ResourceAttributes {
        group: Some(group.to_owned()),
        resource: resource.next(),
        subresource: resource.next(),
        namespace: namespace.map(str::to_owned),
        verb: Some(verb.to_owned()),
        ..ResourceAttributes::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_are_read_from_chart() {
        let permissions = permissions(&rules());
        assert!(permissions.len() >= 24, "{permissions:?}");
        for (group, resource, verb) in [
            ("sluice.dev", "concurrencylimits/status", "update"),
            ("", "pods", "patch"),
            ("events.k8s.io", "events", "create"),
        ] {
            let permission = (group.to_owned(), resource.to_owned(), verb.to_owned());
            assert!(permissions.contains(&permission), "{permission:?}");
        }
        // Only the uninstall hook has this permission.
        assert!(!permissions.iter().any(|(_, _, verb)| verb == "bypass"));
    }
}
