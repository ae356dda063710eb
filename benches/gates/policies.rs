//! Part `policies`: the cost of the admission policies for pods unrelated to Sluice: creation, status updates and label changes.
//!
//! Two control planes serve the same requests alternately, one of them with the policies of the chart. Half-way the policies
//! move to the other one, so a difference between the two cancels out. The report has the time of a request and the
//! server's CPU time for it. The latter does not depend on what else runs on the machine.

use std::time::Instant;

use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use super::Result;
use super::chart_policies::{render, set};
use super::cluster::{BenchCluster, plain_pod};
use super::report::{Goal, Report, median, milliseconds};

/// Turns of each control plane, before and after the policies move.
const TURNS: usize = 10;
/// Turns that are discarded first, because the server keeps compiling and checking policies for seconds.
const WARM_UP_TURNS: usize = 2;
/// Pods per turn. Each gets one request of each kind.
const PODS: usize = 100;

/// The requests, and the goal for each: the fraction of its speed that remains with the policies.
const REQUESTS: [(&str, f64); 3] = [
    ("create a pod", 0.95),
    ("update its status", 0.95),
    ("change its labels", 0.95),
];

/// Latencies and server CPU time for one kind of request, in milliseconds.
#[derive(Clone, Default)]
struct Cost {
    times: Vec<f64>,
    cpu: f64,
}

/// One of the two control planes.
struct Side<'a> {
    cluster: &'a BenchCluster,
    namespace: String,
}

/// The costs of each kind of request without policies, and with them.
type Costs = [[Cost; REQUESTS.len()]; 2];

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let policies = render().await?;
    report_costs(&compare(cluster, &policies).await?, report);
    Ok(())
}

async fn compare(cluster: &BenchCluster, policies: &str) -> Result<Costs> {
    let another = BenchCluster::start().await?;
    let mut sides = Vec::new();
    for cluster in [cluster, &another] {
        let namespace = cluster.plane.namespace("creation").await?;
        sides.push(Side { cluster, namespace });
    }
    let mut costs = Costs::default();
    for half in 0..2 {
        for (index, side) in sides.iter().enumerate() {
            set(side.cluster, &side.namespace, policies, index == half).await?;
        }
        for turn in 0..WARM_UP_TURNS {
            for side in &sides {
                side.take_turn(turn, &mut Default::default()).await?;
            }
        }
        for turn in 0..TURNS {
            // The control planes alternate in going first.
            for index in [turn % 2, (turn + 1) % 2] {
                sides[index]
                    .take_turn(turn, &mut costs[usize::from(index == half)])
                    .await?;
            }
        }
    }
    set(cluster, &sides[0].namespace, policies, false).await?;
    Ok(costs)
}

fn report_costs([without, with]: &Costs, report: &mut Report) {
    for (index, (what, goal)) in REQUESTS.into_iter().enumerate() {
        let (without, with) = (&without[index], &with[index]);
        let time = |cost: &Cost| median(cost.times.iter().copied());
        let cpu = |cost: &Cost| cost.cpu / cost.times.len() as f64;
        for (side, cost) in [("without", without), ("with", with)] {
            let line = format!("{what}, {side} policies");
            report.add(&line, time(cost), "ms", Goal::None);
            let line = format!("{line}: server CPU time");
            report.add(line, cpu(cost), "ms", Goal::None);
        }
        let goal = Goal::AtLeast(goal);
        let line = format!("{what}: time without / with policies");
        report.add(line, time(without) / time(with), "", goal);
        let ratio = cpu(without) / cpu(with);
        let line = format!("{what}: CPU time without / with policies");
        report.add(line, ratio, "", goal);
    }
}

impl Side<'_> {
    /// Sends the requests of one turn sequentially.
    async fn take_turn(
        &self,
        turn: usize,
        [create, status, labels]: &mut [Cost; REQUESTS.len()],
    ) -> Result<()> {
        let pods = self.cluster.pods(&self.namespace);
        let pod = serde_json::from_value(plain_pod())?;
        let mut names = Vec::new();
        self.measure(create, async || {
            let created = pods.create(&PostParams::default(), &pod).await?;
            names.extend(created.metadata.name);
            Ok(())
        })
        .await?;
        let params = PatchParams::default();
        let mut next = names.iter();
        self.measure(status, async || {
            let name = next.next().ok_or("a pod has no name")?;
            pods.patch_status(name, &params, &Patch::Strategic(running(turn)))
                .await?;
            Ok(())
        })
        .await?;
        let mut next = names.iter();
        let other = json!({"metadata": {"labels": {"app": "other"}}});
        self.measure(labels, async || {
            let name = next.next().ok_or("a pod has no name")?;
            pods.patch(name, &params, &Patch::Merge(&other)).await?;
            Ok(())
        })
        .await?;
        self.cluster.delete_pods(&self.namespace, names).await
    }

    /// Sends one request for each pod.
    async fn measure(
        &self,
        cost: &mut Cost,
        mut request: impl AsyncFnMut() -> Result<()>,
    ) -> Result<()> {
        let before = self.cluster.server_cpu_seconds()?;
        for _ in 0..PODS {
            let start = Instant::now();
            request().await?;
            cost.times.push(milliseconds(start.elapsed()));
        }
        cost.cpu += (self.cluster.server_cpu_seconds()? - before) * 1_000.0;
        Ok(())
    }
}

/// What a kubelet reports when a pod has started.
fn running(turn: usize) -> Value {
    let condition = |kind: &str| json!({"type": kind, "status": "True"});
    let kinds = [
        "PodReadyToStartContainers",
        "Initialized",
        "Ready",
        "ContainersReady",
    ];
    json!({"status": {
        "phase": "Running", "hostIP": "10.0.0.1", "podIP": "10.1.0.1", "podIPs": [{"ip": "10.1.0.1"}],
        "conditions": kinds.map(condition),
        "containerStatuses": [{
            "name": "main", "image": "none", "imageID": "none", "ready": true, "restartCount": turn,
            "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}},
        }],
    }})
}
