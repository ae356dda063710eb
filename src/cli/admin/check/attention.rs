//! Reports the problems that `sluice ui` lists under *Needs attention*. Tested in
//! `tests/it/cli/views`.

use std::collections::BTreeMap;

use super::{CheckContext, Finding, holders};
use crate::cli::live::history::History;
use crate::cli::live::live_snapshot::LiveSnapshot;
use crate::cli::live::problems::{ProblemKind, ProblemRow, problems};
use crate::cli::query::model::visibility::HiddenRequests;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::unhealthy::DESCRIBED_MAX;
use crate::cli::query::report::explain::deadlocks::{self, ROLLOUTS_MAX};

const REQUESTS: &str = "requests";
const SERVICES: &str = "services";

/// Returns a warning for each problem of the cluster or of the namespace `only`, and a finding for any
/// part that could not be read.
pub(super) async fn check(
    context: &CheckContext,
    snapshot: Snapshot,
    only: Option<&str>,
) -> Vec<Finding> {
    let (stuck, unread) = holders::inspect(context, &snapshot, only).await;
    let snapshot = LiveSnapshot {
        deadlocks: deadlocks::find(&context.client, &snapshot).await,
        ..LiveSnapshot::new(snapshot, History::default())
    };
    let mut findings = findings(problems(&snapshot, &stuck, only));
    findings.extend(unread);

    let visibility = &snapshot.cluster.visibility;
    if visibility.hidden != HiddenRequests::Nothing {
        findings.push(Finding::unknown(REQUESTS, visibility.notes.join("; ")));
    }
    findings
}

/// Returns the check that warns about a kind of problem.
fn check_name(kind: ProblemKind) -> Option<&'static str> {
    match kind {
        ProblemKind::Pause => Some("paused"),
        ProblemKind::Requests => Some(REQUESTS),
        ProblemKind::Holder => Some(holders::CHECK),
        ProblemKind::Rollout | ProblemKind::Services => Some(SERVICES),
        ProblemKind::Overcommitted => Some("capacity"),
        // These fail the checks `limits` and `policies` instead, which sets the exit code.
        ProblemKind::Quarantine | ProblemKind::Unguarded => None,
    }
}

/// Describes all rollouts and the first [`DESCRIBED_MAX`] other problems of each check, and counts
/// the rest.
fn findings(problems: Vec<ProblemRow>) -> Vec<Finding> {
    let mut by_check: BTreeMap<(&'static str, usize), Vec<ProblemRow>> = BTreeMap::new();
    for problem in problems {
        if let Some(check) = check_name(problem.kind) {
            let described_max = match problem.kind {
                ProblemKind::Rollout => ROLLOUTS_MAX,
                _ => DESCRIBED_MAX,
            };
            by_check
                .entry((check, described_max))
                .or_default()
                .push(problem);
        }
    }

    let mut findings = Vec::new();
    for ((check, described_max), problems) in by_check {
        let more = problems.len().saturating_sub(described_max);
        for problem in problems.into_iter().take(described_max) {
            findings.push(Finding::warning(check, problem.summary, problem.remedy));
        }
        if more > 0 {
            findings.push(Finding::warning(
                check,
                format!("and {more} more"),
                "resolve the ones above, then run the command again",
            ));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn missing_limit_of_a_workload_is_referred_to_why() {
        let mut pod = fixtures::waiting("run", 1, json!({"sluice.dev/slots": "postgres"}));
        fixtures::set_owner(&mut pod, "Job", "nightly", "");

        let snapshot = fixtures::live_snapshot(&[], &[pod]);
        assert_eq!(
            findings(problems(&snapshot, &[], None)),
            [Finding::warning(
                REQUESTS,
                "pod team/run cannot start: limit team/postgres does not exist; correct the name if it is wrong; \
                 create it if it is new, or run without it (sluice.dev/if-missing: Ignore)",
                "run `sluice why run -n team`"
            )]
        );
    }

    #[test]
    fn pauses_and_missing_limits_are_reported_up_to_a_bound() {
        let paused = fixtures::paused_at_nine(fixtures::limit("db", json!({"slots": 1}), &[]));
        let names = ["db", "aaa", "bbb", "ccc", "ddd", "eee", "fff", "ggg"];
        let pods = names.map(|name| fixtures::waiting(name, 1, json!({"sluice.dev/slots": name})));

        let snapshot = fixtures::live_snapshot(&[paused], &pods);
        let findings = findings(problems(&snapshot, &[], None));
        assert_eq!(
            findings[0],
            Finding::warning(
                "paused",
                "limit team/db is paused (since 2026-11-21 09:00:00 UTC), and blocks 1 request",
                "run `sluice resume db -n team`"
            )
        );
        let missing = &findings[1].found;
        assert!(
            missing.starts_with("pod team/aaa cannot start: limit team/aaa does not exist"),
            "{missing}"
        );
        assert_eq!(findings[6].found, "and 2 more");
        assert_eq!(findings.len(), 7);
    }
}
