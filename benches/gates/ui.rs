//! Part `ui`: `sluice ui` with 10,000 waiting pods and 1,000 limits. The baseline for the first view is a plain list of the
//! same objects, whose response is discarded.

use std::process::Command;
use std::time::{Duration, Instant};

use kube::api::PostParams;
use sluice::api::names;
use sluice_testenv::Page;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpStream;

use super::Result;
use super::cluster::{BenchCluster, cpu_seconds, memory};
use super::controller::{Controller, binary};
use super::report::{Goal, Report, median};
use super::scale::{create_limits, create_pods, waiting_pod};

const LIMITS: usize = 1_000;
const WAITING: usize = 10_000;
/// Interleaved starts of the page and lists.
const PAIRS: usize = 5;
/// Pods that are created while the page is open, one per second.
const UPDATES: usize = 20;
/// Timeout for receiving a view.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running `sluice ui`, and the connection over which a browser gets its views.
struct Opened {
    page: Page,
    lines: Lines<BufReader<TcpStream>>,
}

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let namespace = cluster.plane.namespace("page").await?;
    let controller = Controller::start(cluster, &namespace, false).await?;
    create_limits(cluster, &namespace, LIMITS, 1).await?;
    // One of each limit's pods holds its slot.
    create_pods(cluster, &namespace, WAITING + LIMITS, LIMITS).await?;
    controller.waits_for_all(WAITING).await?;
    cluster
        .wait_for_no_writes(&["pods", "concurrencylimits"])
        .await?;
    let (mut firsts, mut baselines) = (Vec::new(), Vec::new());
    for _ in 0..PAIRS {
        baselines.push(list(cluster).await?.as_secs_f64());
        let start = Instant::now();
        let mut page = Opened::new(cluster).await?;
        page.shows(WAITING).await?;
        firsts.push(start.elapsed().as_secs_f64());
        page.page.kill();
    }
    let (first, baseline) = (median(firsts), median(baselines));
    let what = format!("(k) page, {LIMITS} limits, {WAITING} waiting: ");
    let mut report = report.about(what);
    report.add("first view", first, "s", Goal::AtMost(2.0));
    let part = "first view / plain list";
    report.add(part, first / baseline, "", Goal::AtMost(3.0));

    let mut page = Opened::new(cluster).await?;
    page.shows(WAITING).await?;
    let id = page.page.id();
    let (cpu, begun) = (cpu_seconds(id)?, Instant::now());
    let mut updates = Vec::new();
    let pods = cluster.pods(&namespace);
    for number in 1..=UPDATES {
        let pod = serde_json::from_value(waiting_pod(number))?;
        pods.create(&PostParams::default(), &pod).await?;
        let created = Instant::now();
        page.shows(WAITING + number).await?;
        updates.push(created.elapsed().as_secs_f64());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let cores = (cpu_seconds(id)? - cpu) / begun.elapsed().as_secs_f64();
    let (_, most) = memory(id)?;
    let longest = updates.iter().copied().fold(0.0, f64::max);
    report.note("update, median", median(updates), "s");
    report.add("update, longest", longest, "s", Goal::AtMost(2.0));
    let part = "CPU use during updates";
    report.add(part, cores, "cores", Goal::AtMost(0.1));
    report.add("peak memory", most, "MiB", Goal::AtMost(150.0));
    page.page.kill();
    controller.kill().await
}

/// Lists the same objects as the page, in two concurrent requests.
async fn list(cluster: &BenchCluster) -> Result<Duration> {
    let client = cluster.plane.client();
    let label = names::MANAGED.replace('/', "%2F");
    let pods = format!(
        "/api/v1/pods?labelSelector={label}%3D{}",
        names::MANAGED_VALUE
    );
    let limits = format!("/apis/{}/concurrencylimits", names::API_VERSION);
    let read = async |path: String| {
        let request = http::Request::get(path).body(Vec::new())?;
        let body = client.request_stream(request).await?;
        let bytes = futures::io::copy(body, &mut futures::io::sink()).await?;
        Ok::<_, super::Error>(bytes)
    };
    let start = Instant::now();
    tokio::try_join!(read(pods), read(limits))?;
    Ok(start.elapsed())
}

impl Opened {
    async fn new(cluster: &BenchCluster) -> Result<Self> {
        let mut command = Command::new(binary());
        let command = command
            .arg("ui")
            .env("KUBECONFIG", cluster.plane.kubeconfig());
        let page = Page::open(command)?;
        let mut stream = TcpStream::connect(page.address).await?;
        let request = format!(
            "GET /view/ HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\n\r\n",
            page.token
        );
        stream.write_all(request.as_bytes()).await?;
        Ok(Self {
            page,
            lines: BufReader::new(stream).lines(),
        })
    }

    /// Waits for a view that shows this many waiting pods.
    async fn shows(&mut self, waiting: usize) -> Result<()> {
        let wanted = format!("\"waiting\":{waiting},");
        let shown = async {
            while let Some(line) = self.lines.next_line().await? {
                if line.contains(&wanted) {
                    return Ok(());
                }
            }
            Err("the UI server closed the connection".into())
        };
        let shown = tokio::time::timeout(TIMEOUT, shown).await;
        shown.map_err(|_| format!("no view with {waiting} waiting pods within {TIMEOUT:?}"))?
    }
}
