//! Parts `baseline` and `throughput`: slots become free for 1,000 of the waiting pods. This is compared with a bare loop that opens as many
//! gates.

use std::time::Instant;

use super::Result;
use super::baseline;
use super::cluster::{BenchCluster, BenchPod};
use super::controller::Controller;
use super::observer::Observer;
use super::report::{Goal, Report, median, rate};

/// Gates that open in one run. This is also the most leases that a limit can have.
const OPENED: usize = 1_000;
/// Pods that wait in the larger of the two queues.
const MANY: usize = 10_000;
/// Interleaved runs of each kind.
const PAIRS: usize = 5;
/// Numbers of connections of the baselines. The controller is compared with the last one.
const CONNECTIONS: [usize; 4] = [1, 4, 16, 64];

/// Measures only the baselines.
pub(super) async fn baselines_only(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let mut baselines = [const { Vec::new() }; CONNECTIONS.len()];
    for _ in 0..PAIRS {
        measure_baselines(cluster, &mut baselines).await?;
    }
    report_baselines(report, &baselines);
    Ok(())
}

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let few = Queue::fill(cluster, OPENED).await?;
    let many = Queue::fill(cluster, MANY).await?;
    let mut baselines = [const { Vec::new() }; CONNECTIONS.len()];
    let (mut with_few, mut with_many, mut costs) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..PAIRS {
        measure_baselines(cluster, &mut baselines).await?;
        let (rate, cost) = few.open(cluster).await?;
        with_few.push(rate);
        costs.push(cost);
        with_many.push(many.open(cluster).await?.0);
    }
    report_baselines(report, &baselines);
    let sluice_rate = median(with_few);
    let rate_with_many = median(with_many);
    let equal = baselines
        .last()
        .map_or(f64::NAN, |it| median(it.iter().copied()));
    let (ratio, flat) = (sluice_rate / equal, rate_with_many / sluice_rate);
    let mut report = report.about("(b) ");
    report.note("1,000 of 1,000 waiting pods", sluice_rate, "/s");
    report.note("1,000 of 10,000 waiting pods", rate_with_many, "/s");
    let cost = "controller CPU time per grant";
    report.note(cost, median(costs), "ms");
    let part = "Sluice / baseline at equal concurrency";
    report.add(part, ratio, "", Goal::AtLeast(0.85));
    let part = "with 10,000 waiting / with 1,000";
    report.add(part, flat, "", Goal::AtLeast(0.8));
    Ok(())
}

async fn measure_baselines(
    cluster: &BenchCluster,
    baselines: &mut [Vec<f64>; CONNECTIONS.len()],
) -> Result<()> {
    for (connections, rates) in CONNECTIONS.into_iter().zip(baselines) {
        rates.push(baseline::run(cluster, OPENED, connections).await?);
    }
    Ok(())
}

fn report_baselines(report: &mut Report, baselines: &[Vec<f64>; CONNECTIONS.len()]) {
    for (connections, rates) in CONNECTIONS.into_iter().zip(baselines) {
        let what = format!("(a) baseline over {connections} connections");
        report.add(what, median(rates.iter().copied()), "/s", Goal::None);
    }
}

/// A limit without slots, the pods that wait for it, and the controller of both.
struct Queue {
    namespace: String,
    waiting: usize,
    controller: Controller,
}

impl Queue {
    async fn fill(cluster: &BenchCluster, waiting: usize) -> Result<Self> {
        let (controller, namespace) = Controller::with_limit(cluster, "opening", 0).await?;
        let queue = Self {
            namespace,
            waiting,
            controller,
        };
        queue.add(cluster, waiting).await?;
        Ok(queue)
    }

    async fn add(&self, cluster: &BenchCluster, pods: usize) -> Result<Vec<BenchPod>> {
        let created = cluster.create_pods(&self.namespace, pods).await?;
        self.controller.waits_for(self.waiting).await?;
        Ok(created)
    }

    /// Opens 1,000 slots, and then restores the queue as it was. Returns the gates opened per second, until the last one
    /// was observed open, and the controller's CPU time per gate in milliseconds.
    async fn open(&self, cluster: &BenchCluster) -> Result<(f64, f64)> {
        let namespace = &self.namespace;
        let mut observer = Observer::start(cluster, namespace).await?;
        let cpu = self.controller.cpu_seconds()?;
        let start = Instant::now();
        let (resized, opened) = tokio::join!(
            cluster.resize(namespace, OPENED),
            observer.next_many(OPENED)
        );
        resized?;
        let opened = opened?;
        let last = opened.last().map_or(start, |it| it.at);
        let cpu = self.controller.cpu_seconds()? - cpu;
        cluster.resize(namespace, 0).await?;
        cluster
            .delete_pods(namespace, opened.into_iter().map(|it| it.pod))
            .await?;
        cluster
            .wait_for_limit(namespace, "to be free", |status| status["inUse"] == 0)
            .await?;
        self.add(cluster, OPENED).await?;
        Ok((rate(OPENED, last - start), cpu * 1_000.0 / OPENED as f64))
    }
}
