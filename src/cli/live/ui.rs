//! `sluice ui`: serves a local web page with a live view of limits, holders and queues.
//!
//! The command uses the user's credentials and never writes to the cluster. Tested in a browser by
//! `tests/it/cli/ui/mod.rs`.

mod auth;
mod routes;
mod serve;

use std::net::Ipv4Addr;
use std::sync::Arc;

use tokio::net::TcpListener;

use crate::cli::args::Scope;
use crate::cli::error::CliError;
use crate::cli::live::live_snapshot::SnapshotPublisher;
use crate::cli::live::watches::Live;
use crate::cli::output;
use serve::UiServer;

/// Arguments of `sluice ui`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  # Print a link to open in your browser
  sluice ui
  # Show only the limits, pods and claims of one namespace
  sluice ui -n team
  # Use a fixed port, to forward it with ssh -L 8090:127.0.0.1:8090 HOST
  sluice ui --port 8090

The page is read-only, and is accessible only from this machine and only with the printed link.")]
pub(crate) struct Arguments {
    /// Port to listen on at 127.0.0.1. Defaults to any free port.
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = 0,
        hide_default_value = true
    )]
    port: u16,
    /// Highest priority that sluice.dev/priority can raise a pod to. Defaults to the value that the
    /// controller publishes in its Lease.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_priority: Option<i32>,
    #[command(flatten)]
    scope: Scope,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let port = arguments.port;
    let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let bind_error = |source| CliError::Port { port, source };
    let listener = bound.map_err(bind_error)?;
    let address = listener.local_addr().map_err(bind_error)?;

    let live = Arc::new(Live::start(&arguments.scope, arguments.max_priority).await?);
    let namespace = live
        .view_namespace(arguments.scope.explicit_namespace())
        .await?;

    let token = token()?;
    output::print_line(&format!("http://{address}/#token={token}"))?;
    output::print_notes(&[
        "open this link in your browser. Do not share it; it is valid until this command exits (Ctrl+C)"
            .to_owned(),
    ]);

    let server = UiServer {
        snapshots: SnapshotPublisher::spawn(Arc::clone(&live)),
        live,
        token,
        namespace,
    };
    server.serve(listener).await;
    Ok(())
}

/// Generates the 128-bit access token that is embedded in the link. The page sends it as a bearer
/// token.
fn token() -> Result<String, CliError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| CliError::Random(error.to_string()))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}
