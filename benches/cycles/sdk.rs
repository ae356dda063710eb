//! Part (a): acquire and release by the SDK, with a claim for each acquisition, against the baseline.

use std::time::{Duration, Instant};

use sluice::client::{Client, ClientBuilder};
use tokio::task::JoinSet;

use super::Result;
use super::baseline::Baseline;
use super::cluster::{BenchCluster, LIMIT};
use super::controller::Controller;
use super::report::{Goal, Report, median, rate};

/// Number of clients, and the goal for their ratio to the baseline.
const CLIENTS: [(usize, f64); 4] = [(1, 0.65), (4, 0.6), (16, 0.6), (64, 0.6)];
/// Interleaved runs of each.
const RUNS: usize = 5;
/// How long a run takes.
const RUN: Duration = Duration::from_secs(4);

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    for (clients, goal) in CLIENTS {
        let (controller, namespace) = Controller::with_limit(cluster, "cycles", clients).await?;
        let baseline = Baseline::set(cluster, clients).await?;
        let (mut rates, mut bare) = (Vec::new(), Vec::new());
        // The first run of each warms caches and connections, and is not counted.
        let sdk = connect(cluster, &namespace).await?;
        cycles(&sdk, clients, Duration::from_secs(1)).await?;
        baseline.run(clients, Duration::from_secs(1)).await?;
        for _ in 0..RUNS {
            rates.push(rate(cycles(&sdk, clients, RUN).await?, RUN));
            bare.push(rate(baseline.run(clients, RUN).await?, RUN));
        }
        let (sdk_rate, bare) = (median(rates), median(bare));
        let mut report = report.about(format!("(a) {clients} clients: "));
        report.note("cycles", sdk_rate, "/s");
        report.note("baseline", bare, "/s");
        report.add("ratio", sdk_rate / bare, "", Goal::AtLeast(goal));
        sdk.close(Duration::from_secs(10)).await;
        controller.kill().await?;
    }
    Ok(())
}

/// Connects one client for all tasks, as an application would. Every acquisition has a dedicated claim.
pub(super) async fn connect(cluster: &BenchCluster, namespace: &str) -> Result<Client> {
    Ok(builder(cluster, namespace).own_claims().connect().await?)
}

pub(super) fn builder(cluster: &BenchCluster, namespace: &str) -> ClientBuilder {
    Client::builder()
        .kube(cluster.client.clone())
        .namespace(namespace)
}

/// Runs tasks for some time. Returns how many cycles they completed.
pub(super) async fn cycles(client: &Client, tasks: usize, time: Duration) -> Result<usize> {
    let end = Instant::now() + time;
    let mut running = JoinSet::new();
    for _ in 0..tasks {
        let client = client.clone();
        running.spawn(async move {
            let mut cycles = 0;
            while Instant::now() < end {
                let slots = client.concurrency([LIMIT]).acquire().await?;
                slots.release().await?;
                cycles += 1;
            }
            Ok::<usize, super::Error>(cycles)
        });
    }
    super::total(running).await
}
