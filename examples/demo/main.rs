//! Demonstrates limits, named slots, a family and a lock on a real control plane:
//! `cargo run --example demo`.
//!
//! Starts a control plane, applies `install.yaml` and the example limits, and runs the pods of the
//! example Jobs with a live progress display. If stdout is not a terminal, prints one line per
//! change instead. Finally, checks the full write history in etcd and prints a summary. Exits with
//! an error if a limit was ever exceeded or a name shared, or if any pod did not succeed in time.
//!
//! `record.py` in this directory records a run as `docs/images/demo.svg`.
//!
//! Only the nodes are fake. They start no processes, so an annotation sets how long each pod runs.

mod cli;
mod cluster;
mod keep;
mod progress;
mod snapshot;
mod verify;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use sluice_testenv::{Component, ControllerProcess, Options, Page};
use tokio::signal::unix::{SignalKind, signal};

use cluster::DemoCluster;
use progress::ProgressDisplay;
use snapshot::Snapshot;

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

/// Runs example pods under limits and a lock, on a local control plane.
#[derive(Parser)]
#[command(name = "demo")]
struct Arguments {
    /// Keep the cluster, the controller and the web UI running until Ctrl-C, to try your own manifests
    #[arg(long)]
    keep: bool,
}

fn main() -> ExitCode {
    if cli::is_running() {
        return ExitCode::from(sluice::cli::main());
    }
    match run_until_interrupted(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("demo: {error}");
            ExitCode::FAILURE
        }
    }
}

#[tokio::main]
async fn run_until_interrupted(arguments: &Arguments) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut signalled = async || {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };

    let running = tokio::select! {
        running = run(arguments) => running?,
        () = signalled() => return Err("interrupted".into()),
    };
    if arguments.keep {
        keep::print_instructions(&running.cluster, &running.page.link)?;
        signalled().await;
    } else {
        println!("\nTo try your own manifests, run: cargo run --example demo -- --keep");
    }
    Ok(())
}

/// The demo's processes, which stop in this order when it is dropped.
struct Running {
    page: Page,
    _controller: ControllerProcess,
    cluster: DemoCluster,
}

async fn run(arguments: &Arguments) -> Result<Running> {
    println!("Starting a Kubernetes control plane with three nodes.");
    let mut options = Options::default();
    if !arguments.keep {
        options = options.without_controller_manager();
    }
    let cluster = DemoCluster::start(options).await?;
    if !cluster.plane.is_available(Component::Scheduler) {
        println!(
            "This control plane has no scheduler, so the fake nodes bind pods once their gates are open."
        );
    }

    println!("Installing Sluice: install.yaml.");
    let controller = cluster.install().await?;
    println!("Creating limits and a lock: {}.", LIMITS.join(", "));
    for path in LIMITS {
        cluster.apply(path).await?;
    }
    let before = cluster.plane.api_requests().await?;
    let page = cluster.start_ui()?;
    println!("Web UI (while the demo runs): {}", page.link);

    println!("Creating pods: {}.\n", JOBS.join(", "));
    let pods = cluster.create_pods(&JOBS, RUN_FOR).await?;
    watch_them_run(&cluster, pods).await?;
    println!("\n{}", verify::check_history(&cluster, &before).await?);
    Ok(Running {
        page,
        _controller: controller,
        cluster,
    })
}

/// Displays progress until all pods have succeeded.
async fn watch_them_run(cluster: &DemoCluster, pods: usize) -> Result<()> {
    let start = Instant::now();
    let mut progress = ProgressDisplay::new();
    loop {
        let snapshot = Snapshot::take(cluster).await?;
        progress.show(&snapshot, start.elapsed())?;
        if snapshot.succeeded() == pods {
            return Ok(());
        }
        if snapshot.failed() > 0 || start.elapsed() > TIMEOUT {
            let done = snapshot.succeeded();
            let log = cluster.log_path();
            cluster.plane.keep_directory("the demo failed");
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
