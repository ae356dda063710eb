//! Part `hostile`: one tenant creates 100,000 pods and claims that can never be served, each of which names many limits. The
//! controller stays within the chart's memory limit, and another tenant is served as before.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kube::Api;
use kube::api::PostParams;
use serde_json::json;
use sluice::api::{SlotClaim, names};

use super::Result;
use super::cluster::{BenchCluster, gated_pod};
use super::controller::Controller;
use super::observer::Observer;
use super::report::{Goal, Report, median};

/// Pods of the hostile tenant.
const PODS: usize = 90_000;
/// Claims of the hostile tenant.
const CLAIMS: usize = 10_000;
/// Limits that each of these pods and claims names. None of the limits exists.
const NAMED: usize = 20;
/// Maximum number of requests in flight.
const IN_FLIGHT: usize = 64;
/// Pods of the other tenant whose waiting time is measured.
const SERVED: usize = 20;
/// The container's memory limit in the chart, in MiB.
const MEMORY: f64 = 256.0;

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let team = cluster.plane.namespace("team").await?;
    let flood = cluster.plane.namespace("flood").await?;
    let both = format!("{team},{flood}");
    let controller = Controller::start(cluster, &both, false).await?;
    cluster.create_limit(&team, 1_000).await?;
    let before = milliseconds_to_grant(cluster, &team).await?;
    let begun = Instant::now();
    let flooded = flood_with(cluster, &flood);
    let meanwhile = async {
        // By then, there are more hostile objects than a controller keeps in memory.
        tokio::time::sleep(Duration::from_secs(20)).await;
        milliseconds_to_grant(cluster, &team).await
    };
    let (flooded, meanwhile) = tokio::join!(flooded, meanwhile);
    flooded?;
    println!("the flood took {:?}", begun.elapsed());
    let after = milliseconds_to_grant(cluster, &team).await?;
    report.add(
        "(j) pod to open gate, no hostile objects",
        before,
        "ms",
        Goal::None,
    );
    let mut report = report.about(format!("(j) {} hostile objects: ", PODS + CLAIMS));
    report.note("pod to open gate during the flood", meanwhile?, "ms");
    let part = "pod to open gate, after / before";
    report.add(part, after / before, "", Goal::AtMost(2.0));
    let memory = Goal::AtMost(MEMORY);
    report.add("peak memory", controller.memory()?.1, "MiB", memory);
    controller.kill().await?;

    let mut observer = Observer::start(cluster, &team).await?;
    let start = Instant::now();
    let controller = Controller::spawn(cluster, &both, false)?;
    cluster.create_all(&team, &gated_pod(), 1, 1).await?;
    let first = (observer.next().await?.at - start).as_secs_f64();
    let part = "start to first grant of the other tenant";
    report.add(part, first, "s", Goal::AtMost(10.0));
    controller.ready().await?;
    let part = "peak memory after a restart";
    report.add(part, controller.memory()?.1, "MiB", memory);
    controller.kill().await
}

/// Returns the median time from pod creation to open gate, for pods created one at a time.
async fn milliseconds_to_grant(cluster: &BenchCluster, namespace: &str) -> Result<f64> {
    let mut observer = Observer::start(cluster, namespace).await?;
    let mut times = Vec::new();
    for _ in 0..SERVED {
        let start = Instant::now();
        cluster.create_all(namespace, &gated_pod(), 1, 1).await?;
        let opened = observer.next().await?.at;
        times.push((opened - start).as_secs_f64() * 1_000.0);
    }
    Ok(median(times))
}

async fn flood_with(cluster: &BenchCluster, namespace: &str) -> Result<()> {
    let limits: Vec<String> = (0..NAMED)
        .map(|number| format!("{}-{number}", "x".repeat(40)))
        .collect();
    let mut pod = gated_pod();
    pod["metadata"]["annotations"][names::SLOTS] = limits.join(",").into();
    cluster.create_all(namespace, &pod, PODS, IN_FLIGHT).await?;
    let slots: Vec<_> = limits.iter().map(|it| json!({"limit": it})).collect();
    let claim: SlotClaim = serde_json::from_value(json!({
        "apiVersion": names::API_VERSION, "kind": "SlotClaim", "metadata": {"generateName": "claim-"},
        "spec": {"session": "flood", "slots": slots, "ifMissing": "Wait"},
    }))?;
    let claims: Api<SlotClaim> = Api::namespaced(cluster.client.clone(), namespace);
    stream::iter(0..CLAIMS)
        .map(async |_| {
            claims
                .create(&PostParams::default(), &claim)
                .await
                .map(drop)
        })
        .buffer_unordered(IN_FLIGHT)
        .try_collect::<()>()
        .await?;
    Ok(())
}
