//! Part (r): clients that acquire often. They use one claim for many acquisitions, and release it when a pod waits.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use sluice::client::Client;
use tokio::task::JoinSet;

use super::Result;
use super::cluster::{BenchCluster, LIMIT, gated_pod};
use super::controller::Controller;
use super::etcd;
use super::observer::Observer;
use super::report::{Goal, Report, median, milliseconds, percentile, rate};
use super::sdk::{builder, cycles};
use super::writes::RESOURCES;

/// Number of clients, tasks per client, and the goal for total cycles per second.
const SIZES: [(usize, usize, f64); 3] = [(1, 1, 50_000.0), (1, 64, 100_000.0), (64, 1, 100_000.0)];
/// Tasks of one client, and the slots that they compete for.
const CONTENDED: (usize, usize) = (64, 16);
/// Slots of the limit for which pods wait while a client uses all of them.
const SLOTS: usize = 64;
/// Pods that are created while that client runs.
const PODS: usize = 50;
/// Time between two of these pods.
const POD_INTERVAL: Duration = Duration::from_millis(300);
/// How long a task of that client uses a slot.
const USE: Duration = Duration::from_millis(100);
/// Number of times that 64 tasks start together.
const BURSTS: usize = 7;
/// Slots of the limit that twice as many tasks keep busy.
const BUSY_SLOTS: usize = 1_000;
/// Duration of that run, in which every slot is recalled several times.
const BUSY_RUN: Duration = Duration::from_secs(40);
/// Duration of a run.
const RUN: Duration = Duration::from_secs(10);

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    for (clients, tasks, goal) in SIZES {
        let (cycles, writes) = continuously(cluster, clients, tasks, clients * tasks).await?;
        let what = format!("(r) {clients} clients with {tasks} tasks");
        report.add(format!("{what}: cycles"), cycles, "/s", Goal::AtLeast(goal));
        let what = format!("{what}: API writes per 1,000 cycles");
        report.add(what, writes * 1_000.0, "", Goal::AtMost(10.0));
    }
    let (cycles, writes) = oversubscribed(cluster).await?;
    let what = "(r) 2,000 tasks on 1,000 busy slots";
    report.add(format!("{what}: cycles"), cycles, "/s", Goal::None);
    let percent = 100.0 * cycles / rate(BUSY_SLOTS, USE);
    let of_ideal = format!("{what}: share of the ideal rate");
    report.add(of_ideal, percent, "%", Goal::AtLeast(50.0));
    let what = format!("{what}: API writes per 1,000 cycles");
    report.add(what, writes * 1_000.0, "", Goal::AtMost(500.0));
    for clients in [1, 64] {
        let completed = etcd::cycles(cluster, clients, RUN).await?;
        let what = format!("(r) etcd's own lock, {clients} clients: cycles");
        report.add(what, rate(completed, RUN), "/s", Goal::None);
    }
    for (what, own_claims) in [
        ("(r) 64 tasks that start together", false),
        ("(r) the same with a claim per task", true),
    ] {
        let (waits, writes) = burst(cluster, own_claims).await?;
        report.add(
            format!("{what}: until all hold a slot"),
            waits,
            "ms",
            Goal::None,
        );
        report.add(format!("{what}: API writes"), writes, "", Goal::None);
    }
    let (waits, after_use) = pods_beside(cluster).await?;
    let what = "(r) pod competing with 64 busy tasks: slot release to open gate";
    for (what, waits, goal) in [
        (what, after_use, Goal::AtMost(50.0)),
        ("(r) the same, from pod creation", waits, Goal::None),
    ] {
        let half = median(waits.iter().copied());
        report.add(format!("{what}, p50"), half, "ms", goal);
        let most = percentile(waits, 0.99);
        report.add(format!("{what}, p99"), most, "ms", Goal::None);
    }
    Ok(())
}

/// Part (c): one client with more tasks than slots.
pub(super) async fn run_contended(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let (tasks, slots) = CONTENDED;
    let (cycles, writes) = continuously(cluster, 1, tasks, slots).await?;
    let mut report = report.about(format!("(c) {tasks} tasks on {slots} slots: "));
    report.note("cycles", cycles, "/s");
    report.note("API writes per 1,000 cycles", writes * 1_000.0, "");
    Ok(())
}

/// Returns total cycles per second, and API writes per cycle.
async fn continuously(
    cluster: &BenchCluster,
    count: usize,
    tasks: usize,
    slots: usize,
) -> Result<(f64, f64)> {
    let (controller, namespace) = Controller::with_limit(cluster, "often", slots).await?;
    let mut clients = Vec::new();
    for _ in 0..count {
        clients.push(builder(cluster, &namespace).connect().await?);
    }
    together(&clients, tasks, Duration::from_secs(3)).await?;
    let before = cluster.writes(RESOURCES).await?;
    let completed = together(&clients, tasks, RUN).await?;
    let writes = cluster.writes(RESOURCES).await? - before;
    for client in clients {
        client.close(Duration::from_secs(10)).await;
    }
    controller.kill().await?;
    Ok((rate(completed, RUN), writes as f64 / completed as f64))
}

/// Returns cycles per second, and API writes per cycle, of a client whose tasks always wait for each other.
async fn oversubscribed(cluster: &BenchCluster) -> Result<(f64, f64)> {
    let (controller, namespace) = Controller::with_limit(cluster, "busy", BUSY_SLOTS).await?;
    let client = builder(cluster, &namespace).connect().await?;
    let (stop, inside): (Arc<AtomicBool>, Arc<Mutex<Inside>>) = Default::default();
    let mut busy = JoinSet::new();
    for _ in 0..2 * BUSY_SLOTS {
        let (stop, inside) = (Arc::clone(&stop), Arc::clone(&inside));
        busy.spawn(use_slots(client.clone(), stop, inside));
    }
    let ended = || inside.lock().unwrap_or_else(PoisonError::into_inner).ended;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let before = (cluster.writes(RESOURCES).await?, ended());
    tokio::time::sleep(BUSY_RUN).await;
    let completed = ended() - before.1;
    let writes = cluster.writes(RESOURCES).await? - before.0;
    stop.store(true, Ordering::Relaxed);
    while let Some(ended) = busy.join_next().await {
        ended??;
    }
    client.close(Duration::from_secs(10)).await;
    controller.kill().await?;
    Ok((rate(completed, BUSY_RUN), writes as f64 / completed as f64))
}

async fn together(clients: &[Client], tasks: usize, time: Duration) -> Result<usize> {
    let mut running = JoinSet::new();
    for client in clients {
        let client = client.clone();
        running.spawn(async move { cycles(&client, tasks, time).await });
    }
    super::total(running).await
}

/// Starts 64 tasks together. Returns the time until all of them hold a slot, in milliseconds, and the API writes until all
/// of them have released it.
async fn burst(cluster: &BenchCluster, own_claims: bool) -> Result<(f64, f64)> {
    let (controller, namespace) = Controller::with_limit(cluster, "burst", SLOTS).await?;
    let (mut waits, mut writes) = (Vec::new(), Vec::new());
    for _ in 0..BURSTS {
        let options = builder(cluster, &namespace);
        let options = if own_claims {
            options.own_claims()
        } else {
            options
        };
        let client = options.connect().await?;
        // The first acquisition opens the client's connections and its watch.
        let first = client.concurrency([LIMIT]).own_claim();
        first.acquire().await?.release().await?;
        cluster
            .wait_for_limit(&namespace, "to be free", is_free)
            .await?;
        let before = cluster.writes(RESOURCES).await?;
        let begun = Instant::now();
        let all = (0..SLOTS).map(|_| client.concurrency([LIMIT]).acquire());
        let all = futures::future::try_join_all(all).await?;
        waits.push(milliseconds(begun.elapsed()));
        drop(all);
        client.close(Duration::from_secs(10)).await;
        cluster
            .wait_for_limit(&namespace, "to be free", is_free)
            .await?;
        writes.push((cluster.writes(RESOURCES).await? - before) as f64);
    }
    controller.kill().await?;
    Ok((median(waits), median(writes)))
}

fn is_free(status: &serde_json::Value) -> bool {
    status["inUse"] == 0
}

/// How many of a client's tasks hold a slot, how many uses have ended, and when all slots were last in use.
#[derive(Default)]
struct Inside {
    count: usize,
    ended: usize,
    full_until: Option<Instant>,
}

impl Inside {
    fn end(&mut self) {
        if self.count == SLOTS {
            self.full_until = Some(Instant::now());
        }
        self.count = self.count.saturating_sub(1);
        self.ended += 1;
    }
}

/// Acquires and uses a slot, repeatedly.
async fn use_slots(
    client: Client,
    stop: Arc<AtomicBool>,
    inside: Arc<Mutex<Inside>>,
) -> Result<()> {
    let lock = || inside.lock().unwrap_or_else(PoisonError::into_inner);
    while !stop.load(Ordering::Relaxed) {
        let slots = client.concurrency([LIMIT]).acquire().await?;
        lock().count += 1;
        tokio::time::sleep(USE).await;
        lock().end();
        slots.release().await?;
    }
    Ok(())
}

/// How long pods wait for a slot, in milliseconds, while one client uses all of them continuously: from their creation,
/// and from the release that freed the slot.
async fn pods_beside(cluster: &BenchCluster) -> Result<(Vec<f64>, Vec<f64>)> {
    let (controller, namespace) = Controller::with_limit(cluster, "beside", SLOTS).await?;
    let mut observer = Observer::start(cluster, &namespace).await?;
    let client = builder(cluster, &namespace).connect().await?;
    let (stop, inside): (_, Arc<Mutex<Inside>>) =
        (Arc::new(AtomicBool::new(false)), Arc::default());
    let mut busy = JoinSet::new();
    for _ in 0..SLOTS {
        busy.spawn(use_slots(
            client.clone(),
            Arc::clone(&stop),
            Arc::clone(&inside),
        ));
    }
    cluster
        .wait_for_limit(&namespace, "to be full", |status| status["inUse"] == SLOTS)
        .await?;
    let (mut waits, mut after_use) = (Vec::new(), Vec::new());
    for _ in 0..PODS {
        // Meanwhile, the client reacquires the slot that it gave to the last pod.
        tokio::time::sleep(POD_INTERVAL).await;
        let pods = cluster.create_all(&namespace, &gated_pod(), 1, 1).await?;
        let begun = Instant::now();
        let opened = observer.next().await?;
        waits.push(milliseconds(opened.at.saturating_duration_since(begun)));
        // The last moment at which all slots were in use. The release at that moment freed the pod's slot.
        let full_until = inside
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .full_until;
        let ended = full_until.ok_or("the client's slots were never all in use")?;
        after_use.push(milliseconds(opened.at.saturating_duration_since(ended)));
        cluster.delete_pods(&namespace, pods).await?;
        cluster
            .wait_for_limit(&namespace, "to be full again", |status| {
                let holders = status["leases"].as_array();
                let is_pod = |lease: &serde_json::Value| lease["kind"] == "Pod";
                status["inUse"] == SLOTS && !holders.is_some_and(|all| all.iter().any(is_pod))
            })
            .await?;
    }
    stop.store(true, Ordering::Relaxed);
    while let Some(ended) = busy.join_next().await {
        ended??;
    }
    client.close(Duration::from_secs(10)).await;
    controller.kill().await?;
    Ok((waits, after_use))
}
