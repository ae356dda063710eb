//! Part `handoff`: the time from a holder's termination until the next gate is open.
//!
//! The minimum is one write of the limit's status, one patch of the next pod, and one watch delivery (of the termination, to
//! the controller). Each of these is also measured separately, interleaved with the handoffs. The benchmark's own watch
//! observes the end of a handoff, so a handoff has one delivery more than the sum with which it is compared.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::Result;
use super::baseline::BareLoop;
use super::cluster::{BenchCluster, BenchPod, LIMIT};
use super::controller::Controller;
use super::observer::{Observer, Opened};
use super::report::{Goal, Report, median, milliseconds, percentile, rate};

const PODS: usize = 300;
const SLOTS: usize = 10;

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    one_at_a_time(cluster, report).await?;
    for slots in [SLOTS, 1] {
        let (rate, gap) = continuously(cluster, slots).await?;
        let mut report = report.about(format!("{slots} slots, holders terminate immediately"));
        report.note("", rate, "/s");
        report.note(": gap p50", gap, "ms");
    }
    Ok(())
}

/// Terminates one holder at a time, each only after a new gate was observed open.
async fn one_at_a_time(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let mut queue = Queue::fill(cluster, SLOTS).await?;
    let mut bare = Bare::set(cluster, &queue).await?;
    let (mut gaps, mut puts, mut patches, mut deliveries) = (vec![], vec![], vec![], vec![]);
    while queue.seen < PODS {
        puts.push(bare.put_status().await?);
        let (patch, delivery) = bare.open_a_gate().await?;
        patches.push(patch);
        deliveries.push(delivery);
        gaps.push(milliseconds(queue.hand_off(cluster).await?));
    }
    let sum = [puts, patches, deliveries].map(median);
    let mut report = report.about("");
    for (what, value) in ["status PUT", "gate patch", "watch delivery"]
        .into_iter()
        .zip(sum)
    {
        report.note(&format!("bare {what}, p50"), value, "ms");
    }
    let gap = median(gaps.iter().copied());
    report.note("handoff p50", gap, "ms");
    report.note("handoff p99", percentile(gaps, 0.99), "ms");
    let ratio = gap / sum.iter().sum::<f64>();
    let part = "handoff p50 / sum of the bare requests";
    report.add(part, ratio, "", Goal::AtMost(1.5));
    queue.clear(cluster).await
}

/// Terminates every holder as soon as its gate is observed open. Returns pods per second, and the median gap between an
/// acknowledged termination and the next open gate, in milliseconds.
async fn continuously(cluster: &BenchCluster, slots: usize) -> Result<(f64, f64)> {
    let mut queue = Queue::fill(cluster, slots).await?;
    let start = Instant::now();
    let mut gaps = Vec::new();
    let mut ends: std::collections::VecDeque<Instant> = Default::default();
    let (ended, mut acknowledged) = tokio::sync::mpsc::unbounded_channel();
    let mut ending = tokio::task::JoinSet::new();
    let mut holders = std::mem::take(&mut queue.holders);
    while queue.seen < PODS {
        for pod in holders.drain(..) {
            let (pods, ended) = (cluster.pods(&queue.namespace), ended.clone());
            ending.spawn(async move {
                let _ = ended.send(end(&pods, &pod).await.map(|()| Instant::now()));
            });
        }
        tokio::select! {
            biased;
            Some(end) = acknowledged.recv() => ends.push_back(end?),
            opened = queue.observer.next() => {
                let Opened { pod, at } = opened?;
                queue.seen += 1;
                // The oldest unmatched termination freed the slot for this pod.
                if let Some(end) = ends.pop_front() {
                    gaps.push(milliseconds(at.saturating_duration_since(end)));
                }
                holders.push(pod);
            }
        }
    }
    let rate = rate(PODS - slots, start.elapsed());
    while ending.join_next().await.is_some() {}
    queue.clear(cluster).await?;
    Ok((rate, median(gaps)))
}

/// A limit all of whose slots are held, and pods that wait for them.
struct Queue {
    namespace: String,
    observer: Observer,
    holders: Vec<String>,
    pods: Vec<BenchPod>,
    /// Gates observed open so far.
    seen: usize,
    controller: Controller,
}

impl Queue {
    async fn fill(cluster: &BenchCluster, slots: usize) -> Result<Self> {
        let (controller, namespace) = Controller::with_limit(cluster, "handoff", slots).await?;
        let mut observer = Observer::start(cluster, &namespace).await?;
        let pods = cluster.create_pods(&namespace, PODS).await?;
        let opened = observer.next_many(slots).await?;
        controller.waits_for(PODS - slots).await?;
        Ok(Self {
            namespace,
            observer,
            holders: opened.into_iter().map(|it| it.pod).collect(),
            pods,
            seen: slots,
            controller,
        })
    }

    /// Terminates one holder. Returns the time from the acknowledgement until the next gate is observed open.
    async fn hand_off(&mut self, cluster: &BenchCluster) -> Result<Duration> {
        let oldest = self.holders.remove(0);
        end(&cluster.pods(&self.namespace), &oldest).await?;
        let end = Instant::now();
        let next = self.observer.next().await?;
        self.seen += 1;
        self.holders.push(next.pod);
        Ok(next.at.saturating_duration_since(end))
    }

    async fn clear(self, cluster: &BenchCluster) -> Result<()> {
        self.controller.kill().await?;
        cluster.delete_pods(&self.namespace, self.pods).await
    }
}

/// The requests of a handoff without a controller.
struct Bare {
    gates: BareLoop,
    observer: Observer,
    pods: Vec<BenchPod>,
    client: kube::Client,
    path: String,
    limit: Value,
    writes: u64,
}

impl Bare {
    /// A limit with a status as large as the real one, and pods to open.
    async fn set(cluster: &BenchCluster, queue: &Queue) -> Result<Self> {
        let namespace = cluster.plane.namespace("bare").await?;
        let real = cluster.limits(&queue.namespace).get(LIMIT).await?;
        let spec = real.spec.clone();
        let limit = sluice::api::ConcurrencyLimit::new(LIMIT, spec);
        let created = cluster
            .limits(&namespace)
            .create(&Default::default(), &limit)
            .await?;
        let mut limit = serde_json::to_value(created)?;
        limit["status"] = serde_json::to_value(real.status)?;
        limit["status"]["previousBatch"] = json!("");
        let mut bare = Self {
            gates: BareLoop::warm(cluster, &namespace, 1).await?,
            observer: Observer::start(cluster, &namespace).await?,
            pods: cluster.create_pods(&namespace, PODS).await?,
            client: cluster.plane.client(),
            path: format!(
                "/apis/sluice.dev/v1alpha1/namespaces/{namespace}/concurrencylimits/{LIMIT}/status"
            ),
            limit,
            writes: 0,
        };
        bare.put_status().await?;
        Ok(bare)
    }

    /// Sends one status PUT. Returns its time in milliseconds.
    async fn put_status(&mut self) -> Result<f64> {
        self.writes += 1;
        let status = &mut self.limit["status"];
        if self.writes > 1 {
            status["previousBatch"] = status["batch"].take();
        }
        status["batch"] = json!(format!("0123456789ab-{}", self.writes));
        let body = serde_json::to_vec(&self.limit)?;
        let request = http::Request::put(&self.path)
            .header("content-type", "application/json")
            .body(body)?;
        let start = Instant::now();
        let response = self.client.request_text(request).await?;
        let time = milliseconds(start.elapsed());
        self.limit = serde_json::from_str(&response)?;
        Ok(time)
    }

    /// Opens one gate. Returns the time of the patch, and the time from its acknowledgement to its delivery by a watch, in
    /// milliseconds.
    async fn open_a_gate(&mut self) -> Result<(f64, f64)> {
        let pod = self.pods.pop().ok_or("no more pods to open")?;
        let start = Instant::now();
        self.gates.open(&pod).await?;
        let acknowledged = Instant::now();
        let seen = self.observer.next().await?.at;
        let delivery = seen.saturating_duration_since(acknowledged);
        Ok((milliseconds(acknowledged - start), milliseconds(delivery)))
    }
}

/// Terminates a pod as a kubelet would report it.
pub(super) async fn end(pods: &Api<Pod>, name: &str) -> Result<()> {
    let status = json!({"status": {
        "phase": "Succeeded",
        "containerStatuses": [{
            "name": "main", "image": "none", "imageID": "", "ready": false, "restartCount": 0,
            "state": {"terminated": {"exitCode": 0, "reason": "Completed"}},
        }],
    }});
    pods.patch_status(name, &PatchParams::default(), &Patch::Strategic(status))
        .await?;
    Ok(())
}
