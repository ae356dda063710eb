//! etcd maintenance operations: compaction, backup and restore.
//!
//! A backup is a copy of the data directory taken while etcd is paused. It is crash-consistent: a
//! SIGKILL would leave the same state, from which etcd recovers automatically. Tested in
//! `tests/history.rs`.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::component::Component;
use crate::control_plane::ControlPlane;
use crate::error::{Error, Result};

/// A backup of the store.
#[derive(Clone, Debug)]
pub struct Snapshot {
    directory: PathBuf,
}

impl ControlPlane {
    /// Returns etcd's current revision.
    ///
    /// # Errors
    /// When etcd does not respond.
    pub async fn revision(&self) -> Result<i64> {
        // Every response header has the revision. This read matches no keys.
        let response = self
            .call_etcd("/v3/kv/range", &json!({"key": "AA=="}))
            .await?;
        let revision = response.pointer("/header/revision").and_then(Value::as_str);
        revision.and_then(|text| text.parse().ok()).ok_or_else(|| {
            let reason = format!("the response has no revision: {response}");
            Error::because("read the revision of etcd", reason)
        })
    }

    /// Compacts all history before this revision. Callers must first read any history that they need.
    ///
    /// # Errors
    /// When etcd does not respond, or has already compacted later revisions.
    pub async fn compact(&self, revision: i64) -> Result<()> {
        let body = json!({"revision": revision.to_string()});
        self.call_etcd("/v3/kv/compaction", &body).await.map(drop)
    }

    /// Takes a backup of etcd, which is paused meanwhile.
    ///
    /// # Errors
    /// When etcd is not running or its files cannot be copied.
    pub fn snapshot(&self) -> Result<Snapshot> {
        let directory = self.new_file("snapshot");
        self.pause(Component::Etcd)?;
        let copied = copy(&self.store_directory(), &directory);
        self.resume(Component::Etcd)?;
        copied?;
        Ok(Snapshot { directory })
    }

    /// Restores a backup as an operator would: kills all components, replaces etcd's data, and restarts them. Returns the
    /// backup's revision, from which the history diverges.
    ///
    /// The caller must first stop everything else that caches cluster state: fake nodes, controllers and watching clients.
    ///
    /// # Errors
    /// When the files cannot be copied or something does not come up; the error names its log.
    pub async fn restore(&self, snapshot: &Snapshot) -> Result<i64> {
        for component in Component::ALL.iter().rev() {
            if let Some(process) = self.processes.get(component) {
                process.kill();
            }
        }
        let store = self.store_directory();
        fs::remove_dir_all(&store).map_err(Error::io(format!("remove {}", store.display())))?;
        copy(&snapshot.directory, &store)?;
        self.start_component(Component::Etcd).await?;
        let revision = self.revision().await?;
        for component in Component::ALL {
            if self.processes.contains_key(&component) {
                self.start_component(component).await?;
            }
        }
        Ok(revision)
    }

    fn store_directory(&self) -> PathBuf {
        PathBuf::from(self.layout.file("etcd"))
    }
}

impl Snapshot {
    /// Removes the backup's files.
    pub fn discard(self) {
        // Errors are ignored, because the run directory is removed eventually.
        let _ = fs::remove_dir_all(self.directory);
    }
}

/// Copies a directory recursively.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let failed = || Error::io(format!("copy {} to {}", from.display(), to.display()));
    fs::create_dir_all(to).map_err(failed())?;
    for entry in fs::read_dir(from).map_err(failed())? {
        let entry = entry.map_err(failed())?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type().map_err(failed())?.is_dir() {
            copy(&source, &target)?;
        } else {
            fs::copy(&source, &target).map_err(failed())?;
        }
    }
    Ok(())
}
