//! Preflight checks: server version, a mechanism to gate pods, and permission to create the chart's
//! resources.

use k8s_openapi::api::authorization::v1::{SelfSubjectAccessReview, SelfSubjectAccessReviewSpec};
use kube::api::{Api, PostParams};
use kube::{Client, Error};

use super::rbac::attributes;
use super::{CheckContext, Finding};
use crate::apiserver;
use crate::cli::error::{CliError, failed};

/// The minimum supported Kubernetes version, as (major, minor).
const MIN_VERSION: (u32, u32) = (1, 33);
/// The API group of admission policies and webhooks.
const ADMISSION: &str = "admissionregistration.k8s.io";

/// The manifest to apply without Helm if the cluster serves v1 mutating admission policies.
pub(super) const MANIFEST: &str = "install.yaml";
/// The manifest to apply without Helm on older clusters.
pub(super) const LEGACY_MANIFEST: &str = "install-before-1.36.yaml";

/// Advice for clusters whose API servers cannot reach the webhook at its default address.
pub(super) const WEBHOOK_VALUES: &str = "on EKS with Fargate, set the chart's \
     webhook.port=9443; with an overlay network, also set controller.hostNetwork=true";

/// The chart's cluster-scoped resources, as (group, resource).
const CLUSTER_RESOURCES: [(&str, &str); 6] = [
    ("apiextensions.k8s.io", "customresourcedefinitions"),
    ("rbac.authorization.k8s.io", "clusterroles"),
    ("rbac.authorization.k8s.io", "clusterrolebindings"),
    ("flowcontrol.apiserver.k8s.io", "flowschemas"),
    (ADMISSION, "validatingadmissionpolicies"),
    (ADMISSION, "validatingadmissionpolicybindings"),
];
/// The chart's namespaced resources, as (group, resource).
const NAMESPACED_RESOURCES: [(&str, &str); 5] = [
    ("apps", "deployments"),
    ("", "serviceaccounts"),
    ("", "services"),
    ("rbac.authorization.k8s.io", "roles"),
    ("rbac.authorization.k8s.io", "rolebindings"),
];

/// The chart creates this resource with either gate mechanism. With policies, the object is empty.
const WEBHOOKS: &str = "mutatingwebhookconfigurations";
/// The resources that only [`GateMechanism::Policies`] needs.
const POLICIES: [&str; 2] = [
    "mutatingadmissionpolicies",
    "mutatingadmissionpolicybindings",
];

/// The mechanism that adds the scheduling gate to pods.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum GateMechanism {
    Policies(&'static str),
    Webhook,
}

/// Checks the server version. A failed request is fatal, since every other check needs the server.
pub(super) async fn server(context: &CheckContext) -> Result<Finding, CliError> {
    let version = context
        .client
        .apiserver_version()
        .await
        .map_err(|source| failed("failed to get the server version", source))?;
    let major = leading_number(&version.major);
    let minor = leading_number(&version.minor);

    let found = format!("Kubernetes {}", version.git_version);
    if has_namespace_race(&version.git_version) {
        let found = format!(
            "{found}, whose admission policies can briefly deny any pod in a new namespace"
        );
        return Ok(Finding::warning(
            "server",
            found,
            "upgrade to 1.33.7, 1.34.3 or newer",
        ));
    }
    if (major, minor) >= MIN_VERSION {
        return Ok(Finding::ok("server", found));
    }

    let (major, minor) = MIN_VERSION;
    let remedy = format!("Sluice requires {major}.{minor} or newer; upgrade the cluster");
    Ok(Finding::failed("server", found, remedy))
}

/// Returns whether admission policies of this version read namespaces only from a cache, which can
/// lag behind another API server.
fn has_namespace_race(version: &str) -> bool {
    let parts: Vec<u32> = version
        .trim_start_matches('v')
        .split('.')
        .take(3)
        .map(leading_number)
        .collect();
    matches!(parts[..], [1, 33, 0..7] | [1, 34, 0..3])
}

/// Parses the leading digits of a version component. Some vendors report `34+`.
fn leading_number(text: &str) -> u32 {
    let end = text.find(|character: char| !character.is_ascii_digit());
    text.get(..end.unwrap_or(text.len()))
        .and_then(|digits| digits.parse().ok())
        .unwrap_or(0)
}

/// Runs the remaining preflight checks for an installation into `namespace`.
pub(super) async fn all(context: &CheckContext, namespace: &str) -> Vec<Finding> {
    let gate_mechanism = gate_mechanism(&context.client).await;
    let admission = match &gate_mechanism {
        Ok(GateMechanism::Policies(version)) => Finding::ok(
            "admission",
            format!(
                "pods will be gated by mutating admission policies ({version}); without Helm, apply {}",
                if *version == "v1" {
                    MANIFEST
                } else {
                    LEGACY_MANIFEST
                }
            ),
        ),
        Ok(GateMechanism::Webhook) => Finding::ok(
            "admission",
            format!(
                "pods will be gated by a webhook in the controller, because this server does \
                 not support mutating admission policies; API servers must be able to reach \
                 port 10250 of the controller's pods ({WEBHOOK_VALUES}); without Helm, apply \
                 {LEGACY_MANIFEST}"
            ),
        ),
        Err(error) => Finding::from_error("admission", error),
    };

    vec![
        admission,
        check_permissions(context, gate_mechanism.ok(), namespace).await,
    ]
}

/// Detects the gate mechanism, using the same rule as the chart's `admission.policy: auto`.
async fn gate_mechanism(client: &Client) -> Result<GateMechanism, Error> {
    for version in ["v1", "v1beta1"] {
        let group = format!("{ADMISSION}/{version}");
        let path = format!("/apis/{group}/mutatingadmissionpolicies");
        match client.list_api_group_resources(&group).await {
            Err(error) if apiserver::is_unserved(client, &path, &error).await => {}
            listed => {
                let mut kinds = listed?.resources.into_iter().map(|resource| resource.kind);
                if kinds.any(|kind| kind == "MutatingAdmissionPolicy") {
                    return Ok(GateMechanism::Policies(version));
                }
            }
        }
    }
    Ok(GateMechanism::Webhook)
}

/// Checks that the user has permission to create the chart's resources.
async fn check_permissions(
    context: &CheckContext,
    gate_mechanism: Option<GateMechanism>,
    namespace: &str,
) -> Finding {
    let gates: &[&str] = match gate_mechanism {
        Some(GateMechanism::Policies(_)) => &[WEBHOOKS, POLICIES[0], POLICIES[1]],
        Some(GateMechanism::Webhook) => &[WEBHOOKS],
        None => &[],
    };
    let gates = gates.iter().map(|&resource| (ADMISSION, resource));
    let cluster = CLUSTER_RESOURCES
        .into_iter()
        .chain(gates)
        .map(|resource| (resource, None));
    let namespaced = NAMESPACED_RESOURCES
        .into_iter()
        .map(|resource| (resource, Some(namespace)));

    let mut missing = Vec::new();
    for ((group, resource), namespace) in cluster.chain(namespaced) {
        match can_create(&context.client, group, resource, namespace).await {
            Ok(true) => {}
            Ok(false) => missing.push(resource),
            Err(error) => return Finding::from_error("rights", &error),
        }
    }

    if missing.is_empty() {
        let found = format!("you have permission to install the chart into namespace {namespace}");
        return Finding::ok("rights", found);
    }
    Finding::failed(
        "rights",
        format!(
            "you do not have permission to create {}",
            missing.join(", ")
        ),
        permission_remedy(&missing),
    )
}

/// Returns the advice for a user who does not have permission to create these resources.
///
/// Platforms such as AKS Automatic deny mutating admission even to cluster administrators.
fn permission_remedy(missing: &[&str]) -> &'static str {
    let is_policy = |resource: &&str| POLICIES.contains(resource);
    let is_mutating = |resource: &&str| is_policy(resource) || *resource == WEBHOOKS;
    if missing.iter().all(is_policy) {
        "set the chart's admission.policy=webhook, or ask a cluster administrator to install the \
         chart"
    } else if missing.iter().all(is_mutating) {
        "set the chart's admission.policy=disabled and add the gate and label to your manifests, \
         or ask a cluster administrator to install the chart"
    } else {
        "ask a cluster administrator to install the chart"
    }
}

async fn can_create(
    client: &Client,
    group: &str,
    resource: &str,
    namespace: Option<&str>,
) -> Result<bool, Error> {
    let review = SelfSubjectAccessReview {
        spec: SelfSubjectAccessReviewSpec {
            resource_attributes: Some(attributes(group, resource, "create", namespace)),
            ..SelfSubjectAccessReviewSpec::default()
        },
        ..SelfSubjectAccessReview::default()
    };
    let reviews: Api<SelfSubjectAccessReview> = Api::all(client.clone());
    let response = reviews.create(&PostParams::default(), &review).await?;
    Ok(response.status.is_some_and(|status| status.allowed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_numbers_ignore_vendor_suffixes() {
        assert_eq!(["34", "34+", "", "x"].map(leading_number), [34, 34, 0, 0]);
    }

    #[test]
    fn remedy_names_a_chart_value_only_if_that_suffices() {
        let [policies, bindings] = POLICIES;
        for (missing, expected) in [
            (&[bindings][..], Some("webhook")),
            (&[policies, bindings], Some("webhook")),
            (&[WEBHOOKS], Some("disabled")),
            (&[WEBHOOKS, policies, bindings], Some("disabled")),
            (&["clusterroles", bindings], None),
            (&["deployments"], None),
        ] {
            let value = permission_remedy(missing)
                .split_once("admission.policy=")
                .and_then(|(_, rest)| rest.split([' ', ',']).next());
            assert_eq!(value, expected, "{missing:?}");
        }
    }

    #[test]
    fn namespace_race_depends_on_the_patch_version() {
        let versions = [
            "v1.33.6-gke.100",
            "v1.33.7",
            "v1.34.2+k3s1",
            "v1.34.10",
            "v1.35.0",
        ];
        assert_eq!(
            versions.map(has_namespace_race),
            [true, false, true, false, false]
        );
    }
}
