//! Pod statuses recorded from real kubelets, stored in `tests/data/kubelet`. Run
//! `SLUICE_BLESS=1 .ci/e2e` to record them.

use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::Value;

use crate::error::{Error, Result};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../data/kubelet");

/// Every version of one pod, from its binding until its termination or removal.
#[derive(Clone, Debug)]
pub struct Recording {
    /// The kubelet's minor version, such as `1.34`.
    pub kubelet: String,
    /// The name of the scenario in `tests/e2e`, such as `init-always-deleted`.
    pub scenario: String,
    /// The versions, oldest first. Never empty.
    pub versions: Vec<RecordedVersion>,
}

/// One version of a pod.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedVersion {
    scenario: String,
    /// A container of the pod wrote a heartbeat after this version was stored.
    pub ran_later: bool,
    /// The pod, reduced to the fields that bear on termination.
    pub pod: Value,
}

impl Recording {
    /// Returns whether the version has the kubelet's last report, which proves that the containers have stopped.
    ///
    /// Two scenarios have no such report: a rejected pod has no container statuses, and a node that is out of service reports
    /// nothing.
    pub fn is_proof(&self, version: &RecordedVersion) -> bool {
        let last = self.versions.last().map(|last| &last.pod["status"]);
        !matches!(self.scenario.as_str(), "rejected" | "out-of-service")
            && last == Some(&version.pod["status"])
    }
}

/// Reads all recordings.
///
/// # Errors
/// When a file cannot be read or parsed.
pub fn recordings() -> Result<Vec<Recording>> {
    let mut recordings = Vec::new();
    for directory in entries(Path::new(DIRECTORY))? {
        let kubelet = directory.file_name().unwrap_or_default().to_string_lossy();
        for file in entries(&directory)? {
            let what = format!("read {}", file.display());
            let text = fs::read_to_string(&file).map_err(Error::io(what.clone()))?;
            let versions: Vec<RecordedVersion> = text
                .lines()
                .map(serde_json::from_str)
                .collect::<serde_json::Result<_>>()
                .map_err(|error| Error::because(what, error))?;
            for versions in versions.chunk_by(|one, other| one.scenario == other.scenario) {
                recordings.push(Recording {
                    kubelet: kubelet.to_string(),
                    scenario: versions[0].scenario.clone(),
                    versions: versions.to_vec(),
                });
            }
        }
    }
    Ok(recordings)
}

fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> =
        paths.map_err(Error::io(format!("list {}", directory.display())))?;
    paths.sort();
    Ok(paths)
}
