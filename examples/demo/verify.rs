//! Verifies the run by checking every version of every limit, lock and pod in etcd.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use k8s_openapi::api::events::v1::Event;
use kube::Api;
use kube::api::ListParams;
use sluice::api::names;
use sluice_checker::{Assumptions, Scope, check, check_quiescent};
use sluice_testenv::RequestKind;

use super::Result;
use super::cluster::DemoCluster;

/// Checks the history and returns a summary. Fails if a limit was ever exceeded or any other
/// invariant was violated.
///
/// `before` holds the API server's request counts from before the first pod was created.
pub(super) async fn check_history(
    cluster: &DemoCluster,
    before: &BTreeMap<RequestKind, u64>,
) -> Result<String> {
    let requests = cluster.plane.api_requests().await?;
    let events = Api::<Event>::namespaced(cluster.client.clone(), &cluster.namespace)
        .list(&ListParams::default())
        .await?;
    let ours = |event: &&Event| event.reporting_controller.as_deref() == Some(names::REPORTER);
    let events = events.items.iter().filter(ours).count();
    let scope = Scope::namespace(&cluster.namespace);
    let history = sluice_testenv::history::record(&cluster.plane.etcd_url(), scope).await?;

    let nothing = Assumptions::none();
    let mut violations = check(&history, &nothing);
    violations.extend(check_quiescent(&history, &nothing));
    if let Some(first) = violations.first() {
        let count = violations.len();
        return Err(format!("found {count} violations; the first is: {first}").into());
    }
    let summary = history.summary();
    if summary.grants == 0 {
        return Err("the etcd history contains no grants, so nothing was checked".into());
    }
    let mut text = format!(
        "Checked {} versions of limits, locks and pods in etcd: no limit was ever exceeded, and no name was shared.\n",
        history.versions().len()
    );
    for (place, limit) in &summary.limits {
        let capacity = limit.slots.max(1);
        // The checker has already verified this. Check it again against the figures that are
        // printed.
        if limit.highest_running > capacity {
            return Err(format!("{place}: {} of {capacity} running", limit.highest_running).into());
        }
        if limit.leases > 0 {
            let (name, most, grants) = (&place.name, limit.highest_running, limit.leases);
            writeln!(
                text,
                "  {name:17} at most {most} of {capacity} running, {grants} grants"
            )?;
        }
    }
    let statuses = writes_of_sluice(&requests).saturating_sub(writes_of_sluice(before));
    let grants = summary.grants;
    let each = (statuses as f64 + grants as f64) / grants as f64;
    write!(
        text,
        "API writes per grant: {each:.2} ({statuses} to limits and locks, {grants} gates opened, {grants} grants), \
         and {events} events in total."
    )?;
    Ok(text)
}

/// Returns the number of writes to limits and locks, according to the API server's metrics.
fn writes_of_sluice(requests: &BTreeMap<RequestKind, u64>) -> u64 {
    let ours = |kind: &RequestKind| {
        kind.is_write() && ["concurrencylimits", "locks"].contains(&kind.resource.as_str())
    };
    let counts = requests.iter().filter(|(kind, _)| ours(kind));
    counts.map(|(_, count)| count).sum()
}
