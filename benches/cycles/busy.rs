//! Part (b): clients that acquire continuously, while the leader is killed, when the limit is paused, and where several
//! clients share the limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kube::api::{Patch, PatchParams};
use serde_json::json;
use sluice::client::{AcquireError, Client};
use tokio::task::JoinSet;

use super::Result;
use super::cluster::{BenchCluster, LIMIT};
use super::controller::Controller;
use super::report::{Goal, Report, milliseconds};
use super::sdk::builder;

/// Tasks of a client, with a slot for each of them.
const TASKS: usize = 64;
/// How long a task holds a slot: long enough that the CPUs are not the bottleneck.
const HOLDS: Duration = Duration::from_millis(2);
/// Time until clients reuse their claims and share the slots evenly.
const WARM_UP: Duration = Duration::from_secs(5);
const RUN: Duration = Duration::from_secs(10);
/// Programs with more tasks than there are slots.
const CLIENTS: usize = 4;
const SLOTS: usize = 16;

/// Tasks that acquire until they are stopped. Each returns the times of its acquisitions.
struct Busy {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<Result<Vec<Instant>>>,
}

impl Busy {
    fn start(client: &Client, tasks: usize) -> Self {
        let mut busy = Self {
            stop: Arc::default(),
            tasks: JoinSet::new(),
        };
        for _ in 0..tasks {
            let (client, stop) = (client.clone(), Arc::clone(&busy.stop));
            busy.tasks.spawn(async move {
                let mut times = Vec::new();
                while !stop.load(Ordering::Relaxed) {
                    // The timeout lets a task stop even while it waits for a paused limit.
                    let request = client.concurrency([LIMIT]).timeout(Duration::from_secs(2));
                    let slots = match request.acquire().await {
                        Err(AcquireError::Timeout { .. }) => continue,
                        result => result?,
                    };
                    times.push(Instant::now());
                    tokio::time::sleep(HOLDS).await;
                    slots.release().await?;
                }
                Ok(times)
            });
        }
        busy
    }

    /// The times of all acquisitions, in order.
    async fn stop(mut self) -> Result<Vec<Instant>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut times = Vec::new();
        while let Some(ended) = self.tasks.join_next().await {
            times.extend(ended??);
        }
        times.sort();
        Ok(times)
    }
}

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let (gap, pause_delay) = leader_dies_and_limit_is_paused(cluster).await?;
    let what = "(b) 64 busy tasks, leader killed: longest gap between acquisitions";
    report.add(what, gap, "ms", Goal::AtMost(50.0));
    let what = "(b) from pausing a limit to the last acquisition";
    report.add(what, pause_delay, "ms", Goal::AtMost(50.0));
    let share = least_share(cluster).await?;
    let what = "(b) 4 clients on 16 slots: smallest share / mean";
    report.add(what, share, "", Goal::AtLeast(0.8));
    Ok(())
}

/// The longest time without an acquisition after the leader was killed, and the time from the pause of the limit to the
/// last acquisition. Both are in milliseconds.
async fn leader_dies_and_limit_is_paused(cluster: &BenchCluster) -> Result<(f64, f64)> {
    let (controller, namespace) = Controller::with_limit(cluster, "busy", TASKS).await?;
    let client = builder(cluster, &namespace).connect().await?;
    let busy = Busy::start(&client, TASKS);
    tokio::time::sleep(WARM_UP).await;
    let begun = Instant::now();
    controller.kill().await?;
    tokio::time::sleep(RUN).await;
    let ended = Instant::now();
    let controller = Controller::start(cluster, &namespace, false).await?;
    tokio::time::sleep(WARM_UP).await;
    let paused = json!({"spec": {"mode": "Paused"}});
    cluster
        .limits(&namespace)
        .patch(LIMIT, &PatchParams::default(), &Patch::Merge(paused))
        .await?;
    let paused = Instant::now();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let times = busy.stop().await?;
    client.close(Duration::from_secs(10)).await;
    controller.kill().await?;
    let killed = times.iter().filter(|at| **at >= begun && **at <= ended);
    let killed: Vec<Instant> = std::iter::once(begun)
        .chain(killed.copied())
        .chain([ended])
        .collect();
    let gaps = killed.windows(2).map(|pair| pair[1] - pair[0]);
    let last = times.last().copied().unwrap_or(paused);
    Ok((
        milliseconds(gaps.max().unwrap_or_default()),
        milliseconds(last.saturating_duration_since(paused)),
    ))
}

/// The acquisitions of the client that has the fewest, divided by the mean of all clients.
async fn least_share(cluster: &BenchCluster) -> Result<f64> {
    let (controller, namespace) = Controller::with_limit(cluster, "shares", SLOTS).await?;
    let (mut clients, mut workloads) = (Vec::new(), Vec::new());
    for _ in 0..CLIENTS {
        let client = builder(cluster, &namespace).connect().await?;
        workloads.push(Busy::start(&client, SLOTS));
        clients.push(client);
    }
    tokio::time::sleep(WARM_UP).await;
    let begun = Instant::now();
    tokio::time::sleep(RUN).await;
    let mut counts = Vec::new();
    for workload in workloads {
        let times = workload.stop().await?;
        counts.push(
            times
                .iter()
                .filter(|at| **at >= begun && **at < begun + RUN)
                .count(),
        );
    }
    for client in clients {
        client.close(Duration::from_secs(10)).await;
    }
    controller.kill().await?;
    let (all, least) = (counts.iter().sum::<usize>(), counts.iter().min());
    Ok(least.copied().unwrap_or(0) as f64 * CLIENTS as f64 / all as f64)
}
