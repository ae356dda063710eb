//! Reports holders that are stuck or are waiting for proof of termination. Tested in `tests/it/cli/why/unhealthy.rs`.

use std::sync::Arc;

use super::{CheckContext, Finding};
use crate::cli::output::format;
use crate::cli::query::read::released;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::unhealthy::{self, Unhealthy};
use crate::ledger::{Lease, LimitObject, Micros, Uid};

pub(super) const CHECK: &str = "holders";

/// Inspects the holders that block a request or may need proof. Returns those with a problem, and a
/// finding if some could not be read. With `only`, inspects the holders of that namespace's limits,
/// and its own holders of shared limits.
pub(super) async fn inspect(
    context: &CheckContext,
    snapshot: &Snapshot,
    only: Option<&str>,
) -> (Vec<Unhealthy>, Option<Finding>) {
    let has_queue =
        |limit: &LimitObject| limit.status.read().is_some_and(|status| status.waiting > 0);
    let relevant: Vec<&LimitObject> = snapshot
        .limits
        .values()
        .filter(|limit| has_queue(limit) || unhealthy::requires_proof(limit))
        .collect();
    let now = Micros(context.clock.micros());
    let is_selected =
        |limit: &LimitObject, lease: &Lease| unhealthy::concerns(only, &limit.key, lease);
    let known = |uid: &Uid| snapshot.requests.get(uid).map(Arc::as_ref).cloned();
    let report =
        unhealthy::inspect_where(&context.client, &relevant, &is_selected, &known, now).await;

    let unread = report.unread.map(|(count, failure)| {
        let pods = format::counted(count, "pod");
        let found = format!("failed to read {pods} holding slots that may be stuck: {failure}");
        Finding::unknown(CHECK, found)
    });
    (report.unhealthy, unread)
}

/// Returns a warning for each holder that is running after a forced release.
pub(super) fn released(snapshot: &Snapshot, limits: &[LimitObject]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for limit in limits {
        let running = limit
            .released
            .iter()
            .filter_map(|uid| released::describe(limit, &snapshot.requests.get(uid)?.view));
        findings.extend(running.map(|(problem, fix)| Finding::warning(CHECK, problem, fix)));
    }
    findings
}
