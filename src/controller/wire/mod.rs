//! The layer below `lists` and `kube_transport`: URL paths, event manifests, error classification and
//! watch event conversion.

pub(super) mod short_watch;
pub(super) mod watch_backoff;

use std::time::Duration;

use futures::stream::{BoxStream, StreamExt};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::core::Status;
use kube::runtime::watcher;
use serde_json::{Value, json};

use crate::api::names;
use crate::apiserver::{FailedRequest, Outcome, classify, retry_after};
use crate::controller::translate;
use crate::controller::translate::event::{old_pods_annotation, related};
use crate::controller::transport::{Address, Failure, Kind, NewEvent, Object, Regarding, Watched};
use crate::election::{self, LeaseNews, LeaseObject};
use crate::ledger::LimitKind;

pub(in crate::controller) fn event_manifest(event: &NewEvent) -> Value {
    let (kind, name, uid) = match &event.regarding {
        Regarding::Request(kind, name, uid) => (Kind::from(*kind), name, uid),
        Regarding::Limit(key, uid) => (Kind::from(key.kind), &key.name, uid),
        Regarding::Lease(name, uid) => (Kind::Lease, name, uid),
    };
    let of = resource(kind);
    let mut manifest = json!({
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": {
            "name": event.name(),
            "namespace": event.namespace.as_str(),
        },
        "eventTime": event.time.timestamp(),
        "reportingController": names::REPORTER,
        "reportingInstance": "sluice",
        "action": if event.warning { "Warn" } else { "Inform" },
        "reason": event.reason,
        "regarding": {
            "apiVersion": of.api_version, "kind": of.kind,
            "namespace": event.namespace.as_str(), "name": name.as_str(), "uid": uid.as_str(),
        },
        "note": event.note,
        "type": if event.warning { "Warning" } else { "Normal" },
    });

    if let Some(limit) = &event.limit {
        manifest["related"] = json!(related(limit));
    }
    if let Some(pods) = &event.old_pods {
        manifest["metadata"]["annotations"] = json!({names::OLD_PODS: old_pods_annotation(pods)});
    }
    manifest
}

/// Converts kube watcher events to [`Watched`], retaining only what `read` extracts from each
/// object.
pub(in crate::controller) fn watched<K: Send + 'static>(
    events: impl futures::Stream<Item = watcher::Result<watcher::Event<K>>> + Send + 'static,
    read: impl Fn(K) -> Result<Object, String> + Send + 'static,
) -> BoxStream<'static, Watched> {
    let convert = move |object, wrap: fn(Object) -> Watched| match read(object) {
        Ok(object) => wrap(object),
        Err(why) => Watched::Broken(why),
    };
    events
        .map(move |event| match event {
            Ok(watcher::Event::Init) => Watched::Listing,
            Ok(watcher::Event::InitApply(object)) => convert(object, Watched::Listed),
            Ok(watcher::Event::InitDone) => Watched::ListEnd,
            Ok(watcher::Event::Apply(object)) => convert(object, Watched::Seen),
            Ok(watcher::Event::Delete(object)) => convert(object, Watched::Gone),
            Err(error) if watch_backoff::status(&error).is_some_and(is_denial) => {
                Watched::Denied(error.to_string())
            }
            Err(error) => Watched::Broken(error.to_string()),
        })
        .boxed()
}

/// A resource type that can be listed and watched.
pub(crate) trait Listable:
    kube::Resource<DynamicType = ApiResource, Scope = kube::core::DynamicResourceScope>
    + Clone
    + serde::de::DeserializeOwned
    + std::fmt::Debug
    + Send
    + 'static
{
}

impl<K> Listable for K where
    K: kube::Resource<DynamicType = ApiResource, Scope = kube::core::DynamicResourceScope>
        + Clone
        + serde::de::DeserializeOwned
        + std::fmt::Debug
        + Send
        + 'static
{
}

/// Fails a request that has not completed within `timeout`.
pub(in crate::controller) async fn responds_within<T>(
    timeout: Duration,
    request: impl Future<Output = kube::Result<T>>,
) -> kube::Result<T> {
    let timed_out = |_| kube::Error::Service(format!("no response within {timeout:?}").into());
    tokio::time::timeout(timeout, request)
        .await
        .map_err(timed_out)?
}

/// Parses a Lease from a response.
pub(in crate::controller) fn lease(value: Value) -> Result<LeaseObject, Failure> {
    election::read(value).map_err(|unreadable| Failure::Unknown(unreadable.to_string()))
}

/// Converts kube watcher events to [`LeaseNews`].
///
/// An event that does not carry the Lease's new state becomes [`LeaseNews::Doubt`], which makes the
/// election read the Lease.
pub(in crate::controller) fn lease_events(
    events: impl futures::Stream<Item = watcher::Result<watcher::Event<DynamicObject>>> + Send + 'static,
) -> BoxStream<'static, LeaseNews> {
    let convert = |object: DynamicObject| {
        let value = serde_json::to_value(object).unwrap_or(Value::Null);
        election::read(value).map_or(LeaseNews::Doubt, LeaseNews::Seen)
    };
    let update = events.filter_map(move |event| {
        let update = match event {
            Ok(watcher::Event::InitApply(object) | watcher::Event::Apply(object)) => {
                Some(convert(object))
            }
            Ok(watcher::Event::Init | watcher::Event::Delete(_)) => Some(LeaseNews::Doubt),
            Ok(watcher::Event::InitDone) | Err(_) => None,
        };
        std::future::ready(update)
    });
    update.boxed()
}

pub(in crate::controller) fn namespace(object: DynamicObject) -> Object {
    let name = object.metadata.name.unwrap_or_default().into();
    Object::Namespace(name, translate::label_map(object.metadata.labels))
}

/// Returns whether an administrator has confirmed, with the out-of-service taint, that nothing is
/// running on the node.
///
/// Like Kubernetes, this ignores the taint while the node is ready: it may be left over from a
/// repair, and is then no evidence about the pods running there now.
pub(in crate::controller) fn is_out_of_service(node: &Value) -> bool {
    let list = |path| node.pointer(path).and_then(Value::as_array);
    let mut taints = list("/spec/taints").into_iter().flatten();
    let mut conditions = list("/status/conditions").into_iter().flatten();
    taints.any(|taint| taint["key"] == "node.kubernetes.io/out-of-service")
        && !conditions
            .any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

pub(in crate::controller) fn limit_kind(kind: Kind) -> LimitKind {
    if kind == Kind::Lock {
        LimitKind::Lock
    } else {
        LimitKind::Limit
    }
}

pub(in crate::controller) fn resource(kind: Kind) -> ApiResource {
    let (group, kind, plural) = match kind {
        Kind::Limit => (names::GROUP, "ConcurrencyLimit", "concurrencylimits"),
        Kind::Lock => (names::GROUP, "Lock", "locks"),
        Kind::Claim => (names::GROUP, "SlotClaim", "slotclaims"),
        Kind::Job => ("batch", "Job", "jobs"),
        Kind::Pod => ("", "Pod", "pods"),
        Kind::Namespace => ("", "Namespace", "namespaces"),
        Kind::Node => ("", "Node", "nodes"),
        Kind::Lease => ("coordination.k8s.io", "Lease", "leases"),
        Kind::Policy => (
            "admissionregistration.k8s.io",
            "ValidatingAdmissionPolicy",
            "validatingadmissionpolicies",
        ),
    };

    let is_ours = group == names::GROUP;
    let version = if is_ours { names::VERSION } else { "v1" };
    let kind = GroupVersionKind::gvk(group, version, kind);
    ApiResource::from_gvk_with_plural(&kind, plural)
}

pub(in crate::controller) fn path(at: &Address) -> String {
    format!("{}/{}", collection(at), at.name)
}

/// Returns the path of the object's collection, used to create it.
pub(in crate::controller) fn collection(at: &Address) -> String {
    let resource = resource(at.kind);
    let root = if resource.group.is_empty() {
        "/api"
    } else {
        "/apis"
    };
    let version = &resource.api_version;
    let plural = &resource.plural;
    match &at.namespace {
        Some(namespace) => format!("{root}/{version}/namespaces/{namespace}/{plural}"),
        None => format!("{root}/{version}/{plural}"),
    }
}

/// Awaits a response, failing with [`Failure::Unknown`] after `timeout`.
pub(in crate::controller) async fn within<T>(
    timeout: Duration,
    response: impl Future<Output = T>,
) -> Result<T, Failure> {
    tokio::time::timeout(timeout, response)
        .await
        .map_err(|_| Failure::Unknown(format!("timed out after {timeout:?}")))
}

/// Classifies an error by whether the request was applied.
pub(in crate::controller) fn failure(error: kube::Error) -> Failure {
    let FailedRequest {
        outcome,
        code,
        message,
        ..
    } = classify(&error);
    // Webhooks run before anything is persisted, so this 500 is a definite rejection.
    if code == Some(500) && message.contains("failed calling webhook") {
        return Failure::Refused(message);
    }

    match outcome {
        Outcome::NotFound => Failure::NotFound(message),
        Outcome::Exists | Outcome::Conflict => Failure::Conflict(message),
        Outcome::Invalid => Failure::Invalid(message),
        Outcome::Forbidden(_) | Outcome::Rejected => Failure::Refused(message),
        Outcome::Busy => Failure::Busy(message),
        Outcome::Unknown => Failure::Unknown(message),
    }
}

/// Waits for the `Retry-After` delay of an error, if it has one.
///
/// The request holds its in-flight permit while waiting, which reduces the load on the server.
pub(in crate::controller) async fn wait_for_retry(error: &kube::Error) {
    if let kube::Error::Api(status) = error
        && let Some(delay) = retry_after(status)
    {
        // `Retry-After` is in whole seconds; jitter avoids a thundering herd.
        tokio::time::sleep(delay.mul_f64(1.0 + fastrand::f64() / 4.0)).await;
    }
}

/// Classifies the error of a list, after its `Retry-After` delay.
///
/// A caller may skip a kind that the controller does not have permission to list. So a list is
/// [`Failure::Refused`] only by the API server's authorizer.
pub(in crate::controller) async fn after_retry_delay(error: kube::Error) -> Failure {
    wait_for_retry(&error).await;
    let is_denied = matches!(&error, kube::Error::Api(status) if is_denial(status));
    match failure(error) {
        Failure::Refused(message) if !is_denied => Failure::Unknown(message),
        failure => failure,
    }
}

/// Returns `true` for a response of the API server's authorizer. Unlike a proxy, it names the kind.
fn is_denial(status: &Status) -> bool {
    status.code == 403
        && status
            .details
            .as_ref()
            .is_some_and(|details| !details.kind.is_empty())
}

/// Rejects an object without a UID. Any JSON document parses as one, such as a proxy's login
/// prompt, and the ledger would take it for a replacement of the object that it requested.
pub(in crate::controller) fn identified(object: Object) -> Result<Object, Failure> {
    let uid = match &object {
        Object::Limit(limit) => &limit.uid,
        Object::Request(view) => &view.uid,
        Object::Namespace(..) | Object::Node { .. } | Object::Policy(_) | Object::Other => {
            return Ok(object);
        }
    };
    if uid.as_str().is_empty() {
        let why = "the response is not a Kubernetes object";
        return Err(Failure::Unknown(why.to_owned()));
    }
    Ok(object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn out_of_service_taint_is_ignored_on_a_ready_node() {
        let taint = "node.kubernetes.io/out-of-service";
        for (key, ready, expected) in [
            (taint, "False", true),
            (taint, "Unknown", true),
            (taint, "True", false),
            ("node.kubernetes.io/unreachable", "Unknown", false),
        ] {
            let conditions = json!([{"type": "DiskPressure", "status": "True"}, {"type": "Ready", "status": ready}]);
            let node = json!({"spec": {"taints": [{"key": "a"}, {"key": key}]}, "status": {"conditions": conditions}});
            assert_eq!(is_out_of_service(&node), expected, "{key} {ready}");
        }
        assert!(is_out_of_service(
            &json!({"spec": {"taints": [{"key": taint}]}})
        ));
        assert!(!is_out_of_service(&json!({})));
    }
}
