//! The advice that restores the missing objects of a release.

use std::collections::BTreeMap;

use crate::cli::command_line::changes;
use crate::cli::output::table::printable;

/// Returns how to reapply the release that installed an object with these annotations.
pub(in crate::cli) fn advice(annotations: &BTreeMap<String, String>) -> String {
    let annotation = |key| annotations.get(key).map(|value| printable(value));
    let release = annotation("meta.helm.sh/release-name");
    match release.zip(annotation("meta.helm.sh/release-namespace")) {
        Some((release, namespace)) => format!("run {}", helm_upgrade(&release, &namespace)),
        None => "apply or sync Sluice's manifests again".to_owned(),
    }
}

/// Returns the command that reapplies a Helm release with its current values.
pub(in crate::cli) fn helm_upgrade(release: &str, namespace: &str) -> String {
    let command = changes::helm_upgrade(release, namespace);
    format!("`{command}` (with Helm 4, add --force-conflicts)")
}
