//! Reports holders that are waiting for proof of termination. Tested in `tests/it/cli/unhealthy.rs`.

use super::finding::CheckStatus;
use super::{CheckContext, Finding};
use crate::cli::output::format;
use crate::cli::query::unhealthy::{self, DESCRIBED_MAX};
use crate::ledger::{LimitObject, Micros};

const CHECK: &str = "holders";

/// Returns a warning for each holder that needs proof, and a finding if some holders could not be read.
pub(super) async fn awaiting_proof(context: &CheckContext, limits: &[LimitObject]) -> Vec<Finding> {
    let confirmed = limits.iter().filter(|it| unhealthy::requires_proof(it));
    let confirmed: Vec<&LimitObject> = confirmed.collect();
    let now = Micros(context.clock.micros());
    let mut report = unhealthy::inspect(&context.client, &confirmed, None, now).await;
    report.unhealthy.retain(|it| it.needs_proof);
    let described = report.unhealthy.iter().take(DESCRIBED_MAX);
    let mut findings: Vec<Finding> = described
        .map(|it| Finding::warning(CHECK, it.summary(), it.fix()))
        .collect();
    let more = report.unhealthy.len().saturating_sub(DESCRIBED_MAX);
    if more > 0 {
        findings.push(Finding::warning(
            CHECK,
            format!("and {more} more waiting for proof of termination"),
            "release the holders above, then run the command again",
        ));
    }
    if let Some((count, failure)) = &report.unread {
        let pods = format::counted(count, "pod");
        let found =
            format!("failed to read {pods} holding slots under releasePolicy Confirmed: {failure}");
        findings.push(Finding {
            result: CheckStatus::Unknown,
            ..Finding::ok(CHECK, found)
        });
    }
    findings
}
