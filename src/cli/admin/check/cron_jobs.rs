//! Reports the CronJobs whose next run could not start. Tested in `tests/it/cli/why/mod.rs`.

use kube::api::{DynamicObject, ListParams};

use super::Finding;
use super::finding::read_failure;
use crate::cli::args::Server;
use crate::cli::command_line::CommandLine;
use crate::cli::error::CliError;
use crate::cli::objects::list_pages;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::read::cron_jobs;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::unhealthy::DESCRIBED_MAX;
use crate::cli::query::report::next_run::mistake;

const CHECK: &str = "cronjobs";

/// Returns a warning for each of the first [`DESCRIBED_MAX`] mistakes, and counts the rest.
pub(super) async fn check(server: &Server) -> Vec<Finding> {
    let mut warnings = match warnings(server).await {
        Ok(warnings) => warnings,
        Err(error) if error.is_forbidden() => Vec::new(),
        Err(error) => return vec![read_failure(CHECK, &error)],
    };

    let more = warnings.len().saturating_sub(DESCRIBED_MAX);
    warnings.truncate(DESCRIBED_MAX);
    if more > 0 {
        warnings.push(Finding::warning(
            CHECK,
            format!("and {more} more"),
            "resolve the ones above, then run the command again",
        ));
    }
    warnings
}

async fn warnings(server: &Server) -> Result<Vec<Finding>, CliError> {
    let runs = match next_runs(server, None).await {
        Err(error) if error.is_forbidden() => next_runs(server, Some(&server.namespace)).await?,
        runs => runs?,
    };
    if runs.is_empty() {
        return Ok(Vec::new());
    }

    let snapshot = Snapshot::read_next_runs(server, runs).await?;
    let mut runs: Vec<_> = snapshot.requests.values().map(|run| &run.view).collect();
    runs.sort_by_key(|run| (&run.namespace, &run.name));
    let warnings = runs.into_iter().filter_map(|run| {
        let message = mistake(&snapshot, &run.uid)?.message;
        let why = CommandLine::sluice("why")
            .arg(format_args!("cronjob/{}", run.name))
            .namespace(&run.namespace);
        Some(Finding::warning(
            CHECK,
            format!(
                "the next run of CronJob {}/{} cannot start: {message}",
                run.namespace, run.name
            ),
            format!("run `{why}`"),
        ))
    });
    Ok(warnings.collect())
}

/// Lists the requests of the next runs. The check `requests` covers a CronJob that has an active run.
async fn next_runs(server: &Server, namespace: Option<&str>) -> Result<Vec<RequestInfo>, CliError> {
    let mut runs = Vec::new();
    let visit = |cron_job: DynamicObject| {
        if cron_job.data["status"]["active"][0].is_null() {
            runs.extend(cron_jobs::next_run(&cron_job));
        }
    };
    let api = cron_jobs::api(&server.client, namespace);
    list_pages(&api, "cronjobs", ListParams::default(), visit).await?;
    Ok(runs)
}
