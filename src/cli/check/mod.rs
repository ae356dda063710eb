//! `sluice check`: whether Sluice can be installed here, or works. One line for each check; a line that is not `ok` says
//! what to do.
//!
//! The command reads, and creates pods only as a dry run. The checks are independent: if the caller may not make one of
//! them, its line says so, and the other checks continue. Pure functions judge the server's answers, and are tested
//! beside their code. The rest is tested on real control planes (`tests/it/cli/check.rs`, `tests/it/chart/served.rs`).

mod admission;
mod before;
mod finding;
mod holders;
mod placement;
mod release;
mod rights;
mod state;

use kube::Client;

use crate::cli::error::CliError;
use crate::cli::look::{Connection, Namespace};
use crate::cli::output::Output;
use crate::client::ServerClock;

pub(super) use finding::Finding;
use finding::{Verdict, table};

/// Namespace in which the documentation installs the chart.
const USUAL_NAMESPACE: &str = "sluice-system";

/// Arguments of `sluice check`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit code: 0 when no check failed, 1 when one did or the server cannot be reached.

Three lines appear only if there is something to report: `holders` (a pod is waiting for proof of termination), `placement` (all
controller replicas share a node) and `policies`. Several releases are checked one by one, and must serve different namespaces.

Examples:
  sluice check --pre      before the installation: the server, how pods will get their gate, your rights
  sluice check            afterwards: everything from the CRDs to pods that are not counted
  sluice check -o json | jq '.items[] | select(.result == \"failed\")'")]
pub(super) struct Arguments {
    /// Checks what an installation needs, before you install Sluice.
    #[arg(long)]
    pre: bool,
    /// Namespace of the release. By default all releases are checked; with --pre the default is sluice-system.
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<Namespace>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Connection,
}

/// The cluster that is checked: a connection to it, and its clock.
struct Site {
    client: Client,
    clock: ServerClock,
}

pub(super) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    let (client, clock) = arguments.connection.open().await?;
    let asked = Site { client, clock };
    let mut findings = vec![before::server(&asked).await?];
    if arguments.pre {
        let namespace = arguments.namespace.as_deref().unwrap_or(USUAL_NAMESPACE);
        findings.extend(before::all(&asked, namespace).await);
    } else {
        findings.extend(after(&asked, arguments.namespace.as_deref()).await);
    }
    let print = || table(&findings);
    arguments.output.list(&findings, &[], print)?;
    let failed = findings.iter().any(|it| it.result == Verdict::Failed);
    Ok(u8::from(failed))
}

/// All checks of an existing installation. The CRDs come first, because everything else needs them.
async fn after(asked: &Site, namespace: Option<&str>) -> Vec<Finding> {
    let mut findings = vec![state::crds(asked).await];
    match release::find(asked, namespace).await {
        Ok(releases) => {
            for release in &releases {
                findings.extend(admission::all(asked, Some(release)).await);
                findings.push(release.replicas());
                findings.extend(placement::check(asked, release).await);
                findings.push(release.leader(asked).await);
                findings.push(rights::of_controller(asked, release).await);
            }
        }
        Err(finding) => {
            findings.extend(admission::all(asked, None).await);
            findings.push(finding);
        }
    }
    findings.extend(state::limits_and_pods(asked).await);
    findings
}
