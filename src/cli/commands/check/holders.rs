//! Reports holders that are stuck or are waiting for proof of termination. Tested in `tests/it/cli/unhealthy.rs`.

use super::cluster_state::read_failure;
use super::finding::CheckStatus;
use super::{CheckContext, Finding};
use crate::cli::output::format;
use crate::cli::query::released;
use crate::cli::query::unhealthy::{self, DESCRIBED_MAX};
use crate::ledger::{LimitKey, LimitObject, Micros};

const CHECK: &str = "holders";

/// Returns a warning for each stuck holder that blocks a request or needs proof, and a finding if
/// some holders could not be read.
pub(super) async fn stuck(context: &CheckContext, limits: &[LimitObject]) -> Vec<Finding> {
    let has_queue = |it: &LimitObject| it.status.read().is_some_and(|it| it.waiting > 0);
    let relevant = limits.iter();
    let relevant = relevant.filter(|it| has_queue(it) || unhealthy::requires_proof(it));
    let relevant: Vec<&LimitObject> = relevant.collect();
    let now = Micros(context.clock.micros());
    let mut report = unhealthy::inspect(&context.client, &relevant, None, now).await;
    let blocks = |key: &LimitKey| relevant.iter().any(|it| it.key == *key && has_queue(it));
    report
        .unhealthy
        .retain(|it| it.needs_proof || it.stall().is_some() && blocks(&it.limit));
    let described = report.unhealthy.iter().take(DESCRIBED_MAX);
    let mut findings: Vec<Finding> = described
        .filter_map(|it| Some(Finding::warning(CHECK, it.summary(), it.fix()?)))
        .collect();
    let more = report.unhealthy.len().saturating_sub(DESCRIBED_MAX);
    if more > 0 {
        findings.push(Finding::warning(
            CHECK,
            format!("and {more} more stuck holders"),
            "resolve the holders above, then run the command again",
        ));
    }
    if let Some((count, failure)) = &report.unread {
        let pods = format::counted(count, "pod");
        let found = format!("failed to read {pods} holding slots that may be stuck: {failure}");
        findings.push(Finding {
            result: CheckStatus::Unknown,
            ..Finding::ok(CHECK, found)
        });
    }
    findings
}

/// Returns a warning for each holder that is running after a forced release.
pub(super) async fn released(context: &CheckContext, limits: &[LimitObject]) -> Vec<Finding> {
    match released::running(&context.client, &Vec::from_iter(limits), None).await {
        Ok(running) => running
            .into_iter()
            .map(|(problem, fix)| Finding::warning(CHECK, problem, fix))
            .collect(),
        Err(error) => vec![read_failure(CHECK, &error)],
    }
}
