//! `sluice controller`: flags, logging setup and startup.

mod log;
mod log_writer;
mod memory_limit;
mod webhook;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, header};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tracing::info;

use crate::cli::args::seconds;
use crate::cli::args::{Namespace, ObjectName};
use crate::cli::error::CliError;
use crate::client;
use crate::controller::{self, Config, Election, KubeTransport, MetricsAccess};
use crate::election::Timing;
use crate::ledger::{ClaimOptions, Span};
use crate::webhook::Webhook;

/// Connection timeout, including the TLS handshake. Short, so that an attempt made just before the
/// API server recovers fails quickly, but over three seconds so that slow servers stay reachable.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum idle time on a connection. It exceeds the longest watch request, which can be silent.
const READ_TIMEOUT: Duration = Duration::from_secs(290);
/// The API server derives the field manager of a write from this header.
const USER_AGENT: &str = concat!("sluice-controller/", env!("CARGO_PKG_VERSION"));
/// The admission policies of a Helm release named `sluice`.
const POLICIES: &str = "sluice-gate,sluice-attempt,sluice-claim-user,sluice-request,sluice-template,sluice-guard,\
    sluice-binding,sluice-status,sluice-claim,sluice-claim-guard,sluice-limit-cage,sluice-claim-cage,\
    sluice-job-gate,sluice-job-attempt,sluice-job-request,sluice-job-guard,sluice-job-cage";

/// Arguments of `sluice controller`.
#[derive(Debug, clap::Args)]
// The last occurrence of a flag wins, so the chart's `extraArgs` override its own arguments.
#[command(
    args_override_self = true,
    after_help = "\
The environment variable SLUICE_LOG sets the log level: off, error, warn, info (default), debug or trace, or
per-module levels such as info,sluice=debug. info,sluice::history=off disables the history.

Examples:
  # Listen as in the chart
  sluice controller --metrics-addr '[::]:9090' --health-addr '[::]:8080'
  # Run locally, for one namespace
  sluice controller --namespaces team --leader-elect=false"
)]
pub(crate) struct Arguments {
    /// Comma-separated namespaces to serve. Defaults to all.
    #[arg(long, value_delimiter = ',')]
    namespaces: Vec<Namespace>,
    /// Listen address for metrics, such as [::]:9090 for all IPv4 and IPv6 addresses. Disabled by
    /// default.
    #[arg(long)]
    metrics_addr: Option<SocketAddr>,
    /// Whether to serve metrics over TLS, and only to bearer tokens with permission to get /metrics.
    /// Defaults to true, except on a loopback address.
    #[arg(long, env = "SLUICE_METRICS_SECURE", action = clap::ArgAction::Set)]
    metrics_secure: Option<bool>,
    /// Listen address for /healthz and /readyz, such as [::]:8080. Disabled by default.
    #[arg(long)]
    health_addr: Option<SocketAddr>,
    /// Log format.
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    log_format: LogFormat,
    /// Highest priority that a pod may set with sluice.dev/priority. By default, the annotation can
    /// only lower a pod's priority.
    #[arg(long, allow_negative_numbers = true)]
    max_priority: Option<i32>,
    /// Whether to create events on pods and limits.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set)]
    events: bool,
    /// Seconds to retain denied, timed-out and revoked claims before deleting them.
    #[arg(long, default_value_t = 300, value_parser = seconds::parse::<u32>)]
    ended_claims_seconds: u32,
    /// Seconds to retain claims in phase Released before deleting them. 0 deletes them immediately.
    #[arg(long, default_value_t = 0, value_parser = seconds::parse::<u32>)]
    released_claims_seconds: u32,
    /// Whether clients may retain a slot for their next acquisition. They release it when another
    /// request is waiting.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set)]
    reuse_claims: bool,
    /// Maximum number of waiting pods and claims per namespace to keep in memory. A request counts
    /// once for each limit it names. Requests beyond this number get an event and wait for others
    /// to leave the queue.
    #[arg(long, default_value_t = 25_000, value_parser = clap::value_parser!(u32).range(1..))]
    max_requests_per_namespace: u32,
    /// Comma-separated admission policies that must be enforced. A missing policy is reported in
    /// the log and on every limit (condition Unguarded). An empty value disables the check.
    #[arg(long, env = "SLUICE_ADMISSION_POLICIES", value_delimiter = ',', default_value = POLICIES)]
    admission_policies: Vec<String>,
    /// Whether to elect a leader using a Lease. If false, this controller acts as the leader
    /// immediately, even if there already is one. Two such controllers can undo each other's grants.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set)]
    leader_elect: bool,
    /// Namespace of the Lease. Defaults to the namespace of the pod or of the kubeconfig context.
    #[arg(long)]
    lease_namespace: Option<Namespace>,
    /// Name of the Lease. Controllers that share a Lease elect one leader.
    #[arg(long, default_value = "sluice-controller")]
    lease_name: ObjectName,
    /// Seconds after the last renewal before another controller may take over. Extended while the
    /// API server is slow to respond. Above 8, clients with `--if-unavailable proceed` can run
    /// without slots during a failover.
    #[arg(long, default_value_t = 3, value_parser = seconds::parse::<u16>)]
    lease_duration_seconds: u16,
    /// Seconds after the last renewal before the leader stops writing. Must be shorter than the
    /// lease duration; read the warning there before you raise both.
    #[arg(long, default_value_t = 2.0, value_parser = seconds::parse::<f32>)]
    renew_deadline_seconds: f32,
    /// Seconds between attempts to acquire or renew the Lease.
    #[arg(long, default_value_t = 1.0, value_parser = seconds::parse::<f32>)]
    retry_period_seconds: f32,
    #[command(flatten)]
    webhook: webhook::WebhookArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum LogFormat {
    Text,
    Json,
}

impl Arguments {
    fn has_secure_metrics(&self) -> bool {
        self.metrics_addr.is_some_and(|address| {
            let is_loopback = address.ip().to_canonical().is_loopback();
            self.metrics_secure.unwrap_or(!is_loopback)
        })
    }

    fn timing(&self) -> Result<Timing, CliError> {
        let seconds = |flag: &str, seconds: f32| {
            Duration::try_from_secs_f32(seconds)
                .map_err(|error| CliError::Usage(format!("--{flag} {seconds}: {error}")))
        };
        let timing = Timing {
            lease_duration: Duration::from_secs(u64::from(self.lease_duration_seconds)),
            renew_deadline: seconds("renew-deadline-seconds", self.renew_deadline_seconds)?,
            retry_period: seconds("retry-period-seconds", self.retry_period_seconds)?,
        };
        timing
            .checked()
            .map_err(|error| CliError::Usage(error.to_string()))
    }
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    init_logging(arguments.log_format)?;
    memory_limit::disable_huge_pages();

    let timing = arguments.timing()?;
    let required_policies = non_empty(&arguments.admission_policies);

    let mut server = client::configuration().await?;
    server.connect_timeout = Some(CONNECT_TIMEOUT);
    server.read_timeout = Some(READ_TIMEOUT);
    server.reset_reader_on_write = true;
    let agent = HeaderValue::from_static(USER_AGENT);
    server.headers.push((header::USER_AGENT, agent));
    let (client, clock) = client::connect_with(server.clone())?;
    let metrics_access = if arguments.has_secure_metrics() {
        // Any pod can cause reviews, so they must not share a connection with the grants.
        let (reviewer, _clock) = client::connect_with(server)?;
        Some(MetricsAccess::new(reviewer))
    } else {
        None
    };

    let host = std::env::var("HOSTNAME").ok();
    let webhook = arguments
        .webhook
        .start(&client, &clock, host.clone())
        .await?;

    let election = arguments.leader_elect.then(|| Election {
        namespace: arguments.lease_namespace.map_or_else(
            || client.default_namespace().to_owned(),
            |namespace| namespace.to_string(),
        ),
        name: arguments.lease_name.to_string(),
        host,
        timing,
    });
    let transport = KubeTransport::new(client, clock, arguments.max_priority);
    let config = Config {
        namespaces: arguments
            .namespaces
            .iter()
            .map(|namespace| namespace.to_string())
            .collect(),
        metrics_address: arguments.metrics_addr,
        metrics_access,
        health_address: arguments.health_addr,
        priority_max: arguments.max_priority,
        events: arguments.events,
        claims: ClaimOptions {
            ended: Span::seconds(arguments.ended_claims_seconds.into()),
            released: Span::seconds(arguments.released_claims_seconds.into()),
            reuse: arguments.reuse_claims,
        },
        memory: memory_limit::bounds(arguments.max_requests_per_namespace),
        guards: required_policies,
        process: None,
        election,
        also_ready: webhook.as_ref().map(Webhook::trusted),
    };

    let stop = stop_on_signal()?;
    let running = controller::run(config, transport, stop.clone());
    // Spawned, because worker threads wake each other faster than they wake the main thread.
    let result = tokio::spawn(running).await.map_err(CliError::Broken)?;

    let is_stopping = *stop.borrow();
    if is_stopping && let Some(webhook) = webhook {
        webhook.linger().await;
    }
    Ok(result?)
}

/// Returns the non-empty names.
fn non_empty(names: &[String]) -> Vec<String> {
    names
        .iter()
        .filter(|name| !name.is_empty())
        .cloned()
        .collect()
}

fn init_logging(format: LogFormat) -> Result<(), CliError> {
    let filter = log::from_environment().map_err(|error| CliError::Usage(error.to_string()))?;
    let is_terminal = std::io::IsTerminal::is_terminal(&std::io::stderr());
    let coloured = is_terminal && format == LogFormat::Text;

    let guard = Arc::default();
    let logs = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(coloured)
        .with_writer(move || {
            log_writer::OneLine::new(std::io::stderr(), Arc::clone(&guard), coloured)
        });
    match format {
        LogFormat::Text => logs.init(),
        LogFormat::Json => logs.json().init(),
    }
    Ok(())
}

/// Returns a receiver that becomes `true` on the first SIGTERM or SIGINT.
fn stop_on_signal() -> Result<watch::Receiver<bool>, CliError> {
    let (sender, receiver) = watch::channel(false);
    let mut terminate = signal(SignalKind::terminate()).map_err(CliError::Signal)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(CliError::Signal)?;
    tokio::spawn(async move {
        tokio::select! {
            biased;
            _ = terminate.recv() => info!("received SIGTERM, stopping"),
            _ = interrupt.recv() => info!("received SIGINT, stopping"),
        }
        sender.send_replace(true);
        // Keep the channel open for as long as there is a receiver.
        sender.closed().await;
    });
    Ok(receiver)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Controller {
        #[command(flatten)]
        arguments: Arguments,
    }

    #[test]
    fn metrics_are_secure_by_default_except_on_loopback() {
        for (flags, is_secure) in [
            ("--metrics-addr=[::]:9090", true),
            ("--metrics-addr=0.0.0.0:9090", true),
            ("--metrics-addr=192.0.2.1:9090", true),
            ("--metrics-addr=127.0.0.1:9090", false),
            ("--metrics-addr=[::1]:9090", false),
            ("--metrics-addr=[::1]:9090 --metrics-secure=true", true),
            ("--metrics-addr=[::]:9090 --metrics-secure=false", false),
        ] {
            let words = std::iter::once("controller").chain(flags.split(' '));
            let arguments = Controller::try_parse_from(words).unwrap().arguments;
            assert_eq!(arguments.has_secure_metrics(), is_secure, "{flags}");
        }
    }

    #[test]
    fn invalid_values_are_rejected_and_last_value_wins() {
        for argument in [
            "--namespaces=",
            "--namespaces=a,",
            "--namespaces=A",
            "--lease-name=",
            "--lease-namespace=a b",
            "--max-requests-per-namespace=0",
        ] {
            let parsed = Controller::try_parse_from(["controller", argument]);
            assert!(parsed.is_err(), "{argument}");
        }
        let twice = [
            "controller",
            "--lease-name=a",
            "--lease-name",
            "b",
            "--namespaces=c,d",
        ];
        let parsed = Controller::try_parse_from(twice).unwrap().arguments;
        assert_eq!(&*parsed.lease_name, "b");
        let namespaces: Vec<&str> = parsed.namespaces.iter().map(|it| &**it).collect();
        assert_eq!(namespaces, ["c", "d"]);
    }
}
