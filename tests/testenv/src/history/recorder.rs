//! Records a history from etcd.
//!
//! Recording is read-only and stops at, or shortly after, the store's revision at the time of the
//! call. It returns an error unless the API server stores JSON and etcd still has every revision. A
//! [`Recording`] must therefore catch up before each compaction. If a test restores a backup, the
//! recording branches at the backup's revision.

use serde_json::{Value, json};
use sluice_checker::{History, ObjectRef, Scope};

use super::error::Error;
use super::etcd::{self, Write};
use super::keys;

/// Reads every version of the limits, locks, pods and claims of these namespaces, and of all nodes, from etcd.
///
/// Fails when etcd cannot be read, when it has compacted old revisions, or when an object is not stored as JSON.
pub async fn record(etcd_url: &str, scope: Scope) -> Result<History, Error> {
    let mut recording = Recording::new(etcd_url, scope);
    recording.catch_up().await?;
    Ok(recording.into_history())
}

/// A history that is read incrementally.
#[derive(Clone, Debug)]
pub struct Recording {
    etcd_url: String,
    scope: Scope,
    writes: Vec<(i64, ObjectRef, Option<Value>)>,
    revision: i64,
    read_seconds: Option<i64>,
}

impl Recording {
    /// Creates a recording that starts before the first revision, without reading anything.
    #[must_use]
    pub fn new(etcd_url: &str, scope: Scope) -> Self {
        Self {
            etcd_url: etcd_url.to_owned(),
            scope,
            writes: Vec::new(),
            revision: 0,
            read_seconds: None,
        }
    }

    /// Reads up to etcd's current revision and returns it. Everything up to that revision can then be compacted.
    ///
    /// Fails as [`record`] does. Writes that were read before a failure are retained.
    pub async fn catch_up(&mut self) -> Result<i64, Error> {
        let from = self.revision.saturating_add(1);
        let started = jiff::Timestamp::now().as_second();
        let read = etcd::read(&self.etcd_url, &keys::prefixes(&self.scope), from).await?;
        let mut writes = Vec::with_capacity(read.writes.len());
        for write in read.writes {
            if let Some(object) = keys::object(&write.key) {
                writes.push((write.revision, object, decode(&write)?));
            }
        }
        self.writes.append(&mut writes);
        self.revision = self.revision.max(read.revision);
        self.read_seconds = Some(started);
        Ok(self.revision)
    }

    /// The revision up to which the recording is complete.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the inputs of a check that can change: the number of writes, and the second of the last read.
    #[must_use]
    pub fn progress(&self) -> (usize, Option<i64>) {
        (self.writes.len(), self.read_seconds)
    }

    /// Continues with other namespaces, which must be empty at this revision. This is faster than a new recording, because etcd
    /// scans every revision in the requested range.
    #[must_use]
    pub fn of_new(&self, namespaces: Scope, revision: i64) -> Self {
        Self {
            scope: namespaces,
            revision,
            ..self.clone()
        }
    }

    /// The history of a store that was restored to this revision, without the writes after it.
    #[must_use]
    pub fn branch(&self, revision: i64) -> Self {
        let mut branch = self.clone();
        branch.writes.retain(|(at, _, _)| *at <= revision);
        branch.revision = branch.revision.min(revision);
        branch
    }

    /// Converts the writes read so far into a history for the checker.
    #[must_use]
    pub fn into_history(self) -> History {
        let history = History::from_writes(self.scope, self.revision, self.writes);
        match self.read_seconds {
            Some(seconds) => history.read_at(seconds),
            None => history,
        }
    }
}

/// Decodes the value of a write. `managedFields` make up most of it, so only their newest time is retained.
fn decode(write: &Write) -> Result<Option<Value>, Error> {
    let Some(bytes) = &write.value else {
        return Ok(None);
    };
    let mut object: Value = serde_json::from_slice(bytes).map_err(|_| Error::NotJson {
        key: write.key.clone(),
        revision: write.revision,
    })?;
    if let Some(Value::Object(metadata)) = object.get_mut("metadata")
        && let Some(Value::Array(managers)) = metadata.remove("managedFields")
    {
        let times = managers.iter().filter_map(|it| it.get("time")?.as_str());
        // All times have the same format, in UTC and whole seconds, so string order is chronological.
        if let Some(newest) = times.max() {
            metadata.insert("managedFields".into(), json!([{"time": newest}]));
        }
    }
    Ok(Some(object))
}

#[cfg(test)]
mod tests {
    use sluice_checker::Kind;

    use super::*;

    #[test]
    fn branch_drops_later_writes() {
        let mut recording = Recording::new("http://127.0.0.1:1", Scope::Everything);
        let pod = ObjectRef::new(Kind::Pod, "ns", "p");
        recording.writes = [3, 5, 8].map(|at| (at, pod.clone(), None)).to_vec();
        recording.revision = 9;
        let branch = recording.branch(5);
        assert_eq!((branch.revision(), recording.revision()), (5, 9));
        assert_eq!(branch.into_history().versions().len(), 2);
        assert_eq!(recording.into_history().versions().len(), 3);
    }

    #[test]
    fn managed_fields_keep_only_a_time_and_protobuf_is_an_error() {
        let write = |value: &[u8]| Write {
            revision: 4,
            key: "/registry/pods/ns/p".into(),
            value: Some(value.to_vec()),
        };
        let object = decode(&write(
            br#"{"metadata": {"name": "p", "managedFields": [1, {"time": "b", "f": 1}, {"time": "a"}]}}"#,
        ))
        .unwrap();
        assert_eq!(
            object.unwrap(),
            json!({"metadata": {"name": "p", "managedFields": [{"time": "b"}]}})
        );
        let error = decode(&write(b"k8s\0\x0a")).unwrap_err();
        assert!(
            error.to_string().contains("--storage-media-type"),
            "{error}"
        );
    }
}
