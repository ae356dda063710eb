//! Part (w): API writes per cycle, by the server's own count.

use std::time::Duration;

use super::Result;
use super::cluster::{BenchCluster, LIMIT};
use super::controller::Controller;
use super::report::{Goal, Report};
use super::sdk::{connect, cycles};

/// Duration of a run.
const RUN: Duration = Duration::from_secs(5);
/// Kinds that a cycle may write.
pub(super) const RESOURCES: &[&str] = &["slotclaims", "concurrencylimits", "locks", "events"];

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    for (clients, goal) in [(1, 6.0), (16, 4.4)] {
        let (controller, namespace) =
            Controller::with_limit(cluster, "cycle-writes", clients).await?;
        let sdk = connect(cluster, &namespace).await?;
        // Opens the connections, and makes the controller write the limit's first conditions.
        drop(sdk.concurrency([LIMIT]).acquire().await?.release().await);
        let before = cluster.wait_for_no_writes(RESOURCES).await?;
        let completed = cycles(&sdk, clients, RUN).await?;
        let after = cluster.wait_for_no_writes(RESOURCES).await?;
        let writes = (after - before) as f64 / completed as f64;
        let what = format!("(w) API writes per cycle, {clients} clients on {clients} slots");
        report.add(what, writes, "", Goal::AtMost(goal));
        sdk.close(Duration::from_secs(10)).await;
        controller.kill().await?;
    }
    Ok(())
}
