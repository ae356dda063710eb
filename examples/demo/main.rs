//! Demonstrates limits, named slots, a family and a lock on a real control plane:
//! `cargo run --example demo`.
//!
//! Starts etcd, kube-apiserver and kube-scheduler (the first run builds them from source, which
//! takes minutes), applies `install.yaml` and the example limits, and runs the pods of the example
//! Jobs with a live progress display. If stdout is not a terminal, prints one line per change
//! instead. Finally, checks the full write history in etcd and prints a summary. Exits with an
//! error if a limit was ever exceeded or a name shared, or if any pod did not succeed in time.
//!
//! `record.py` in this directory records a run as `docs/images/demo.svg`.
//!
//! Only the nodes are fake. They start no processes, so an annotation sets how long each pod runs.

mod controller;
mod page;
mod picture;
mod snapshot;
mod stage;
mod verdict;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use controller::run_controller;
use picture::Picture;
use snapshot::Snapshot;
use stage::Stage;

/// Any error aborts the demo with a message.
type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// The manifests with limits and locks.
const LIMITS: [&str; 2] = ["examples/limits.yaml", "examples/named-slots.yaml"];
/// The manifests with Jobs.
const JOBS: [&str; 3] = [
    "examples/job.yaml",
    "examples/demo/jobs.yaml",
    "examples/named-slots.yaml",
];
/// How long each pod runs.
const RUN_FOR: &str = "1800ms";
/// Timeout for all pods to finish. They normally take about 20 seconds.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Refresh interval of the display.
const FRAME: Duration = Duration::from_millis(200);

fn main() -> ExitCode {
    page::serve().unwrap_or_else(demo)
}

#[tokio::main]
async fn demo() -> ExitCode {
    let demo = async {
        tokio::select! {
            result = run() => result,
            _ = tokio::signal::ctrl_c() => Err("interrupted".into()),
        }
    };
    match demo.await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("demo: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> Result<()> {
    println!("Starting a Kubernetes control plane with three nodes.");
    let stage = Stage::set().await?;
    println!("Installing Sluice: install.yaml.");
    stage.install().await?;
    let (stop, stopped) = watch::channel(false);
    // Run with only the permissions of the controller's ServiceAccount.
    let kubeconfig = stage.controller_kubeconfig().await?;
    let running = tokio::spawn(async move { run_controller(&kubeconfig, stopped).await });
    println!("Creating limits and a lock: {}.", LIMITS.join(", "));
    for path in LIMITS {
        stage.apply(path).await?;
    }
    let before = stage.plane.api_requests().await?;
    let page = page::open(&stage)?;
    println!("Web UI (while the demo runs): {}", page.link);
    println!("Creating pods: {}.\n", JOBS.join(", "));
    let pods = stage.create_pods(&JOBS, RUN_FOR).await?;

    watch_them_run(&stage, pods).await?;

    let verdict = verdict::reach(&stage, &before).await;
    stop.send_replace(true);
    running.await??;
    println!("\n{}", verdict?);
    Ok(())
}

/// Displays progress until all pods have succeeded.
async fn watch_them_run(stage: &Stage, pods: usize) -> Result<()> {
    let start = Instant::now();
    let mut picture = Picture::new();
    loop {
        let snapshot = Snapshot::take(stage).await?;
        picture.show(&snapshot, start.elapsed())?;
        if snapshot.succeeded() == pods {
            return Ok(());
        }
        if snapshot.failed() > 0 || start.elapsed() > TIMEOUT {
            let done = snapshot.succeeded();
            let log = stage.log_path();
            return Err(format!(
                "{done} of {pods} pods succeeded within {:.0} s and {} failed; see the controller log at {}",
                start.elapsed().as_secs_f64(),
                snapshot.failed(),
                log.display()
            )
            .into());
        }
        tokio::time::sleep(FRAME).await;
    }
}
