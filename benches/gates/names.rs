//! Parts `versions` and `names`: the cost of named slots, for limits that do not use them and for limits that do.

use std::ffi::{OsStr, OsString};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use tokio::process::Command;

use super::Result;
use super::cluster::BenchCluster;
use super::controller::binary;
use super::load::{Load, compare};
use super::report::{Goal, Report};

/// Environment variable with the path of the binary that part (m) compares against.
const EARLIER_BINARY: &str = "SLUICE_EARLIER_BINARY";

/// Part (m): an unnamed limit, against the same limit under an earlier version.
///
/// Each version has a new control plane with its own CRDs, so the ratios include the cost of new validation rules.
pub(super) async fn against_earlier_version(
    cluster: &BenchCluster,
    report: &mut Report,
) -> Result<()> {
    let Some(earlier) = std::env::var_os(EARLIER_BINARY) else {
        let advice = format!("set {EARLIER_BINARY} to the path of an earlier `sluice` binary");
        if std::env::args().any(|argument| argument == "m" || argument == "versions") {
            return Err(format!("cannot run part versions: {advice}").into());
        }
        eprintln!("skipping part versions: {advice}");
        return Ok(());
    };
    let binaries: [OsString; 2] = [earlier, binary()];
    let earlier =
        BenchCluster::with_crds(crds_of(cluster, &binaries[0], "earlier-crds").await?).await?;
    let current =
        BenchCluster::with_crds(crds_of(cluster, &binaries[1], "current-crds").await?).await?;
    let loads = [
        Load::start(&earlier, &binaries[0]).await?,
        Load::start(&current, &binaries[1]).await?,
    ];
    let goals = [Goal::AtLeast(1.0), Goal::AtMost(1.05), Goal::AtMost(1.1)];
    compare(report, "", ["earlier", "current"], &loads, goals).await
}

/// Part (n): a limit with 200 names, against an unnamed one with 200 slots.
pub(super) async fn against_unnamed(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let unnamed = Load::start(cluster, &binary()).await?;
    let named = Load::start(cluster, &binary()).await?;
    named.add_names().await?;
    let (loads, goals) = (
        [unnamed, named],
        [Goal::AtLeast(0.7), Goal::None, Goal::None],
    );
    compare(report, "", ["unnamed", "named"], &loads, goals).await
}

/// Returns the CRDs that a binary generates.
async fn crds_of(
    cluster: &BenchCluster,
    binary: &OsStr,
    folder: &str,
) -> Result<Vec<CustomResourceDefinition>> {
    let folder = cluster.directory().join(folder);
    let mut command = Command::new(binary);
    let output = command.args(["crds", "--output"]).arg(&folder).output();
    let failed = |cause: String| format!("failed to run `{} crds`: {cause}", binary.display());
    let output = output.await.map_err(|error| failed(error.to_string()))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).into_owned()).into());
    }
    std::fs::read_dir(folder)?
        .map(|file| Ok(serde_yaml::from_slice(&std::fs::read(file?.path())?)?))
        .collect()
}
