//! The `sluice-testenv` binary.
//!
//! `cargo run --bin sluice-testenv -- up` starts a control plane with three fake nodes for manual
//! testing. `-- build` only builds missing binaries.

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use sluice_testenv::{ControlPlane, Error, FakeNodes, NodeOptions, Options, assets};
use tokio::signal::unix::{SignalKind, signal};

/// A real Kubernetes control plane for Sluice's tests, demo and benchmarks.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start a control plane with three nodes, and stop it on Ctrl-C.
    Up {
        /// Older minor version to emulate, such as 1.35.
        #[arg(long, value_name = "VERSION")]
        emulate: Option<String>,
        /// Make etcd sync each write to disk, as benchmarks need.
        #[arg(long)]
        fsync: bool,
    },
    /// Build any missing binaries (the control plane and Helm) ahead of the tests, and print their paths.
    Build,
}

#[tokio::main]
async fn main() -> ExitCode {
    let result = match Arguments::parse().command {
        Command::Up { emulate, fsync } => up(emulate, fsync).await,
        Command::Build => build().await,
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("sluice-testenv: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn build() -> Result<(), Error> {
    assets::build_pinned().await?;
    println!("{}", assets::kubectl().await?.display());
    println!("{}", assets::helm().await?.display());
    Ok(())
}

async fn up(emulate: Option<String>, fsync: bool) -> Result<(), Error> {
    let signals = |kind| {
        signal(kind).map_err(|source| Error::Io {
            what: "listen for signals".into(),
            source,
        })
    };
    let (mut interrupt, mut terminate) = (
        signals(SignalKind::interrupt())?,
        signals(SignalKind::terminate())?,
    );
    let options = match emulate {
        Some(version) => Options::default().emulated_version(version),
        None => Options::default().pinned(),
    }
    .type_checks();
    let options = if fsync { options.fsync() } else { options };
    let running = async {
        let plane = ControlPlane::start(options).await?;
        let names = ["node-1", "node-2", "node-3"];
        let _nodes = FakeNodes::start(&plane, &names, NodeOptions::default()).await?;
        println!("export KUBECONFIG={}", plane.kubeconfig().display());
        eprintln!(
            "logs are in {}; press Ctrl-C to stop",
            plane.directory().display()
        );
        std::future::pending::<Result<(), Error>>().await
    };
    tokio::select! {
        result = running => result,
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}
