//! Read-only check that the release's admission policies are enforced.
//!
//! While a policy is missing, pods may run without their slots and users can edit the controller's
//! records. The controller reports this in its log and in the `Unguarded` condition of every limit,
//! and `sweep` runs more often to find pods that admission missed. Tested by
//! `tests/it/scenarios/unguarded.rs`.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, future};
use kube::api::{Api, ApiResource, DynamicObject, ListParams};
use kube::core::GroupVersionKind;
use kube::runtime::watcher::{Config, Error, Event};
use serde_json::Value;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tracing::{info, warn};

use super::config::{IDLE_WATCH_SECONDS, POLICY_CHECK_INTERVAL, POLICY_RESYNC_INTERVAL};
use super::kube_transport::SharedTransport;
use super::lists;
use super::short_watch::WatchSeconds;
use super::translate::{MetaOnly, ParseGuard};
use super::transport::{Failure, Kind, Object};
use super::watches::ReconcilerMessage;
use super::wire::{Listable, failure};
use crate::ledger::{Command, Name};

/// Grace period after startup during which missing policies cause no warning: an install creates
/// them after the Deployment.
const INSTALL_GRACE: Duration = Duration::from_secs(10);
const POLICY_KINDS: [&str; 2] = ["ValidatingAdmissionPolicy", "MutatingAdmissionPolicy"];
/// The maximum number of changes that are merged into one check.
const MERGED_CHANGES_MAX: usize = 256;

/// Checks the `expected` policies after each change, and reports missing ones to the ledger.
/// Sets `unguarded` while any is missing.
pub(super) async fn check_periodically(
    transport: SharedTransport,
    expected: Vec<Name>,
    reconciler: mpsc::Sender<ReconcilerMessage>,
    unguarded: watch::Sender<bool>,
) {
    let mut reported: Option<String> = None;
    let mut readable = true;
    let mut logged = String::new();
    let warn_from = Instant::now() + INSTALL_GRACE;
    let mut changes = transport.policy_changes().ready_chunks(MERGED_CHANGES_MAX);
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
                    if reconciler
                        .send(ReconcilerMessage::Command(command))
                        .await
                        .is_err()
                    {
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
        // Keep polling until the last result has been read and logged.
        if readable && reported.as_ref() == Some(&logged) {
            let _ = tokio::time::timeout(POLICY_RESYNC_INTERVAL, changes.next()).await;
        }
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

fn api<K: Listable>(client: &kube::Client, kind: &str) -> Api<K> {
    let kind = GroupVersionKind::gvk("admissionregistration.k8s.io", "v1", kind);
    Api::all_with(client.clone(), &ApiResource::from_gvk(&kind))
}

/// Yields when a policy or binding changes. It also yields for each watch error, so that a
/// controller without permission to watch them falls back to polling.
pub(super) fn changes(client: &kube::Client) -> BoxStream<'static, ()> {
    let kinds = POLICY_KINDS
        .into_iter()
        .flat_map(|kind| [kind.to_owned(), format!("{kind}Binding")]);
    let watches = kinds.map(|kind| {
        let api: Api<ParseGuard<MetaOnly>> = api(client, &kind);
        let seconds = WatchSeconds::fixed(IDLE_WATCH_SECONDS);
        // Older servers do not have mutating policies.
        lists::watch_newest(api, Config::default(), seconds)
            .take_while(|event| future::ready(!event.as_ref().is_err_and(is_not_served)))
    });
    stream::select_all(watches)
        .filter(|event| future::ready(!matches!(event, Ok(Event::Init | Event::InitApply(_)))))
        .map(drop)
        .boxed()
}

fn is_not_served(error: &Error) -> bool {
    matches!(error, Error::InitialListFailed(kube::Error::Api(status)) if status.code == 404)
}

/// Lists the enforced admission policies. The lists are consistent, because a cache could predate
/// the change that triggered the check.
pub(super) async fn list_enforced(client: &kube::Client) -> Result<Vec<Object>, Failure> {
    let params = ListParams::default();
    let api = |kind: &str| api::<DynamicObject>(client, kind);
    let mut found = Vec::new();
    for kind in POLICY_KINDS {
        let policies = match api(kind).list_metadata(&params).await {
            Ok(policies) => policies,
            // Older servers do not have mutating policies.
            Err(kube::Error::Api(status)) if status.code == 404 => continue,
            Err(error) => return Err(failure(error)),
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
    if denies && is_unrestricted {
        policy
    } else {
        None
    }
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
