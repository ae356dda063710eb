//! Read-only check that the release's admission policies are enforced.
//!
//! While a policy is missing, pods may run without their slots and users can edit the controller's
//! records. The controller reports this in its log and in the `Unguarded` condition of every limit,
//! and `sweep` runs more often to find pods that admission missed. Tested by
//! `tests/it/scenarios/unguarded.rs`.

use std::collections::BTreeSet;
use std::time::Duration;

use kube::api::{Api, ApiResource, DynamicObject, ListParams};
use kube::core::GroupVersionKind;
use serde_json::Value;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tracing::{info, warn};

use super::config::POLICY_CHECK_INTERVAL;
use super::kube_transport::SharedTransport;
use super::transport::{Failure, Kind, Object};
use super::watches::DriverMessage;
use super::wire::failure;
use crate::ledger::{Command, Name};

/// Grace period after startup during which missing policies cause no warning: an install creates
/// them after the Deployment.
const INSTALL_GRACE: Duration = Duration::from_secs(10);

/// Checks the `expected` policies periodically and reports missing ones to the ledger. Sets
/// `unguarded` while any is missing.
pub(super) async fn check_periodically(
    transport: SharedTransport,
    expected: Vec<Name>,
    driver: mpsc::Sender<DriverMessage>,
    unguarded: watch::Sender<bool>,
) {
    let mut reported: Option<String> = None;
    let mut readable = true;
    let mut logged = String::new();
    let warn_from = Instant::now() + INSTALL_GRACE;
    loop {
        match transport.list(Kind::Policy, None).await {
            Ok(found) => {
                readable = true;
                let missing = missing(&expected, &found);
                if Instant::now() < warn_from {
                    if reported.is_none() && !missing.is_empty() {
                        info!(%missing, "waiting for admission policies to be installed");
                    }
                } else if logged != missing {
                    log_missing(&missing);
                    logged.clone_from(&missing);
                }
                if reported.as_ref() != Some(&missing) {
                    unguarded.send_replace(!missing.is_empty());
                    let missing = missing.as_str().into();
                    let command = Command::GuardsSeen { missing };
                    if driver.send(DriverMessage::Command(command)).await.is_err() {
                        return;
                    }
                }
                reported = Some(missing);
            }
            Err(failure) if readable => {
                readable = false;
                warn!(%failure, "failed to read admission policies; their removal will not be detected");
            }
            Err(_) => {}
        }
        tokio::time::sleep(POLICY_CHECK_INTERVAL).await;
    }
}

fn log_missing(missing: &str) {
    if missing.is_empty() {
        info!("all admission policies are in force again");
    } else {
        warn!(
            %missing,
            "admission policies are not in force, so pods may run without their slots; install or upgrade the chart"
        );
    }
}

/// Returns a comma-separated list of the expected policies that were not found.
fn missing(expected: &[Name], found: &[Object]) -> String {
    let is_present = |name: &Name| found.iter().any(|it| *it == Object::Policy(name.clone()));
    let missing = expected.iter().filter(|name| !is_present(name));
    missing.map(Name::as_str).collect::<Vec<_>>().join(", ")
}

/// Lists the enforced admission policies. Reads from the API server's cache because this runs every
/// few seconds.
pub(super) async fn list_enforced(client: &kube::Client) -> Result<Vec<Object>, Failure> {
    let params = ListParams::default().match_any();
    let mut found = Vec::new();
    for kind in ["ValidatingAdmissionPolicy", "MutatingAdmissionPolicy"] {
        let api = |kind: &str| -> Api<DynamicObject> {
            let kind = GroupVersionKind::gvk("admissionregistration.k8s.io", "v1", kind);
            Api::all_with(client.clone(), &ApiResource::from_gvk(&kind))
        };
        let policies = match api(kind).list_metadata(&params).await.map_err(failure) {
            Ok(policies) => policies,
            // Older servers do not have mutating policies.
            Err(Failure::NotFound(_)) => continue,
            Err(failure) => return Err(failure),
        };
        let names = policies.items.into_iter().filter_map(|it| it.metadata.name);
        let names: BTreeSet<String> = names.collect();
        let bindings = api(&format!("{kind}Binding")).list(&params).await;
        let bindings = bindings.map_err(failure)?.items;
        let bound = bindings.iter().filter_map(|it| enforced_policy(&it.data));
        let bound = bound.filter(|policy| names.contains(*policy));
        found.extend(bound.map(|policy| Object::Policy(policy.into())));
    }
    Ok(found)
}

/// Returns the name of the policy that `binding` fully enforces.
///
/// Returns `None` if the binding narrows the policy's match, has parameters, or only warns or
/// audits instead of denying.
fn enforced_policy(binding: &Value) -> Option<&str> {
    let at = |pointer: &str| binding.pointer(pointer);
    let actions = at("/spec/validationActions").and_then(Value::as_array);
    let denies = actions.is_none_or(|actions| actions.iter().any(|it| it == "Deny"));
    let is_unrestricted = at("/spec/matchResources").is_none() && at("/spec/paramRef").is_none();
    let policy = at("/spec/policyName").and_then(Value::as_str);
    policy.filter(|_| denies && is_unrestricted)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn partial_or_non_denying_binding_is_ignored() {
        let spec = json!({"policyName": "p", "validationActions": ["Deny"]});
        let with = |name: &str, value: Value| {
            let mut spec = spec.clone();
            spec[name] = value;
            enforced_policy(&json!({"spec": spec})).map(str::to_owned)
        };
        assert_eq!(with("policyName", "p".into()).as_deref(), Some("p"));
        assert_eq!(
            enforced_policy(&json!({"spec": {"policyName": "gate"}})),
            Some("gate")
        );
        assert_eq!(with("validationActions", json!(["Audit", "Warn"])), None);
        assert_eq!(
            with("matchResources", json!({"namespaceSelector": {}})),
            None
        );
        assert_eq!(with("paramRef", json!({"name": "x"})), None);
    }

    #[test]
    fn missing_policies_are_named() {
        let expected = ["gate", "guard", "request"].map(Name::from);
        let found = [
            Object::Policy("guard".into()),
            Object::Policy("foreign".into()),
        ];
        assert_eq!(missing(&expected, &found), "gate, request");
        assert_eq!(missing(&[], &found), "");
    }
}
