//! `sluice why cronjob/NAME` for a CronJob without a current run: examines the request in its template.
//! Tested in `tests/it/cli/why/mod.rs`.

use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde::Serialize;

use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::cli::output::Output;
use crate::cli::output::table::printable;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::model::workload::CRON_JOB;
use crate::cli::query::read::cron_jobs;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::report::next_run::mistake;
use crate::ledger::RequestStatus;

/// The reason of a CronJob in whose template no mistake was found.
const NO_JOBS: &str = "NoJobs";

/// The output for a CronJob that has no Jobs.
#[derive(Debug, Serialize)]
struct CronJobExplanation {
    kind: &'static str,
    namespace: String,
    name: String,
    /// The reason with which the next run would wait, or [`NO_JOBS`].
    reason: String,
    message: String,
}

pub(super) async fn run(
    server: &Server,
    cron_job: &DynamicObject,
    output: &Output,
) -> Result<(), CliError> {
    let (reason, message) = match cron_jobs::next_run(cron_job) {
        Some(run) => match find_mistake(server, run.clone()).await? {
            Some(status) => (status.reason_name.to_string(), cannot_start(&status)),
            None => (NO_JOBS.to_owned(), requested(&run)),
        },
        None => (
            NO_JOBS.to_owned(),
            "its template requests no slots or locks".to_owned(),
        ),
    };

    let explanation = CronJobExplanation {
        kind: CRON_JOB,
        namespace: server.namespace.clone(),
        name: cron_job.name_any(),
        reason,
        message,
    };
    output.one(&explanation, || {
        let CronJobExplanation {
            namespace,
            name,
            reason,
            message,
            ..
        } = &explanation;
        let suffix = match reason.as_str() {
            NO_JOBS => String::new(),
            reason => format!(": {reason}"),
        };
        format!(
            "CronJob {namespace}/{name} has no Jobs{suffix}\n{}\n",
            printable(message)
        )
    })
}

/// Returns a note about a mistake in the template of a CronJob whose latest run has finished. That run
/// is the answer, so errors are ignored.
pub(super) async fn note(server: &Server, name: &str) -> Option<String> {
    let api = cron_jobs::api(&server.client, Some(&server.namespace));
    let run = cron_jobs::next_run(&api.get(name).await.ok()?)?;
    let status = find_mistake(server, run).await.ok()??;
    Some(format!("CronJob {name}: {}", cannot_start(&status)))
}

async fn find_mistake(
    server: &Server,
    run: RequestInfo,
) -> Result<Option<RequestStatus>, CliError> {
    let uid = run.view.uid.clone();
    let snapshot = Snapshot::read_next_runs(server, vec![run]).await?;
    Ok(mistake(&snapshot, &uid))
}

fn cannot_start(status: &RequestStatus) -> String {
    format!("its next run cannot start: {}", status.message)
}

/// Lists the requested limits and locks without a verdict, because they may not have been read.
fn requested(run: &RequestInfo) -> String {
    let keys: Vec<String> = run.named_keys().map(ToString::to_string).collect();
    format!("its template requests {}", keys.join(", "))
}
