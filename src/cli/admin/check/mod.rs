//! `sluice check`: verifies that Sluice can be installed, or that an installation works.
//!
//! Prints one row per check, with a suggested fix unless the result is `ok`. The command is
//! read-only: pods are created only in dry-run mode. Checks are independent, so a permission error
//! affects only its own row. Tested against real control planes in `tests/it/cli/check.rs` and
//! `tests/it/chart/end_to_end.rs`.

mod admission;
mod aftermath;
mod attention;
mod cluster_state;
mod cron_jobs;
mod deployment;
mod families;
mod finding;
mod holders;
mod placement;
mod pod_rules;
mod preflight;
mod rbac;
mod uncounted_pods;

use kube::Client;

use crate::cli::args::{Connection, Namespace, Server};
use crate::cli::error::CliError;
use crate::cli::output::Output;
use crate::cli::query::read::snapshot::Snapshot;
use crate::client::ServerClock;

pub(super) use admission::blocks_new_pods;
pub(crate) use finding::Finding;
use finding::{CheckStatus, read_failure, table};

/// The namespace that the documentation installs the chart into.
const DEFAULT_NAMESPACE: &str = "sluice-system";

/// Arguments of `sluice check`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit code: 0 if no check failed, 1 if a check failed or the server is unreachable.
These checks appear only if they find a problem: `paused` (a pause blocks requests), `requests` (a request cannot start, as when
its limit does not exist), `cronjobs` (the same for the next run of a CronJob),
`holders` (a holder is stuck), `capacity` (holders exceed a limit that has a queue), `services` (a request
cannot fit beside pods that do not finish), `disabled` (a limit has mode Disabled), `families` (a setting matches no pod), `memory`
(a controller was OOM-killed), `backoff` (a workload has not retried pods that the webhook failed), `placement` (all controller
replicas share a node) and `policies`.
`rules` appears once for each pod rule.
Multiple releases are checked in turn and must serve different namespaces.
Without cluster-wide access, it checks the leader and your namespace.

Examples:
  # Before installing, check the server version, how pods will be gated, and your permissions
  sluice check --pre
  # After installing, check everything from the CRDs to uncounted pods
  sluice check
  # Print only the failures
  sluice check -o json | jq '.items[] | select(.result == \"failed\")'")]
pub(crate) struct Arguments {
    /// Check the prerequisites for installing Sluice.
    #[arg(long)]
    pre: bool,
    /// Namespace of the release, or one that it serves. Defaults to all releases, or to
    /// sluice-system with --pre.
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<Namespace>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Connection,
}

/// The client and server clock shared by all checks.
struct CheckContext {
    client: Client,
    clock: ServerClock,
}

pub(crate) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    let (client, clock) = arguments.connection.open().await?;
    let context = CheckContext { client, clock };

    let mut findings = vec![preflight::server(&context).await?];
    if arguments.pre {
        let namespace = arguments.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE);
        findings.extend(preflight::all(&context, namespace).await);
    } else {
        findings.extend(check_installation(&context, arguments.namespace.as_deref()).await);
    }

    let print = || table(&findings);
    arguments.output.list(&findings, &[], print)?;
    let failed = findings
        .iter()
        .any(|finding| finding.result == CheckStatus::Failed);
    Ok(u8::from(failed))
}

/// Runs all checks of an existing installation, starting with the CRDs because everything else
/// depends on them.
async fn check_installation(context: &CheckContext, namespace: Option<&str>) -> Vec<Finding> {
    let server = Server {
        client: context.client.clone(),
        clock: context.clock.clone(),
        namespace: namespace
            .unwrap_or_else(|| context.client.default_namespace())
            .to_owned(),
    };
    let mut findings = vec![cluster_state::crds(context).await];
    let (unlabelled, list_error) = match uncounted_pods::list_unlabelled(&server).await {
        Ok(pods) => (pods, None),
        Err(error) => (Vec::new(), Some(error)),
    };
    let snapshot = Snapshot::read_cluster(&server, unlabelled).await;

    match deployment::find(context, namespace).await {
        Ok(releases) => {
            for release in &releases {
                // An OOM kill explains the failures that follow.
                findings.extend(aftermath::oom_kills(context, release).await);
                findings.extend(
                    admission::check(&context.client, Some(release), &server.namespace).await,
                );
                findings.extend(admission::both_mechanisms(&context.client, release).await);
                findings.push(release.replicas());
                findings.extend(placement::check(context, release).await);
                findings.push(release.leader(context).await);
                findings.push(rbac::check_controller(context, release).await);
                findings.extend(pod_rules::check(context, release, snapshot.as_ref()).await);
            }
        }
        Err(finding) => {
            findings.extend(admission::check(&context.client, None, &server.namespace).await);
            let is_denied = finding.is_denied;
            findings.push(finding);
            if is_denied {
                findings.push(deployment::default_leader(context).await);
            }
        }
    }

    match snapshot {
        Ok(snapshot) => {
            findings.extend(
                cluster_state::limits_and_pods(context, &server, snapshot, list_error).await,
            );
            findings.extend(cron_jobs::check(&server).await);
        }
        Err(error) => findings.push(read_failure("limits", &error)),
    }
    findings.extend(aftermath::backoffs(context).await);
    findings
}
