//! The HTTP interface of the in-memory API server.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, future};
use http::{Method, Response};
use hyper::body::Bytes;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::scenario::NAMESPACE;
use super::store::{Change, Store};

/// A response body. Each event of a watch is one chunk.
pub(super) type Chunks = BoxStream<'static, Bytes>;

/// The kinds that discovery lists for every API group. Mutating policies are not served.
const SERVED: [&str; 11] = [
    "concurrencylimits",
    "locks",
    "slotclaims",
    "jobs",
    "leases",
    "events",
    "priorityclasses",
    "selfsubjectreviews",
    "mutatingwebhookconfigurations",
    "validatingadmissionpolicies",
    "validatingadmissionpolicybindings",
];

/// A parsed request.
pub(super) struct ApiRequest {
    pub(super) method: Method,
    /// Empty for discovery.
    pub(super) plural: String,
    pub(super) name: String,
    query: Vec<(String, String)>,
    body: Value,
}

impl ApiRequest {
    pub(super) fn parse(head: &http::request::Parts, body: &[u8]) -> Self {
        let segments: Vec<&str> = head.uri.path().split('/').skip(1).collect();
        let rest = match segments.as_slice() {
            ["api", _, rest @ ..] | ["apis", _, _, rest @ ..] => rest,
            _ => &[],
        };
        let rest = if rest.len() > 2 && rest[0] == "namespaces" {
            &rest[2..]
        } else {
            rest
        };
        let query = head.uri.query().unwrap_or_default();
        Self {
            method: head.method.clone(),
            plural: rest.first().copied().unwrap_or_default().to_owned(),
            name: rest.get(1).copied().unwrap_or_default().to_owned(),
            query: form_urlencoded::parse(query.as_bytes())
                .into_owned()
                .collect(),
            body: serde_json::from_slice(body).unwrap_or_default(),
        }
    }

    /// Returns the HTTP method, or the way in which a collection is read.
    pub(super) fn verb(&self) -> &str {
        if self.method != Method::GET || self.plural.is_empty() || !self.name.is_empty() {
            self.method.as_str()
        } else if self.parameter("sendInitialEvents") == "true" {
            "STREAM"
        } else if self.parameter("watch") == "true" {
            "WATCH"
        } else {
            "LIST"
        }
    }

    fn parameter(&self, name: &str) -> &str {
        let found = self.query.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value)
    }

    fn selects(&self, object: &Value) -> bool {
        let label = |key: &str| object["metadata"]["labels"][key].as_str();
        let field = |path: &str| path.split('.').fold(object, |it, key| &it[key]).as_str();
        matches_selector(self.parameter("labelSelector"), label)
            && matches_selector(self.parameter("fieldSelector"), field)
    }
}

fn matches_selector<'a>(selector: &str, value_of: impl Fn(&str) -> Option<&'a str>) -> bool {
    selector.split_terminator(',').all(|term| {
        if let Some((key, value)) = term.split_once("!=") {
            value_of(key) != Some(value)
        } else if let Some((key, value)) = term.split_once('=') {
            value_of(key) == Some(value)
        } else if let Some(key) = term.strip_prefix('!') {
            value_of(key).is_none()
        } else {
            value_of(term).is_some()
        }
    })
}

pub(super) fn respond(store: &Arc<Mutex<Store>>, request: ApiRequest) -> Response<Chunks> {
    if request.plural.starts_with("mutatingadmission") {
        let message = "the server could not find the requested resource";
        let status = json!({"kind": "Status", "code": 404, "reason": "NotFound", "message": message,
            "details": {}});
        return json_response(404, &status);
    }
    if matches!(request.verb(), "STREAM" | "WATCH") {
        return Response::new(watch(Arc::clone(store), request));
    }

    match unary(&mut store.lock().unwrap(), &request) {
        Ok(body) => json_response(200, &body),
        Err((code, reason)) => {
            let status = json!({"kind": "Status", "code": code, "reason": reason, "message": reason,
                "details": {"kind": request.plural, "name": request.name}});
            json_response(code, &status)
        }
    }
}

fn json_response(code: u16, body: &Value) -> Response<Chunks> {
    let body = stream::iter([Bytes::from(body.to_string())]).boxed();
    Response::builder().status(code).body(body).unwrap()
}

/// A status code and its reason.
type Rejection = (u16, &'static str);

fn unary(store: &mut Store, request: &ApiRequest) -> Result<Arc<Value>, Rejection> {
    let plural = request.plural.as_str();
    if plural.is_empty() {
        let resources = SERVED.map(|name| json!({"name": name}));
        return Ok(json!({"resources": resources}).into());
    }
    if request.verb() == "LIST" {
        let selected = store.all(plural).filter(|it| request.selects(it));
        let items: Vec<&Value> = selected.map(AsRef::as_ref).collect();
        let metadata = json!({"resourceVersion": store.log.len().to_string()});
        let list =
            json!({"apiVersion": "v1", "kind": "List", "metadata": metadata, "items": items});
        return Ok(list.into());
    }
    if plural == "selfsubjectreviews" {
        return Ok(json!({"status": {"userInfo": {"username": "user"}}}).into());
    }
    if request.method == Method::POST {
        let name = request.body["metadata"]["name"].as_str().unwrap();
        if store.get(plural, name).is_some() {
            return Err((409, "AlreadyExists"));
        }
        let mut object = request.body.clone();
        object["metadata"]["namespace"] = json!(NAMESPACE);
        return Ok(store.create(plural, object));
    }

    let stored = store.get(plural, &request.name).ok_or((404, "NotFound"))?;
    let require_version = |conditions: &Value| {
        if conditions["resourceVersion"] == stored["metadata"]["resourceVersion"] {
            Ok(())
        } else {
            Err((409, "Conflict"))
        }
    };
    match request.method {
        Method::PUT => {
            require_version(&request.body["metadata"])?;
            let mut object = Value::clone(&stored);
            if plural == "leases" {
                object["metadata"]["annotations"] = request.body["metadata"]["annotations"].clone();
                object["spec"] = request.body["spec"].clone();
            } else {
                object["status"] = request.body["status"].clone();
            }
            Ok(store.put(plural, object))
        }
        Method::PATCH => {
            let object = patched(&stored, &request.body).ok_or((422, "Invalid"))?;
            Ok(store.put(plural, object))
        }
        Method::DELETE => {
            let preconditions = request.body["preconditions"].as_object();
            let mut preconditions = preconditions.into_iter().flatten();
            if preconditions.any(|(field, value)| stored["metadata"][field] != *value) {
                return Err((409, "Conflict"));
            }
            store.delete(plural, &request.name);
            Ok(stored)
        }
        _ => Ok(stored),
    }
}

/// Applies a JSON patch. As in Kubernetes, a test for `null` accepts a missing key.
fn patched(object: &Value, operations: &Value) -> Option<Value> {
    let mut object = object.clone();
    for operation in operations.as_array()? {
        if operation["op"] != "test" {
            let operation = serde_json::from_value(operation.clone()).unwrap();
            json_patch::patch(&mut object, &[operation]).ok()?;
            continue;
        }
        let found = object.pointer(operation["path"].as_str()?);
        if *found.unwrap_or(&Value::Null) != operation["value"] {
            return None;
        }
    }
    Some(object)
}

/// Streams the initial events if they are requested, then all changes until the timeout.
fn watch(store: Arc<Mutex<Store>>, request: ApiRequest) -> Chunks {
    let seconds = request.parameter("timeoutSeconds").parse().unwrap_or(1_800);
    let deadline = Instant::now() + Duration::from_secs(seconds);
    let locked = store.lock().unwrap();
    let mut version = locked.log.len();
    let mut initial = Vec::new();
    if request.verb() == "STREAM" {
        let selected = locked.all(&request.plural).filter(|it| request.selects(it));
        initial.extend(selected.map(|object| event("ADDED", object)));
        let metadata = json!({"resourceVersion": version.to_string(),
            "annotations": {"k8s.io/initial-events-end": "true"}});
        let bookmark = json!({"apiVersion": "v1", "kind": "Bookmark", "metadata": metadata});
        initial.push(event("BOOKMARK", &bookmark));
    } else if let Ok(requested) = request.parameter("resourceVersion").parse() {
        version = requested;
    }
    let changed = locked.changed.subscribe();
    drop(locked);

    let wakeups = stream::unfold(changed, move |mut changed| async move {
        timeout_at(deadline, changed.changed()).await.ok()?.ok()?;
        Some(((), changed))
    });
    let changes = stream::once(future::ready(())).chain(wakeups);
    let changes = changes.flat_map(move |()| {
        let store = store.lock().unwrap();
        let unsent = store.log.iter().zip(1..).skip(version);
        let events = unsent.filter_map(|(change, at)| change_event(&request, change, at));
        let events: Vec<Bytes> = events.collect();
        version = store.log.len();
        stream::iter(events)
    });
    stream::iter(initial).chain(changes).boxed()
}

/// Returns the event that a watch receives for a change. An object that it no longer selects is
/// reported as deleted.
fn change_event(request: &ApiRequest, change: &Change, version: usize) -> Option<Bytes> {
    if change.plural != request.plural {
        return None;
    }
    let before = change.before.as_ref().filter(|it| request.selects(it));
    let after = change.after.as_ref().filter(|it| request.selects(it));
    match (before, after) {
        (None, None) => None,
        (None, Some(after)) => Some(event("ADDED", after)),
        (Some(_), Some(after)) => Some(event("MODIFIED", after)),
        (Some(before), None) => {
            let mut last = Value::clone(before);
            last["metadata"]["resourceVersion"] = json!(version.to_string());
            Some(event("DELETED", &last))
        }
    }
}

fn event(kind: &str, object: &Value) -> Bytes {
    format!("{{\"type\":\"{kind}\",\"object\":{object}}}\n").into()
}
