//! `sluice switch-off`: stops gating pods and starts those that are waiting, without a controller.
//!
//! Tested in `tests/it/chart/switch_off.rs`.

use std::collections::BTreeSet;
use std::time::Duration;

use kube::api::DynamicObject;
use kube::{Client, ResourceExt as _};

use super::check::blocks_new_pods;
use super::ungate_all::{self, Finalizers, bindings};
use crate::cli::api_error;
use crate::cli::args::{Connection, ObjectName};
use crate::cli::command_line::changes;
use crate::cli::error::CliError;
use crate::cli::output::table::printable;
use crate::cli::output::{self, format};
use crate::cli::query::read::claims;
use crate::cli::query::read::controller_health::{Release, releases};
use crate::cli::query::report::reapply;

/// How often a dry run that still finds a gate is repeated. A busy API server applies the deletion
/// of a binding seconds later.
const VERIFY_RETRIES: u32 = 10;
const VERIFY_INTERVAL: Duration = Duration::from_secs(1);

/// Arguments of `sluice switch-off`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice switch-off --dry-run
  sluice switch-off

Deletes the admission policy bindings or the webhook configuration that gate pods, for every release
in the cluster. Then starts all waiting pods and Jobs at once, beyond their limits. These pods get
no slot names. Requires cluster administrator permissions, but no controller. Limits, locks and
their holders are not changed.
If Argo CD or Flux manages Sluice, suspend its automatic sync first.")]
pub(crate) struct Arguments {
    /// Print what would be deleted, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let (client, _clock) = arguments.connection.open().await?;
    // Without the releases, the chart's label still identifies the objects.
    let releases = releases(&client, None).await.unwrap_or_default();
    let found = bindings::find(&client, &releases).await?;
    if found.is_empty() {
        verify_switched_off(&client, &releases).await?;
    }

    let names: BTreeSet<String> = found.iter().map(|binding| binding.name_any()).collect();
    if let Some(tool) = found.iter().find_map(gitops_tool) {
        output::print_stderr(format_args!(
            "{tool} manages Sluice, and can restore what this command deletes; suspend its automatic sync first"
        ));
    }

    if arguments.dry_run {
        output::print_notes(&[ungate_all::NO_SLOT_NAMES.to_owned()]);
        let names = Vec::from_iter(names).join(", ");
        return output::print_line(&match names.as_str() {
            "" => "nothing gates new pods; would start all waiting pods and Jobs".to_owned(),
            names => format!("would delete {names}, and start all waiting pods and Jobs"),
        });
    }

    if names.is_empty() {
        output::print_line("nothing gates new pods")?;
    }
    let names: Vec<ObjectName> = names.iter().filter_map(|name| name.parse().ok()).collect();
    let started = ungate_all::start_all(&client, &names, &[], Finalizers::Retain).await;

    output::print_line(&still_blocked(&client).await)?;
    output::print_line(
        "pod rules never count the pods that are created while Sluice is off. Without a controller, a deleted pod of a \
         Confirmed limit can retain its finalizer, which `sluice ungate-all` removes",
    )?;
    // The way back is needed even if some pods could not be started.
    for line in restore_commands(&found, &releases) {
        output::print_line(&line)?;
    }

    started?;
    if let Some(restored) = bindings::find(&client, &releases).await?.first() {
        return Err(CliError::Conflict(format!(
            "failed to switch Sluice off: {} was recreated, so new pods are gated or denied \
             again; suspend the tool that applies Sluice's manifests, then run this command \
             again",
            restored.name_any()
        )));
    }
    verify_switched_off(&client, &releases).await
}

/// Fails if a new pod would still be gated or denied.
async fn verify_switched_off(client: &Client, releases: &[Release]) -> Result<(), CliError> {
    for _ in 0..VERIFY_RETRIES {
        let dry_runs = releases
            .iter()
            .map(Some)
            .chain([None])
            .map(|release| blocks_new_pods(client, release));
        let results = futures::future::join_all(dry_runs).await;
        if results.iter().any(|result| matches!(result, Ok(true))) {
            tokio::time::sleep(VERIFY_INTERVAL).await;
            continue;
        }

        if let Some(error) = results.into_iter().find_map(Result::err) {
            output::print_stderr(format_args!(
                "failed to verify that new pods start: {}",
                api_error::describe(&error)
            ));
        }
        return Ok(());
    }
    Err(CliError::Conflict(format!(
        "failed to switch Sluice off: new pods are still gated or denied by admission objects that \
         lack the chart's labels; to remove them and start all waiting pods, run `{}`, with your \
         release's prefix",
        changes::remove_bindings()
    )))
}

/// Returns the GitOps tool that tracks an object, if any.
fn gitops_tool(object: &DynamicObject) -> Option<&'static str> {
    let managers = object
        .managed_fields()
        .iter()
        .filter_map(|entry| entry.manager.as_ref());
    let mut marks = object
        .labels()
        .keys()
        .chain(object.annotations().keys())
        .chain(managers);
    marks.find_map(|mark| match mark.as_str() {
        "argocd.argoproj.io/tracking-id" | "argocd-controller" => Some("Argo CD"),
        "kustomize.toolkit.fluxcd.io/name" | "helm.toolkit.fluxcd.io/name" => Some("Flux"),
        _ => None,
    })
}

/// Describes the requests that only a controller can grant.
async fn still_blocked(client: &Client) -> String {
    let waiting = match claims::list_relevant(client, None).await {
        Ok(claims) => {
            let waiting = claims
                .iter()
                .filter(|claim| !claim.view.is_gate_open())
                .count();
            format!("{} waiting", format::counted(waiting, "claim"))
        }
        Err(error) => printable(&error.to_string()),
    };
    format!(
        "still limited: scripts and SDK clients ({waiting}). With a controller, set a limit's \
         mode to Disabled to admit them; without one, only those with --if-unavailable proceed \
         continue"
    )
}

/// Returns how to restore the deleted objects of each release.
fn restore_commands(deleted: &[DynamicObject], releases: &[Release]) -> BTreeSet<String> {
    let mut steps: Vec<String> = deleted.iter().map(reapply::advice).collect();
    // An earlier run has deleted the objects.
    if steps.is_empty() {
        let deployments = releases.iter().map(|release| &release.deployment);
        steps.extend(deployments.map(reapply::advice));
    }
    if steps.is_empty() {
        steps.push(format!(
            "apply Sluice's manifests again, or run {}",
            reapply::helm_upgrade("RELEASE", "NAMESPACE")
        ));
    }
    let line = |step| format!("to switch Sluice back on, {step}");
    steps.iter().map(line).collect()
}
