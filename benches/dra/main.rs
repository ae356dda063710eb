//! Sluice against Dynamic Resource Allocation (DRA), as two ways to run only N pods at a time: `cargo bench --bench dra`.
//!
//! Both run on one control plane with the real scheduler and controller manager, three fake nodes, and Sluice's admission
//! policies. The comparison runs twice: with Kubernetes' default client rate limits for these two components, and with
//! limits that never throttle them.

mod backlog;
#[path = "../gates/controller.rs"]
#[allow(dead_code)]
mod controller;
mod limiter;
#[path = "../gates/policies.rs"]
mod policies;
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
    let policies = policies::render().await?;
    let mut report = Report::default();
    let raised = Options::default().many_pods();
    for (rates, options, goal) in [
        ("raised rates", raised.clone(), Goal::AtLeast(2.0)),
        ("default rates", raised.default_client_rates(), Goal::None),
    ] {
        let stage = Stage::start(options, sluice::api::all_crds()).await?;
        println!("logs: {}", stage.directory().display());
        let names = ["node-1", "node-2", "node-3"];
        let _nodes = FakeNodes::start(&stage.plane, &names, NodeOptions::default()).await?;
        policies::set(&stage, "default", &policies, true).await?;
        backlog::compare(&stage, rates, goal, &mut report).await?;
        starvation::compare(&stage, rates, &mut report).await?;
    }
    report.print();
    Ok(())
}
