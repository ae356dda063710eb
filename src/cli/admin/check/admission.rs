//! Checks admission by creating two pods in dry-run mode: one with a valid request and one with an
//! invalid request.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, PostParams};
use kube::{Client, Error};
use serde_json::json;

use super::deployment::Release;
use super::preflight::{LEGACY_MANIFEST, MANIFEST, WEBHOOK_VALUES};
use super::{CheckStatus, Finding};
use crate::api::names;
use crate::cli::admin::ungate_all::bindings;
use crate::cli::api_error;
use crate::cli::args::is_namespace_absent;
use crate::cli::command_line::changes;

/// Checks that a pod that requests slots gets the gate and the label, and that an invalid request is denied.
///
/// A user who cannot create pods in the first choice of namespace gets a test of `own`.
pub(super) async fn check(client: &Client, release: Option<&Release>, own: &str) -> [Finding; 2] {
    let namespace = served_namespace(client, release).await;
    let findings = check_in(client, release, &namespace, CheckStatus::Failed).await;
    let is_own_served = release.is_none_or(|release| release.serves(own));
    if findings[0].is_denied && namespace != own && is_own_served {
        // A team's namespace often has policies that the test pod does not meet.
        return check_in(client, release, own, CheckStatus::Unknown).await;
    }
    findings
}

/// Tests one namespace. `if_denied` is the result if another policy or webhook rejects the pod.
async fn check_in(
    client: &Client,
    release: Option<&Release>,
    namespace: &str,
    if_denied: CheckStatus,
) -> [Finding; 2] {
    let mechanism = release.map_or("", Release::gate_mechanism);
    let port = release.and_then(Release::webhook_port);

    let response = create_dry_run(client, namespace, "gpu").await;
    let rejection = match &response {
        Err(Error::Api(status)) => Some(Rejection::of(&status.message)),
        _ => None,
    };
    let is_unreachable = rejection == Some(Rejection::WebhookUnreachable);
    let mut gates = match release {
        Some(release) if is_unreachable && port.is_none() => leftover_webhook(release),
        Some(release) if lacks_gate(&response) => Finding {
            remedy: Some(release.admission_remedy("admission.policy=disabled")),
            ..evaluate_gates(namespace, mechanism, port, response)
        },
        _ => evaluate_gates(namespace, mechanism, port, response),
    };
    if rejection == Some(Rejection::Other) && gates.result == CheckStatus::Failed {
        gates.result = if_denied;
    }

    let mut guards = evaluate_guards(create_dry_run(client, namespace, "not a key").await);
    if let (Some(release), Some(remedy)) = (release, &mut guards.remedy) {
        *remedy = release.admission_remedy("admission.guards=false");
    }
    [gates, guards]
}

/// Warns if the webhook is still served and registered beside the mutating policies that replace it.
pub(super) async fn both_mechanisms(client: &Client, release: &Release) -> Option<Finding> {
    release.webhook_port()?;
    // The dry run has tested the gate, so a user who cannot read these objects misses only this advice.
    let name = gate_name(release);
    let has_both = bindings::has_policy_and_webhook(client, &name).await;
    has_both.then(|| {
        Finding::warning(
            "admission",
            "both the mutating policies and the webhook are installed, so pods that request slots \
             are denied while no controller is running",
            format!(
                "to remove the webhook, {}",
                release.admission_remedy("admission.policy=webhook")
            ),
        )
    })
}

/// Returns the name of a release's webhook configuration, and of the policy binding that replaces it.
fn gate_name(release: &Release) -> String {
    format!("{}-gate", kube::ResourceExt::name_any(&release.deployment))
}

/// Returns whether Sluice would gate or deny a new pod with a request, according to a dry run.
pub(crate) async fn blocks_new_pods(
    client: &Client,
    release: Option<&Release>,
) -> Result<bool, Error> {
    let namespace = served_namespace(client, release).await;
    match create_dry_run(client, &namespace, "gpu").await {
        Ok(pod) => Ok(is_gated(&pod)),
        Err(Error::Api(status)) if Rejection::of(&status.message) != Rejection::Other => Ok(true),
        Err(error) => Err(error),
    }
}

/// Returns a namespace that exists, and that the release serves if there is one.
async fn served_namespace(client: &Client, release: Option<&Release>) -> String {
    for name in release.map(Release::namespaces).unwrap_or_default() {
        let is_absent = is_namespace_absent(client, &name).await.unwrap_or(false);
        if !is_absent && !super::rbac::is_terminating(client, &name).await {
            return name;
        }
    }
    "default".to_owned()
}

/// Returns whether a dry run shows that nothing adds the gate.
fn lacks_gate(response: &Result<Pod, Error>) -> bool {
    match response {
        Ok(pod) => !is_gated(pod),
        Err(Error::Api(status)) => Rejection::of(&status.message) == Rejection::MissingGate,
        Err(_) => false,
    }
}

fn leftover_webhook(release: &Release) -> Finding {
    let name = gate_name(release);
    Finding::failed(
        "admission",
        format!(
            "pods that request slots are denied by the leftover MutatingWebhookConfiguration \
             {name}, which the controller no longer serves"
        ),
        format!("run `{}`", changes::delete_webhook(&name)),
    )
}

/// Creates a pod in dry-run mode. The pod meets the `restricted` Pod Security Standard and sets the
/// resource requests and limits that quotas require.
async fn create_dry_run(client: &Client, namespace: &str, slots: &str) -> Result<Pod, Error> {
    let resources = json!({"cpu": "1m", "memory": "1Mi"});
    let pod = json!({
        "metadata": {"generateName": "sluice-check-", "annotations": {(names::SLOTS): slots}},
        "spec": {
            "automountServiceAccountToken": false,
            "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{
                "name": "none", "image": "none", "resources": {"requests": resources, "limits": resources},
                "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
            }],
        },
    });
    // `from_value` would compile a second deserializer for each of the 120 types in a pod.
    let pod: Pod = serde_json::from_str(&pod.to_string()).map_err(Error::SerdeError)?;

    let params = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    pods.create(&params, &pod).await
}

fn evaluate_gates(
    namespace: &str,
    mechanism: &str,
    port: Option<u16>,
    response: Result<Pod, Error>,
) -> Finding {
    let check = "admission";
    let install = format!(
        "install the chart with admission.policy=auto; without Helm, apply {MANIFEST}, or \
         {LEGACY_MANIFEST} before Kubernetes 1.36"
    );

    match response {
        Ok(pod) if is_gated(&pod) => Finding::ok(
            check,
            format!(
                "pods that request slots are gated{mechanism} (dry run in namespace {namespace})"
            ),
        ),
        Ok(_) => Finding::failed(
            check,
            format!(
                "pods that request slots are created without a gate in namespace {namespace} \
                 and would start immediately"
            ),
            install,
        ),
        Err(Error::Api(status))
            if Rejection::of(&status.message) == Rejection::WebhookUnreachable =>
        {
            let port = port.map_or_else(
                || "the webhook port".to_owned(),
                |port| format!("port {port}"),
            );
            Finding::failed(
                check,
                status.message.clone(),
                format!(
                    "pods that request slots are denied until a controller is ready and API \
                     servers reach {port} of its pods (NetworkPolicy, firewall); \
                     {WEBHOOK_VALUES}"
                ),
            )
        }
        Err(Error::Api(status)) if Rejection::of(&status.message) == Rejection::MissingGate => {
            let found = "nothing adds the scheduling gate, so pods that do not set it themselves are denied";
            Finding::failed(check, found, install)
        }
        Err(error) => Finding::from_error(check, &error),
    }
}

fn evaluate_guards(response: Result<Pod, Error>) -> Finding {
    let check = "guards";
    match response {
        Ok(_) => Finding::failed(
            check,
            "malformed requests are not denied, and users with permission to edit pods can take slots",
            "install the chart with admission.guards=true",
        ),
        Err(Error::Api(status))
            if matches!(
                Rejection::of(&status.message),
                Rejection::MissingGate | Rejection::InvalidRequest
            ) =>
        {
            Finding::ok(check, "malformed requests are denied")
        }
        // The `admission` check already reports this error.
        Err(error) => Finding {
            result: CheckStatus::Unknown,
            ..Finding::ok(check, api_error::describe(&error))
        },
    }
}

/// Returns whether an error message reports that Sluice's webhook could not be called.
pub(super) fn is_webhook_failure(message: &str) -> bool {
    Rejection::of(message) == Rejection::WebhookUnreachable
}

/// The reason why the API server rejected a pod.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rejection {
    /// The API server could not call Sluice's webhook.
    WebhookUnreachable,
    /// The chart's `<release>-request` policy denied the pod because it has no scheduling gate.
    MissingGate,
    /// That policy denied the pod for another reason.
    InvalidRequest,
    /// Anything else, including other policies and webhooks.
    Other,
}

impl Rejection {
    /// Classifies the API server's message, which is the only place where it names the policy or webhook.
    ///
    /// All validations of the policy have the same status code and reason. The one for the gate is the only one that names
    /// the field `schedulingGates`, in every version of the chart.
    fn of(message: &str) -> Self {
        let quoted = |prefix: &str, quote: char| message.split_once(prefix)?.1.split_once(quote);
        let webhook = quoted("failed calling webhook \"", '"');
        if webhook.is_some_and(|(name, _)| name.ends_with(names::GROUP)) {
            return Self::WebhookUnreachable;
        }

        match quoted("ValidatingAdmissionPolicy '", '\'')
            .filter(|(policy, _)| policy.ends_with("-request"))
        {
            Some((_, rest)) if rest.contains("schedulingGates") => Self::MissingGate,
            Some(_) => Self::InvalidRequest,
            None => Self::Other,
        }
    }
}

fn is_gated(pod: &Pod) -> bool {
    let gated = pod
        .spec
        .iter()
        .flat_map(|spec| &spec.scheduling_gates)
        .flatten()
        .any(|gate| gate.name == names::GATE);
    let labels = pod.metadata.labels.iter().flatten();
    gated && labels.into_iter().any(|(key, _)| key == names::MANAGED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mock_api_server::mock_client;

    fn forbidden(message: &str) -> Result<Pod, Error> {
        let status = json!({"code": 403, "message": message, "reason": "Forbidden"});
        Err(Error::Api(serde_json::from_value(status).unwrap()))
    }

    fn denied(policy: &str, cause: &str) -> Result<Pod, Error> {
        let message = format!(
            "pods \"p\" is forbidden: ValidatingAdmissionPolicy '{policy}' with binding \
             '{policy}' denied request: {cause}"
        );
        let status = json!({"code": 422, "message": message, "reason": "Invalid"});
        Err(Error::Api(serde_json::from_value(status).unwrap()))
    }

    #[test]
    fn other_denials_are_reported_verbatim() {
        for (policy, cause) in [
            ("sluice-request", "the label sluice.dev/managed is missing"),
            ("site-rules", "schedulingGates are not allowed"),
        ] {
            let finding = evaluate_gates("default", "", None, denied(policy, cause));
            assert_eq!(
                (finding.result, finding.remedy),
                (CheckStatus::Failed, None)
            );
            assert!(finding.found.ends_with(cause), "{}", finding.found);
        }
    }

    #[tokio::test]
    async fn member_gets_a_test_of_its_namespace_where_another_policy_is_no_failure() {
        let status = |code: u16, message: &str| {
            (
                code,
                json!({"kind": "Status", "code": code, "message": message}),
            )
        };
        let gated = json!(pod("sluice.dev/managed").unwrap());
        let site = "ValidatingAdmissionPolicy 'site' with binding 'site' denied request: no team";
        for (response, expected) in [
            ((201, gated), CheckStatus::Ok),
            ((201, json!(Pod::default())), CheckStatus::Failed),
            (status(422, site), CheckStatus::Unknown),
            (
                status(400, "admission webhook \"kyverno\" denied the request"),
                CheckStatus::Unknown,
            ),
        ] {
            let client = mock_client(move |request| match request.uri().path() {
                "/api/v1/namespaces/team/pods" => response.clone(),
                _ => status(403, "cannot create pods in the namespace default"),
            });
            let [gates, _] = check(&client, None, "team").await;
            assert_eq!(gates.result, expected, "{}", gates.found);
            assert!(!gates.found.contains("default"), "{}", gates.found);
        }
    }

    #[test]
    fn third_party_webhooks_and_policies_are_distinguished() {
        let mesh = forbidden("failed calling webhook \"inject.mesh.example\": timeout");
        assert_eq!(evaluate_gates("default", "", Some(9443), mesh).remedy, None);
        let site = evaluate_guards(denied("site-rules", "the label team is missing"));
        assert_eq!(site.result, CheckStatus::Unknown);
    }

    fn pod(labels: &str) -> Result<Pod, Error> {
        let gates = json!([{"name": "sluice.dev/slots"}]);
        let pod = json!({"metadata": {"labels": {labels: "true"}}, "spec": {"containers": [], "schedulingGates": gates}});
        Ok(serde_json::from_value(pod).unwrap())
    }

    #[test]
    fn server_response_determines_check_status() {
        let webhook = "Internal error occurred: failed calling webhook \"gate.sluice.dev\"";
        for (response, result, remedy) in [
            (pod("sluice.dev/managed"), CheckStatus::Ok, ""),
            (pod("app"), CheckStatus::Failed, "admission.policy=auto"),
            (
                Ok(Pod::default()),
                CheckStatus::Failed,
                "admission.policy=auto",
            ),
            (forbidden(webhook), CheckStatus::Failed, "port 9443"),
            (
                forbidden(webhook),
                CheckStatus::Failed,
                "controller.hostNetwork",
            ),
            (
                denied("ops-sluice-request", "… schedulingGates: …"),
                CheckStatus::Failed,
                "=auto",
            ),
            (forbidden("pods is forbidden"), CheckStatus::Unknown, ""),
        ] {
            let finding = evaluate_gates("default", "", Some(9443), response);
            assert_eq!(finding.result, result, "{finding:?}");
            assert!(finding.remedy.unwrap_or_default().contains(remedy));
        }
        for (response, result) in [
            (
                forbidden("ValidatingAdmissionPolicy 'sluice-request' …"),
                CheckStatus::Ok,
            ),
            (Ok(Pod::default()), CheckStatus::Failed),
            (forbidden("pods is forbidden"), CheckStatus::Unknown),
        ] {
            assert_eq!(evaluate_guards(response).result, result);
        }
    }
}
