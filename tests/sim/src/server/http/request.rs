//! Parses the path, the query and the selectors of an HTTP request.

use http::Method;
use serde_json::Value;

/// A parsed request.
#[derive(Debug)]
pub struct ApiRequest {
    /// The HTTP method.
    pub method: Method,
    /// Empty for all namespaces, and for a cluster-scoped kind.
    pub namespace: String,
    /// Empty for discovery.
    pub plural: String,
    /// Empty for a collection.
    pub name: String,
    pub(super) is_status: bool,
    pub(super) body: Value,
    query: Vec<(String, String)>,
}

impl ApiRequest {
    /// Parses a request. An empty body becomes `null`.
    pub fn parse(head: &http::request::Parts, body: &[u8]) -> Self {
        let segments: Vec<&str> = head.uri.path().split('/').skip(1).collect();
        let resource = match segments.as_slice() {
            ["api", _, rest @ ..] | ["apis", _, _, rest @ ..] => rest,
            _ => &[],
        };
        let (namespace, rest) = match resource {
            ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (*namespace, rest),
            _ => ("", resource),
        };

        let query = head.uri.query().unwrap_or_default();
        Self {
            method: head.method.clone(),
            namespace: namespace.to_owned(),
            plural: rest.first().copied().unwrap_or_default().to_owned(),
            name: rest.get(1).copied().unwrap_or_default().to_owned(),
            is_status: rest.get(2) == Some(&"status"),
            body: serde_json::from_slice(body).unwrap_or_default(),
            query: form_urlencoded::parse(query.as_bytes())
                .into_owned()
                .collect(),
        }
    }

    /// Returns the HTTP method, or the way in which a collection is read.
    pub fn verb(&self) -> &str {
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

    /// Returns a query parameter, or an empty string.
    pub fn parameter(&self, name: &str) -> &str {
        let found = self.query.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value)
    }

    /// Returns whether the response is a stream of events.
    pub fn is_watch(&self) -> bool {
        matches!(self.verb(), "STREAM" | "WATCH")
    }

    pub(super) fn selects(&self, object: &Value) -> bool {
        let metadata = &object["metadata"];
        let field = |path: &str| path.split('.').fold(object, |it, key| &it[key]).as_str();
        (self.namespace.is_empty() || metadata["namespace"] == self.namespace)
            && self.selects_labels(|key| metadata["labels"][key].as_str())
            && matches_selector(self.parameter("fieldSelector"), field)
    }

    pub(super) fn selects_labels<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        matches_selector(self.parameter("labelSelector"), label)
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
