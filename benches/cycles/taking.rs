//! Part (t): clients that acquire continuously from one rate limit, each with a share of the rate.

use std::time::{Duration, Instant};

use kube::api::{Patch, PatchParams};
use serde_json::json;
use tokio::task::JoinSet;

use super::Result;
use super::cluster::{BenchCluster, LIMIT};
use super::controller::Controller;
use super::report::{Goal, Report, rate};
use super::sdk::builder;
use super::writes::RESOURCES;

/// Slots of the limit, and how many are refilled per second.
const RATE: u32 = 1_000;
const CLIENTS: usize = 20;
/// Tasks of each number.
const TASKS: usize = 4;
/// Time until the shares are even and the initial burst is used up.
const WARM_UP: Duration = Duration::from_secs(10);
/// How long acquisitions are counted.
const RUN: Duration = Duration::from_secs(20);
/// Longest time between an acquisition and the moment at which the task records it.
const RECORDED_WITHIN: Duration = Duration::from_millis(100);

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let (controller, namespace) = Controller::with_limit(cluster, "taking", RATE as usize).await?;
    let decay = json!({"spec": {"decay": {"slots": RATE, "perSeconds": 1}}});
    cluster
        .limits(&namespace)
        .patch(LIMIT, &PatchParams::default(), &Patch::Merge(decay))
        .await?;
    let begun = Instant::now();
    let end = begun + WARM_UP + RUN;
    let mut clients = Vec::new();
    let mut running = JoinSet::new();
    for number in 0..CLIENTS {
        let client = builder(cluster, &namespace).connect().await?;
        for _ in 0..TASKS {
            let client = client.clone();
            running.spawn(async move {
                let mut acquisitions = Vec::new();
                while Instant::now() < end {
                    client.rate_limit([LIMIT]).acquire().await?;
                    acquisitions.push((Instant::now(), number));
                }
                Ok::<_, super::Error>(acquisitions)
            });
        }
        clients.push(client);
    }
    tokio::time::sleep_until((begun + WARM_UP).into()).await;
    let before = cluster.writes(RESOURCES).await?;
    tokio::time::sleep_until(end.into()).await;
    let writes = cluster.writes(RESOURCES).await? - before;
    let mut acquisitions = Vec::new();
    while let Some(ended) = running.join_next().await {
        acquisitions.extend(ended??);
    }
    for client in clients {
        client.close(Duration::from_secs(10)).await;
    }
    controller.kill().await?;
    acquisitions.sort();
    let counted = || {
        acquisitions
            .iter()
            .filter(|(at, _)| *at >= begun + WARM_UP && *at < end)
    };
    let all = counted().count();
    let of = |number: usize| counted().filter(|(_, by)| *by == number).count();
    let least = (0..CLIENTS).map(of).min().unwrap_or(0);
    let mut report = report.about(format!("(t) {CLIENTS} clients on a rate of {RATE}/s: "));
    let share = rate(all, RUN) / f64::from(RATE);
    report.add("share of the rate", share, "", Goal::AtLeast(0.95));
    let fair = least as f64 * CLIENTS as f64 / all as f64;
    let part = "smallest share / mean";
    report.add(part, fair, "", Goal::AtLeast(0.8));
    let times: Vec<Instant> = acquisitions.iter().map(|(at, _)| *at).collect();
    let part = "busiest interval, acquired / allowed";
    report.add(part, busiest_interval(&times), "", Goal::AtMost(1.0));
    let writes = writes as f64 * 1_000.0 / all as f64;
    let part = "API writes per 1,000 acquisitions";
    report.add(part, writes, "", Goal::AtMost(10.0));
    Ok(())
}

/// Returns the highest ratio, over all intervals, of slots acquired to slots allowed: the burst plus the refill during the
/// interval.
fn busiest_interval(times: &[Instant]) -> f64 {
    let mut most: f64 = 0.0;
    // Only every hundredth acquisition is tried as a start. With all of them there would be hundreds of millions of pairs.
    for (first, from) in times.iter().enumerate().step_by(100) {
        for (later, to) in times.iter().enumerate().skip(first) {
            let time = to.duration_since(*from) + RECORDED_WITHIN;
            let allowed = f64::from(RATE) * (1.0 + time.as_secs_f64());
            most = most.max((later - first + 1) as f64 / allowed);
        }
    }
    most
}
