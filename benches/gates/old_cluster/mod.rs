//! Part `old-cluster`: two cluster-wide replicas beside finished, unrelated and waiting pods.

mod periodic;
mod pods;
mod proxy;

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use sluice::api::{ConcurrencyLimit, ConcurrencyLimitSpec};
use sluice_testenv::ControllerProcess;

use super::cluster::{BenchCluster, LIMIT, eventually, memory};
use super::controller::{CONTROLLER_USER, Controller, binary, log_path};
use super::report::{About, Goal, Report, median, milliseconds};
use super::{Result, chart_policies};
use proxy::{Proxy, Traffic};

const NAMESPACES: [&str; 4] = ["team-a", "team-b", "team-c", "team-d"];
/// The namespace of the finished and unrelated pods, and of those that are timed.
const HOME: &str = "home";
/// The chart's memory limit.
const LIMIT_MIB: f64 = 256.0;
/// A multiple of the duration of every watch.
const IDLE_FOR: Duration = Duration::from_secs(120);
/// The memory that a replica may use with [`ADMITTED_MIN`] waiting pods.
const ADMITTED_PEAK_MIB: f64 = 195.0;
/// The number of waiting pods that the default quota must admit.
const ADMITTED_MIN: usize = 50_000;
/// The default timeout of `helm install --wait`.
const HELM_WAIT_SECONDS: f64 = 300.0;
const SAMPLES: usize = 9;

/// The size of a cluster.
#[derive(Clone, Copy, PartialEq)]
struct Size {
    /// The number of finished pods, which is also that of unrelated pods.
    finished: usize,
    waiting: usize,
}

/// The only size at which the benchmark waits for the periodic lists, which takes 13 minutes.
const LARGEST: Size = Size {
    finished: 50_000,
    waiting: ADMITTED_MIN,
};

/// The results for an empty cluster.
struct Baseline {
    continuous_per_hour: Traffic,
    latency: Latency,
}

/// Medians, in milliseconds.
#[derive(Clone, Copy)]
struct Latency {
    first_grant: f64,
    handover: f64,
}

pub(super) async fn run(report: &mut Report) -> Result<()> {
    // The other parts' objects would count too, so this part has its own control plane.
    let cluster = BenchCluster::start().await?;
    populate(&cluster).await?;
    let mut baseline = None;
    for finished in [0, 5_000, 50_000] {
        measure(
            &cluster,
            Size {
                finished,
                waiting: 0,
            },
            &mut baseline,
            report,
        )
        .await?;
    }

    for namespace in NAMESPACES {
        create(&cluster, namespace, pods::requesting("waiting", LIMIT)).await?;
    }
    measure_cold_start(&cluster, report).await?;
    for (finished, waiting) in [
        (5_000, 5_000),
        (LARGEST.finished, LARGEST.waiting),
        (5_000, 60_000),
    ] {
        measure(&cluster, Size { finished, waiting }, &mut baseline, report).await?;
    }
    Ok(())
}

/// Creates a full limit in each namespace, a finished pod and an unrelated pod.
async fn populate(cluster: &BenchCluster) -> Result<()> {
    cluster.plane.namespace_named(HOME).await?;
    chart_policies::set(cluster, HOME, &chart_policies::render().await?, true).await?;
    let controller = Controller::launch_as_service_account(
        cluster,
        &format!("{HOME},{}", NAMESPACES.join(",")),
    )?;
    for namespace in NAMESPACES {
        cluster.plane.namespace_named(namespace).await?;
        cluster.create_limit(namespace, 1).await?;
        create(cluster, namespace, pods::requesting("holder", LIMIT)).await?;
        wait_for_grant(cluster, namespace, "holder").await?;
    }

    cluster.create_limit(HOME, 1).await?;
    create(cluster, HOME, pods::unrelated("unrelated")).await?;
    create(cluster, HOME, pods::requesting("finished", LIMIT)).await?;
    wait_for_grant(cluster, HOME, "finished").await?;
    let succeeded = Patch::Merge(json!({"status": {"phase": "Succeeded"}}));
    cluster
        .pods(HOME)
        .patch_status("finished", &PatchParams::default(), &succeeded)
        .await?;
    cluster
        .wait_for_limit(HOME, "to be free", |status| status["inUse"] == 0)
        .await?;
    controller.stop().await
}

async fn start_proxy(cluster: &BenchCluster, size: Size, unrelated: usize) -> Result<Arc<Proxy>> {
    let counts = [
        ("finished", size.finished),
        ("unrelated", unrelated),
        ("waiting", size.waiting / NAMESPACES.len()),
    ];
    let kubeconfig = cluster
        .plane
        .kubeconfig_as(CONTROLLER_USER, &["system:masters"])?;
    let upstream = sluice::client::configuration_of(Some(&kubeconfig), None)
        .await?
        .try_into()?;
    Proxy::start(upstream, counts.into(), &cluster.plane).await
}

/// Starts two replicas together in the largest cluster, as an install does.
async fn measure_cold_start(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let proxy = start_proxy(cluster, LARGEST, LARGEST.finished).await?;
    let started = Instant::now();
    let _replicas = tokio::try_join!(
        start_replica(cluster, &proxy, "cold-1"),
        start_replica(cluster, &proxy, "cold-2"),
    )?;

    let mut report = report.about("cold start beside 150000 pods: ".to_owned());
    report.add(
        "until both replicas are ready",
        started.elapsed().as_secs_f64(),
        "s",
        Goal::AtMost(HELM_WAIT_SECONDS),
    );
    report.note("searches", proxy.counters().sweeps.bytes / 1e6, "MB");
    Ok(())
}

/// Takes two replicas through a sweep, a recount, an expired watch and a failover.
async fn measure(
    cluster: &BenchCluster,
    size: Size,
    baseline: &mut Option<Baseline>,
    report: &mut Report,
) -> Result<()> {
    let Size { finished, waiting } = size;
    let mut report = report.about(format!(
        "{finished} finished, {finished} unrelated, {waiting} waiting: "
    ));
    // A large first sweep would postpone the first relist by hours, so `periodic` adds the copies.
    let unrelated = if size == LARGEST { 0 } else { finished };
    let proxy = start_proxy(cluster, size, unrelated).await?;
    let leader = start_replica(cluster, &proxy, &format!("leader-{finished}-{waiting}")).await?;
    let started = Instant::now();
    // The first streaming list started the watch.
    eventually("the new leader's list and sweep", async || {
        let counters = proxy.counters();
        Ok(counters.streamed_lists >= 2 && counters.paginated_lists > 0)
    })
    .await?;
    report.note(
        "from ready to the end of a new leader's list",
        milliseconds(started.elapsed()),
        "ms",
    );
    let standby = start_replica(cluster, &proxy, "standby").await?;
    let standby_started = Instant::now();

    let name = format!("new-{finished}-{waiting}");
    report.note(
        "recount of the first new limit",
        measure_recount(cluster, &name).await?,
        "ms",
    );

    // A replica is ready once it has listed, which is before it watches.
    eventually("both replicas' watches", async || {
        Ok(proxy.open_pod_watches() >= 2)
    })
    .await?;
    let lists = proxy.counters().streamed_lists;
    proxy.expire_pod_watches();
    eventually("the relists", async || {
        Ok(proxy.counters().streamed_lists >= lists + 2)
    })
    .await?;

    // A full quota admits no further pod.
    if waiting <= ADMITTED_MIN {
        let latency = measure_latency(cluster, &name).await?;
        let baseline = match baseline {
            Some(baseline) => baseline,
            None => baseline.insert(Baseline {
                continuous_per_hour: measure_idle(&proxy).await,
                latency,
            }),
        };
        report_latency(&mut report, latency, baseline.latency);
        let continuous = baseline.continuous_per_hour;
        if size == LARGEST {
            let measurement = periodic::Measurement {
                cluster,
                proxy: &proxy,
                leader_log: leader.log(),
                standby_started,
                continuous_per_hour: continuous,
                usual_handover: latency.handover,
            };
            measurement.run(&mut report).await?;
        } else if finished == 0 {
            report.note("requests per hour without lists", continuous.requests, "");
            report.note(
                "responses per hour without lists",
                continuous.bytes / 1e6,
                "MB",
            );
        }
    }

    measure_failover(&proxy, [leader, standby], waiting, &mut report).await?;
    if waiting == 0 {
        for command in ["check", "ungate-all"] {
            let peak = command_peak(&proxy, command).await?;
            report.add(
                &format!("peak memory of {command}"),
                peak,
                "MiB",
                Goal::AtMost(128.0),
            );
        }
    }
    Ok(())
}

/// Creates a limit, and returns the milliseconds until its recount is complete.
async fn measure_recount(cluster: &BenchCluster, name: &str) -> Result<f64> {
    let started = Instant::now();
    create_limit(cluster, name).await?;
    eventually("the recount", async || {
        let status = cluster.limits(HOME).get(name).await?.status;
        Ok(status.is_some_and(|it| it.ledger.fenced))
    })
    .await?;
    Ok(milliseconds(started.elapsed()))
}

/// Kills the leader, and reports the peak memory of both replicas.
async fn measure_failover(
    proxy: &Proxy,
    [leader, standby]: [ControllerProcess; 2],
    waiting: usize,
    report: &mut About<'_>,
) -> Result<()> {
    let peak_max = match waiting {
        0 => 64.0,
        1..=ADMITTED_MIN => ADMITTED_PEAK_MIB,
        _ => 0.85 * LIMIT_MIB,
    };
    if !leader.is_leader().await {
        return Err("the leader has lost its Lease; run the benchmark on an idle machine".into());
    }
    report.add(
        "peak memory of the leader",
        memory(leader.id())?.1,
        "MiB",
        Goal::AtMost(peak_max),
    );

    let before = *proxy.counters();
    leader.kill();
    eventually("the next leader's list", async || {
        Ok(proxy.counters().streamed_lists > before.streamed_lists)
    })
    .await?;
    let metrics = standby.metrics().await?;
    let queues = metrics
        .lines()
        .filter(|line| line.starts_with("sluice_waiting{"));
    let admitted = queues
        .filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok())
        .sum();
    report.add(
        "admitted pods",
        admitted,
        "",
        Goal::AtLeast(waiting.min(ADMITTED_MIN) as f64),
    );
    report.add(
        "peak memory of the standby, after a failover",
        memory(standby.id())?.1,
        "MiB",
        Goal::AtMost(peak_max),
    );
    Ok(())
}

/// Starts a replica in a mount namespace in which it reads the chart's memory limit. The limit is
/// not enforced, so that an excess can be measured.
async fn start_replica(
    cluster: &BenchCluster,
    proxy: &Proxy,
    role: &str,
) -> Result<ControllerProcess> {
    let limit = LIMIT_MIB * 1024.0 * 1024.0;
    let script = format!(
        "mount -t tmpfs none /sys/fs/cgroup && echo {limit} >/sys/fs/cgroup/memory.max && exec \"$@\""
    );
    let replica = ControllerProcess::spawn(&log_path(cluster, role), |addresses| {
        let mut command = Command::new("unshare");
        command
            .args(["--map-root-user", "--mount", "sh", "-c", &script, "sh"])
            .arg(binary())
            .args(["controller", "--lease-namespace", HOME])
            .args(addresses.flags())
            .env("KUBECONFIG", &proxy.kubeconfig);
        command
    })?;
    eventually("the replica to be ready", async || {
        Ok(replica.is_ready().await)
    })
    .await?;
    Ok(replica)
}

/// Returns the hourly traffic of watches and Lease renewals.
async fn measure_idle(proxy: &Proxy) -> Traffic {
    // The long watches all started together, so make the interval include one renewal of each.
    tokio::time::sleep(IDLE_FOR / 4).await;
    let before = proxy.counters().continuous;
    tokio::time::sleep(IDLE_FOR).await;
    let after = proxy.counters().continuous;
    after.since(before).per_hour(IDLE_FOR)
}

/// Times the first grant of new limits, and the handover to a second pod.
async fn measure_latency(cluster: &BenchCluster, prefix: &str) -> Result<Latency> {
    let mut first_grants = Vec::new();
    let mut handovers = Vec::new();
    for sample in 0..SAMPLES {
        let limit = format!("{prefix}-{sample}");
        let started = Instant::now();
        create_limit(cluster, &limit).await?;
        create(cluster, HOME, pods::requesting("first", &limit)).await?;
        wait_for_grant(cluster, HOME, "first").await?;
        first_grants.push(milliseconds(started.elapsed()));

        handovers.push(measure_handover(cluster, &limit).await?);
    }
    Ok(Latency {
        first_grant: median(first_grants),
        handover: median(handovers),
    })
}

/// Deletes the holder `first`, and returns the milliseconds until a waiting pod is granted.
async fn measure_handover(cluster: &BenchCluster, limit: &str) -> Result<f64> {
    create(cluster, HOME, pods::requesting("second", limit)).await?;
    let started = Instant::now();
    cluster.delete_pods(HOME, ["first"]).await?;
    wait_for_grant(cluster, HOME, "second").await?;
    let handover = milliseconds(started.elapsed());
    cluster.delete_pods(HOME, ["second"]).await?;
    Ok(handover)
}

fn report_latency(report: &mut About<'_>, latency: Latency, empty: Latency) {
    report.note("first grant of a new limit", latency.first_grant, "ms");
    report.add(
        "first grant / empty cluster",
        latency.first_grant / empty.first_grant,
        "",
        Goal::AtMost(2.0),
    );
    report.note("handover", latency.handover, "ms");
    report.note(
        "handover / empty cluster",
        latency.handover / empty.handover,
        "",
    );
}

/// Runs a command that lists pods, and returns its peak memory in MiB.
async fn command_peak(proxy: &Proxy, command: &str) -> Result<f64> {
    let lists = proxy.counters().paginated_lists;
    let mut child = Command::new(binary())
        .arg(command)
        .env("KUBECONFIG", &proxy.kubeconfig)
        .stdout(Stdio::null())
        .spawn()?;
    let mut peak = 0.0;
    // `check` fails, because no Deployment is installed.
    eventually(command, async || {
        peak = memory(child.id()).map_or(peak, |(_, peak)| peak);
        Ok(child.try_wait()?.is_some())
    })
    .await?;
    if proxy.counters().paginated_lists == lists {
        return Err(format!("sluice {command} exited without listing all pods").into());
    }
    Ok(peak)
}

async fn create(cluster: &BenchCluster, namespace: &str, pod: Value) -> Result<()> {
    cluster.create_all(namespace, &pod, 1, 1).await.map(drop)
}

async fn create_limit(cluster: &BenchCluster, name: &str) -> Result<()> {
    let limit = ConcurrencyLimit::new(name, ConcurrencyLimitSpec::with_slots(1));
    cluster
        .limits(HOME)
        .create(&PostParams::default(), &limit)
        .await?;
    Ok(())
}

async fn wait_for_grant(cluster: &BenchCluster, namespace: &str, name: &str) -> Result<()> {
    eventually(&format!("pod {name} to be granted"), async || {
        let pod = cluster.pods(namespace).get(name).await?;
        Ok(pod.spec.is_some_and(|spec| spec.scheduling_gates.is_none()))
    })
    .await
}
