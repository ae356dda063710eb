//! Sluice against Dynamic Resource Allocation (DRA), as two ways to run only N pods at a time: `cargo bench --bench dra`.
//!
//! Both run on one control plane with the real scheduler and controller manager, three fake nodes, and Sluice's admission
//! policies. The comparison runs twice: with Kubernetes' default client rate limits for these two components, and with
//! limits that never throttle them. A bare loop that only removes gates shows what the control plane allows.

mod backlog;
mod bare_loop;
#[path = "../gates/controller.rs"]
#[allow(dead_code)]
mod controller;
mod limiter;
#[path = "../gates/policies.rs"]
mod policies;
mod profile;
mod progress;
#[path = "../report/mod.rs"]
#[allow(dead_code)]
mod report;
#[path = "../gates/stage.rs"]
#[allow(dead_code)]
mod stage;
mod starvation;

use std::process::ExitCode;

use sluice_testenv::{FakeNodes, NodeOptions, Options};

use self::report::{Goal, Report};
use self::stage::Stage;

/// Any error stops the run with a message.
type Error = Box<dyn std::error::Error + Send + Sync>;
type Result<T, E = Error> = std::result::Result<T, E>;

#[tokio::main]
async fn main() -> ExitCode {
    match run().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("dra: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> Result<()> {
    let policies = policies::render(&serde_json::json!([])).await?;
    let mut report = Report::default();
    let (stage, nodes) = start(Options::default(), &policies).await?;
    backlog::compare(&stage, "raised rates", 5, Goal::AtLeast(2.0), &mut report).await?;
    starvation::compare(&stage, "raised rates", &mut report).await?;
    drop((nodes, stage));
    // Fewer rounds are enough here, because the rate limits determine DRA's throughput.
    let (stage, _nodes) = start(Options::default().default_client_rates(), &policies).await?;
    backlog::compare(&stage, "default rates", 3, Goal::None, &mut report).await?;
    report.print();
    Ok(())
}

/// Starts a control plane with three nodes and the admission policies.
async fn start(options: Options, policies: &str) -> Result<(Stage, FakeNodes)> {
    let stage = Stage::start(options.many_pods(), sluice::api::all_crds()).await?;
    println!("logs: {}", stage.directory().display());
    let names = ["node-1", "node-2", "node-3"];
    let nodes = FakeNodes::start(&stage.plane, &names, NodeOptions::default()).await?;
    policies::set(&stage, "default", policies, true).await?;
    Ok((stage, nodes))
}
