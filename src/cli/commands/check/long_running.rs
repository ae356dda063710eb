//! Reports waiting requests that cannot fit beside the pods of long-running workloads. Tested in `tests/it/cli/why.rs`.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster_state::{join_truncated, read_failure};
use super::{CheckContext, Finding};
use crate::cli::args::Server;
use crate::cli::query::snapshot::Snapshot;
use crate::cli::query::unhealthy::DESCRIBED_MAX;
use crate::ledger::{BlockingServices, LimitObject};

const CHECK: &str = "services";

/// Returns a warning for each limit or lock of which long-running workloads leave too little for a waiting request.
pub(super) async fn blocking(context: &CheckContext, limits: &[LimitObject]) -> Vec<Finding> {
    let has_queue = |it: &&LimitObject| it.status.read().is_some_and(|it| it.waiting > 0);
    let limits = limits.iter().filter(has_queue);
    let namespaces: BTreeSet<String> = limits.map(|it| it.key.namespace.to_string()).collect();
    let Some(namespace) = namespaces.first().cloned() else {
        return Vec::new();
    };
    let server = Server {
        client: context.client.clone(),
        clock: context.clock.clone(),
        namespace,
    };
    match Snapshot::read(&server, &namespaces, Vec::new(), None).await {
        Ok(snapshot) => findings(&snapshot),
        Err(error) => vec![read_failure(CHECK, &error)],
    }
}

fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let mut blocked: BTreeMap<BlockingServices, Vec<String>> = BTreeMap::new();
    for (view, _) in snapshot.ledger.waiting_requests() {
        if let Some(workloads) = snapshot.ledger.blocking_services(&view.uid) {
            let name = format!("{} {}/{}", view.kind().word(), view.namespace, view.name);
            blocked.entry(workloads).or_default().push(name);
        }
    }
    let more = blocked.len().saturating_sub(DESCRIBED_MAX);
    let more = (more > 0).then(|| {
        Finding::warning(
            CHECK,
            format!("and {more} more limits or locks"),
            "resolve the ones above, then run the command again",
        )
    });
    let described = blocked.into_iter().take(DESCRIBED_MAX);
    let described = described.map(|(workloads, mut names)| {
        names.sort_unstable();
        let found = format!("{} cannot start while {workloads}", join_truncated(&names));
        Finding::warning(CHECK, found, workloads.remedy())
    });
    described.chain(more).collect()
}
