//! A history as plain data: object versions in etcd write order.
//!
//! This module knows the names of the six kinds but nothing about their contents.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use jiff::Timestamp;
use serde_json::Value;

use super::scope::Scope;

/// A kind of object that a history holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// `ConcurrencyLimit`.
    Limit,
    /// `Lock`.
    Lock,
    /// `Pod`.
    Pod,
    /// `SlotClaim`.
    Claim,
    /// `Job`, checked as a pod if it requests slots as a whole.
    Job,
    /// `Node`.
    Node,
}

impl Kind {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Limit,
        Self::Lock,
        Self::Pod,
        Self::Claim,
        Self::Job,
        Self::Node,
    ];

    /// Whether its objects are in namespaces.
    #[must_use]
    pub fn is_namespaced(self) -> bool {
        self != Self::Node
    }

    /// Whether it is a limit or a lock.
    pub(super) fn is_limit(self) -> bool {
        matches!(self, Self::Limit | Self::Lock)
    }

    fn kind_name(self) -> &'static str {
        match self {
            Self::Limit => "limit",
            Self::Lock => "lock",
            Self::Pod => "pod",
            Self::Claim => "claim",
            Self::Job => "job",
            Self::Node => "node",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.kind_name())
    }
}

/// A reference to an object by kind, namespace and name. Incarnations share it and differ only in their UIDs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectRef {
    /// Its kind.
    pub kind: Kind,
    /// Its namespace; empty for a node.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

impl ObjectRef {
    /// Names an object; the namespace of a node is empty.
    #[must_use]
    pub fn new(kind: Kind, namespace: impl Into<String>, name: impl Into<String>) -> Self {
        Self {
            kind,
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

impl fmt::Display for ObjectRef {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.namespace.is_empty() {
            write!(formatter, "{} {}", self.kind, self.name)
        } else {
            write!(formatter, "{} {}/{}", self.kind, self.namespace, self.name)
        }
    }
}

/// One write of one object.
#[derive(Clone, Debug, PartialEq)]
pub struct Version {
    /// etcd's revision of the write, which is also the object's `resourceVersion`.
    pub revision: i64,
    /// Kind of the object.
    pub kind: Kind,
    /// Namespace of the object; empty for a node.
    pub namespace: String,
    /// Name of the object.
    pub name: String,
    /// UID of the incarnation that was written or deleted.
    pub uid: String,
    /// The object as written, without `managedFields`; `None` when this write deleted it.
    pub object: Option<Arc<Value>>,
    /// The object before this write; `None` when this write created it.
    pub previous: Option<Arc<Value>>,
    /// When the server made it, in milliseconds since 1970; `None` for a deletion, which has no time stamp.
    pub written_ms: Option<i64>,
}

impl Version {
    /// Names the object.
    #[must_use]
    pub fn object_ref(&self) -> ObjectRef {
        ObjectRef::new(self.kind, self.namespace.clone(), self.name.clone())
    }
}

/// The current objects, used to find the previous version of each write.
#[derive(Debug, Default)]
struct CurrentObjects(BTreeMap<ObjectRef, Arc<Value>>);

impl CurrentObjects {
    /// Applies a write: the object as written, or `None` for a deletion.
    fn write(
        &mut self,
        revision: i64,
        object_ref: ObjectRef,
        object: Option<Value>,
        written_ms: Option<i64>,
    ) -> Version {
        let object = object.map(Arc::new);
        let previous = match &object {
            Some(object) => self.0.insert(object_ref.clone(), Arc::clone(object)),
            None => self.0.remove(&object_ref),
        };
        let uid = object.as_ref().or(previous.as_ref()).and_then(|it| uid(it));
        Version {
            revision,
            kind: object_ref.kind,
            namespace: object_ref.namespace,
            name: object_ref.name,
            uid: uid.unwrap_or_default().to_owned(),
            object,
            previous,
            written_ms,
        }
    }
}

/// Every version of the recorded objects, in etcd's order.
#[derive(Clone, Debug, PartialEq)]
pub struct History {
    versions: Vec<Version>,
    revision: i64,
    scope: Scope,
    read_seconds: Option<i64>,
}

impl History {
    /// Builds a history from writes: revision, reference, and the object as written (`None` for a deletion).
    ///
    /// Sorts them by revision. Writes with the same revision keep their order.
    #[must_use]
    pub fn from_writes(
        scope: Scope,
        revision: i64,
        writes: impl IntoIterator<Item = (i64, ObjectRef, Option<Value>)>,
    ) -> Self {
        let mut writes: Vec<_> = writes.into_iter().collect();
        writes.sort_by_key(|(revision, _, _)| *revision);
        let mut current = CurrentObjects::default();
        let versions = writes
            .into_iter()
            .map(|(revision, object_ref, mut object)| {
                let stamp = object.as_mut().and_then(take_stamp);
                let written_ms = stamp.map(|it| it.saturating_mul(1000));
                current.write(revision, object_ref, object, written_ms)
            })
            .collect();
        Self {
            versions,
            revision,
            scope,
            read_seconds: None,
        }
    }

    /// Sets the time at which the history was read from the store, in seconds since 1970.
    #[must_use]
    pub fn read_at(mut self, seconds: i64) -> Self {
        self.read_seconds = Some(seconds);
        self
    }

    /// Returns when it was read, if known.
    pub(super) fn read_seconds(&self) -> Option<i64> {
        self.read_seconds
    }

    /// All versions, in etcd's order.
    #[must_use]
    pub fn versions(&self) -> &[Version] {
        &self.versions
    }

    /// The versions of one object, all incarnations of it.
    pub fn of<'a>(&'a self, object: &'a ObjectRef) -> impl Iterator<Item = &'a Version> {
        self.versions.iter().filter(move |version| {
            version.kind == object.kind
                && version.namespace == object.namespace
                && version.name == object.name
        })
    }

    /// The revision up to which this history is complete.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The namespaces it covers.
    #[must_use]
    pub fn scope(&self) -> &Scope {
        &self.scope
    }
}

/// Returns the time of the latest `managedFields` entry, and removes those fields: they are most of the object and have
/// no other use here. The server sets the time while it handles a write, so a write is never durable before its
/// timestamp.
pub(super) fn take_stamp(object: &mut Value) -> Option<i64> {
    let managed = object
        .get_mut("metadata")?
        .as_object_mut()?
        .remove("managedFields")?;
    let times = managed.as_array().into_iter().flatten();
    let seconds = times.filter_map(|it| seconds_of(it.get("time")?.as_str()?));
    seconds.max()
}

/// Parses an API timestamp.
pub(super) fn seconds_of(text: &str) -> Option<i64> {
    text.parse::<Timestamp>().ok().map(Timestamp::as_second)
}

fn uid(object: &Value) -> Option<&str> {
    object.pointer("/metadata/uid")?.as_str()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn write_time_comes_from_latest_managed_field() {
        let time = |at: &str| json!({"manager": "m", "time": at});
        let times = [time("2026-11-21T10:00:05Z"), time("2026-11-21T10:00:03Z")];
        let mut object = json!({"metadata": {"managedFields": times}});
        let second = seconds_of("2026-11-21T10:00:05Z");
        assert_eq!((take_stamp(&mut object), second.is_some()), (second, true));
        assert_eq!(object, json!({"metadata": {}}));
        assert_eq!(take_stamp(&mut object), None);
    }

    #[test]
    fn versions_link_to_previous_object() {
        let pod = ObjectRef::new(Kind::Pod, "ns", "p");
        let object = |uid: &str| json!({"metadata": {"uid": uid}});
        let history = History::from_writes(
            Scope::Everything,
            9,
            [
                (7, pod.clone(), None),
                (3, pod.clone(), Some(object("a"))),
                (9, pod.clone(), Some(object("b"))),
            ],
        );
        let actual: Vec<_> = history
            .versions()
            .iter()
            .map(|version| {
                (
                    version.revision,
                    version.uid.as_str(),
                    version.object.is_some(),
                    version.previous.is_some(),
                )
            })
            .collect();
        assert_eq!(
            actual,
            [
                (3, "a", true, false),
                (7, "a", false, true),
                (9, "b", true, false)
            ]
        );
        assert_eq!(history.of(&pod).count(), 3);
    }
}
