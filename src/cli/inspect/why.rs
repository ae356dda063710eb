//! `sluice why`: explains why a pod, claim or Job is waiting, what it holds, how it finished, or
//! why Sluice does not manage it.

mod cron_job;
mod limit;
mod lookup;

use crate::cli::args::Scope;
use crate::cli::args::{kind, lock_name};
use crate::cli::error::CliError;
use crate::cli::output::{self, Format, Output};
use crate::cli::query::model::request::is_terminal;
use crate::cli::query::model::workload::CRON_JOB;
use crate::cli::query::read::controller_health::is_controller_absent;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::{limits, waiting};
pub(crate) use crate::cli::query::report::explain::Explanation;
use crate::cli::query::report::explain::advice::Advice;
use crate::cli::query::report::explain::{explain, text};
use lookup::Found;

/// Arguments of `sluice why`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  # Explain a pod
  sluice why render-2whwv
  # Explain a Job, or its longest-waiting pod
  sluice why job/render
  # Explain a claim
  sluice why claim/nightly-import
  # Explain a pod in another namespace
  sluice why -n team pod/render-2whwv
  # Explain the longest-waiting pod of a run
  sluice why pipelinerun/release-7
  # Describe the holders of a lock. For a limit, use climit/NAME
  sluice why lock/production
  # Print only the reason
  sluice why render-2whwv -o json | jq -r .reason

The message names holders that have terminated, cannot start, or are on a node that is not ready, if you can read their pods.
For a limit or lock, the JSON has only kind, namespace, name, reason, message, holds and notes.
For a CronJob without Jobs, the request in its template is examined, and the JSON has no holds or notes.")]
pub(crate) struct Arguments {
    /// Object to explain: NAME, pod/NAME, claim/NAME, a workload (job/NAME, deploy/NAME,
    /// deployment.apps/NAME, sts/NAME, cronjob/NAME, workflow/NAME, pipelinerun/NAME, taskrun/NAME, scaledjob/NAME), or a
    /// limit or lock (climit/NAME, lock/NAME, NAMESPACE/NAME). A bare NAME refers to a pod if one exists, otherwise
    /// to a claim, a limit or a lock, in that order.
    #[arg(value_name = "POD|CLAIM")]
    subject: String,
    /// Highest priority that sluice.dev/priority can raise a pod to. Defaults to the value that the
    /// controller publishes in its Lease.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_priority: Option<i32>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    scope: Scope,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let prefix = arguments.subject.split_once('/').map(|(prefix, _)| prefix);
    if prefix.and_then(kind::parse).is_some() {
        let server = arguments.scope.open().await?;
        let client = &server.client;
        let namespace = &server.namespace;
        let key = lock_name::resolve(client, &arguments.subject, false, namespace).await?;
        return limit::run(&server, &key, Vec::new(), &arguments.output).await;
    }

    let subject = match lookup::WhyTarget::parse(&arguments.subject) {
        Ok(subject) => subject,
        Err(error) => return explain_shared_limit(&arguments, error).await,
    };
    let server = arguments.scope.open().await?;
    let (request, note) = match lookup::read(&server, &subject).await? {
        Found::Request(request, note) => (*request, note),
        Found::CronJob(object) => return cron_job::run(&server, &object, &arguments.output).await,
        Found::Limit(key, notes) => {
            return limit::run(&server, &key, notes, &arguments.output).await;
        }
    };

    let job = lookup::finished_whole_job(&server, &request).await;
    let snapshot = Snapshot::read_request(&server, &request, job, arguments.max_priority).await?;

    let mut explanation = explain(&request, &snapshot);
    if !is_controller_absent(explanation.code) {
        let warnings = snapshot
            .controllers
            .warnings([explanation.namespace.as_str()]);
        explanation.notes.splice(0..0, warnings);
    }
    explanation.notes.extend(note);
    if let lookup::WhyTarget::Workload(workload) = &subject
        && workload.kind == CRON_JOB
        && is_terminal(&request.phase)
    {
        explanation
            .notes
            .extend(cron_job::note(&server, &workload.name).await);
    }

    let is_workload = matches!(subject, lookup::WhyTarget::Workload(_));
    Advice::read(&server, &request, explanation.state, &snapshot, is_workload)
        .await
        .add_to(&mut explanation);

    if arguments.output.format == Format::Table {
        output::print_notes(&explanation.notes);
    }
    arguments
        .output
        .one(&explanation, || text(&explanation, &snapshot, &request))
}

/// Explains a subject of the form NAMESPACE/NAME, whose prefix is no kind. Returns `invalid` unless
/// that limit exists, or is unreadable in a namespace whose limits the user requests.
async fn explain_shared_limit(arguments: &Arguments, invalid: CliError) -> Result<(), CliError> {
    let Ok(server) = arguments.scope.open().await else {
        return Err(invalid);
    };
    let resolved = lock_name::resolve(&server.client, &arguments.subject, false, &server.namespace);
    let Ok(key) = resolved.await else {
        return Err(invalid);
    };

    // The subject may also be NAMESPACE/POD, or have a kind that this command does not know.
    let is_meant = match limits::find(&server, &key).await {
        Ok(found) => found.is_some(),
        Err(_) => waiting::requested_namespaces(&server)
            .await
            .contains(&key.namespace),
    };
    if !is_meant {
        return Err(invalid);
    }
    limit::run(&server, &key, Vec::new(), &arguments.output).await
}
