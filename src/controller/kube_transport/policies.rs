//! Reads and watches admission policies and their bindings.

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, future};
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject, ListParams, ObjectMeta};
use kube::core::GroupVersionKind;
use kube::runtime::watcher::{self, Config, Error, Event};
use serde_json::Value;

use crate::apiserver;
use crate::client::convert;
use crate::controller::config::IDLE_WATCH_SECONDS;
use crate::controller::lists;
use crate::controller::translate::{MetaOnly, ParseGuard};
use crate::controller::transport::{Failure, Object, Policy};
use crate::controller::wire::short_watch::WatchSeconds;
use crate::controller::wire::{Listable, after_retry_delay};
use crate::ledger::{Micros, Name};

const VALIDATING: &str = "ValidatingAdmissionPolicy";
const MUTATING: &str = "MutatingAdmissionPolicy";
/// The chart's annotation for [`Policy::excluded_namespaces`], with comma-separated names.
const EXCLUDED_NAMESPACES: &str = "sluice.dev/excluded-namespaces";

fn api<K: Listable>(client: &Client, kind: &str) -> Api<K> {
    let kind = GroupVersionKind::gvk("admissionregistration.k8s.io", "v1", kind);
    Api::all_with(client.clone(), &ApiResource::from_gvk(&kind))
}

/// Yields when a policy or binding changes. It also yields for each watch error, so that a
/// controller without permission to watch them falls back to polling.
pub(super) fn changes(client: &Client) -> BoxStream<'static, ()> {
    stream::select_all(
        [VALIDATING, MUTATING]
            .into_iter()
            .flat_map(|kind| [kind.to_owned(), format!("{kind}Binding")])
            .map(|kind| changes_of(client, &kind)),
    )
    .boxed()
}

/// Ends if the server does not have the kind, as older ones do not have mutating policies.
fn changes_of(client: &Client, kind: &str) -> BoxStream<'static, ()> {
    let api: Api<ParseGuard<MetaOnly>> = api(client, kind);
    let seconds = WatchSeconds::fixed(IDLE_WATCH_SECONDS);
    lists::watch_newest(api.clone(), Config::default(), seconds)
        .filter(|event| future::ready(!matches!(event, Ok(Event::Init | Event::InitApply(_)))))
        .then(move |event| is_served(api.clone(), event))
        .take_while(|is_served| future::ready(*is_served))
        .map(drop)
        .boxed()
}

async fn is_served<K: Listable>(api: Api<K>, event: watcher::Result<Event<K>>) -> bool {
    let Err(Error::InitialListFailed(error)) = event else {
        return true;
    };
    let path = api.resource_url().to_owned();
    !apiserver::is_unserved(&api.into_client(), &path, &error).await
}

/// Lists the enforced admission policies. The lists are consistent, because a cache could predate
/// the change that triggered the check.
pub(super) async fn list_enforced(client: &Client) -> Result<Vec<Object>, Failure> {
    let validating = list_enforced_of(client, VALIDATING);
    let mutating = list_enforced_of(client, MUTATING);
    match future::try_join(validating, mutating).await {
        Ok((validating, mutating)) => Ok([validating, mutating].concat()),
        Err(error) => Err(after_retry_delay(error).await),
    }
}

async fn list_enforced_of(client: &Client, kind: &str) -> kube::Result<Vec<Object>> {
    let params = ListParams::default();
    let policy_api: Api<DynamicObject> = api(client, kind);
    let policies = match policy_api.list_metadata(&params).await {
        Ok(policies) => policies.items,
        Err(error) => {
            if apiserver::is_unserved(client, policy_api.resource_url(), &error).await {
                return Ok(Vec::new());
            }
            return Err(error);
        }
    };

    let binding_api: Api<DynamicObject> = api(client, &format!("{kind}Binding"));
    let mut enforced = Vec::new();
    for binding in binding_api.list(&params).await? {
        let Some(name) = enforced_policy(&binding.data) else {
            continue;
        };
        if let Some(policy) = policies
            .iter()
            .map(|policy| &policy.metadata)
            .find(|metadata| metadata.name.as_deref() == Some(name))
        {
            enforced.push(Object::Policy(summary(name, policy, &binding.metadata)));
        }
    }
    Ok(enforced)
}

fn summary(name: &str, policy: &ObjectMeta, binding: &ObjectMeta) -> Policy {
    let excluded = policy
        .annotations
        .as_ref()
        .and_then(|annotations| annotations.get(EXCLUDED_NAMESPACES));
    Policy {
        name: name.into(),
        revision: format!("{} {}", revision(policy), revision(binding)),
        created: created(policy).max(created(binding)),
        excluded_namespaces: excluded
            .map(|list| list.split_terminator(',').map(Name::from).collect()),
    }
}

/// Unlike `resourceVersion`, this ignores changes of the labels and the status.
fn revision(object: &ObjectMeta) -> String {
    let uid = object.uid.as_deref().unwrap_or_default();
    format!("{uid}/{}", object.generation.unwrap_or_default())
}

fn created(object: &ObjectMeta) -> Micros {
    let created = object.creation_timestamp.as_ref();
    created
        .and_then(|time| convert::micros(time.0))
        .unwrap_or_default()
}

/// Returns the name of the policy that `binding` fully enforces.
///
/// Returns `None` if the binding narrows the policy's match, has parameters, or only warns or
/// audits instead of denying.
fn enforced_policy(binding: &Value) -> Option<&str> {
    let at = |pointer: &str| binding.pointer(pointer);
    let actions = at("/spec/validationActions").and_then(Value::as_array);
    let denies = actions.is_none_or(|actions| actions.iter().any(|action| action == "Deny"));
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
}
