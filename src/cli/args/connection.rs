//! Selects the API server and namespace, following kubectl's rules.
//!
//! In order of precedence:
//!
//! - kubeconfig: `--kubeconfig`, `KUBECONFIG`, `~/.kube/config`, the in-cluster configuration
//! - context: `--context`, the current context
//! - namespace: `--namespace`, the context's namespace, `default`

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use http::header::{HeaderValue, USER_AGENT};
use kube::Client;
use kube::api::{Api, ApiResource};
use kube::config::Config;

use super::kuberc;
use crate::cli::args::Namespace;
use crate::cli::command_line::ClusterFlags;
use crate::cli::error::CliError;
use crate::cli::output;
use crate::client::{self, ServerClock};
use crate::controller::lists::Listable;

/// The timeout for the start of a response. A healthy server responds within a second, and an
/// unresponsive one must not hang a script.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The connect timeout, and the idle timeout within a response.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// The API server records the part before `/` as the field manager of every write.
const AGENT: &str = concat!("sluice/", env!("CARGO_PKG_VERSION"));

/// Options that select the API server.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Server")]
pub(crate) struct Connection {
    /// Path to the kubeconfig file. Defaults to KUBECONFIG, or else ~/.kube/config.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Name of the kubeconfig context. Defaults to the current context.
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// The loaded configuration. Cached because the kubeconfig may be a pipe, which can be read
    /// only once.
    #[arg(skip)]
    config: OnceLock<Config>,
    /// The context of the loaded configuration. `None` in a pod.
    #[arg(skip)]
    loaded_context: OnceLock<Option<String>>,
}

/// Options that select the API server and the namespace.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Server")]
pub(crate) struct Scope {
    #[command(flatten)]
    connection: Connection,
    /// Namespace. Defaults to the namespace of the context.
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<Namespace>,
}

/// An open connection and the current namespace.
pub(crate) struct Server {
    pub(crate) client: Client,
    pub(crate) clock: ServerClock,
    pub(crate) namespace: String,
}

/// Returns the API handle for a kind, in a namespace or cluster-wide.
pub(crate) fn api<K: Listable>(
    client: &Client,
    resource: &ApiResource,
    namespace: Option<&str>,
) -> Api<K> {
    match namespace {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, resource),
        None => Api::all_with(client.clone(), resource),
    }
}

/// Records the [`Connection`] flags of the invoked subcommand, if it has any, for suggested commands.
pub(crate) fn record_cluster_flags(matches: &clap::ArgMatches) {
    if let Some((_, subcommand)) = matches.subcommand() {
        return record_cluster_flags(subcommand);
    }

    let value = |id| matches.try_get_raw(id).ok()??.next();
    let kubeconfig = value("kubeconfig").map(Path::new);
    let context = value("context").and_then(|name| name.to_str());
    if kubeconfig.is_some() || context.is_some() {
        ClusterFlags::new(kubeconfig, context).install();
    }
}

impl Connection {
    pub(crate) async fn open(&self) -> Result<(Client, ServerClock), CliError> {
        let config = self.config_with_timeouts().await?;
        Ok(client::connect_within(config, RESPONSE_TIMEOUT).await?)
    }

    async fn config_with_timeouts(&self) -> Result<Config, CliError> {
        let mut config = self.config().await?;
        // Longer than the response timeout, so that its more helpful error is reported first.
        config.connect_timeout = Some(READ_TIMEOUT);
        config.read_timeout = Some(READ_TIMEOUT);
        config.reset_reader_on_write = true;
        Ok(config)
    }

    async fn config(&self) -> Result<Config, CliError> {
        if let Some(config) = self.config.get() {
            return Ok(config.clone());
        }

        let file = self.kubeconfig.as_deref();
        let context = self.context.as_deref();
        let (mut config, context) = client::configuration_with_context(file, context).await?;
        self.loaded_context.get_or_init(|| context);
        config
            .headers
            .push((USER_AGENT, HeaderValue::from_static(AGENT)));
        if let Some(plugin) = client::plugin_of(&config) {
            kuberc::check_plugin(plugin)?;
        }
        if let Some(warning) = client::login_warning(&config) {
            output::print_stderr(format_args!("warning: {warning}"));
        }
        Ok(self.config.get_or_init(|| config).clone())
    }
}

impl Scope {
    /// Returns the configuration and the current namespace, for callers that open their own
    /// connections.
    pub(crate) async fn config(&self) -> Result<(Config, String), CliError> {
        let config = self.connection.config().await?;
        let namespace = self
            .effective_namespace(&config.default_namespace)
            .to_owned();
        Ok((config, namespace))
    }

    pub(crate) async fn open(&self) -> Result<Server, CliError> {
        let (client, clock) = self.connection.open().await?;
        Ok(self.server(client, clock))
    }

    /// Like [`Scope::open`], for a caller that logs in through the SDK.
    pub(crate) async fn open_before_login(&self) -> Result<Server, CliError> {
        let config = self.connection.config_with_timeouts().await?;
        let (client, clock) = client::connect_before_login(config, RESPONSE_TIMEOUT)?;
        Ok(self.server(client, clock))
    }

    fn server(&self, client: Client, clock: ServerClock) -> Server {
        let namespace = self
            .effective_namespace(client.default_namespace())
            .to_owned();
        Server {
            namespace,
            client,
            clock,
        }
    }

    /// Returns the name of the kubeconfig context, once the configuration is loaded.
    pub(crate) fn context(&self) -> Option<String> {
        self.connection.loaded_context.get()?.clone()
    }

    /// Returns the namespace given on the command line, if any.
    pub(crate) fn explicit_namespace(&self) -> Option<&str> {
        self.namespace.as_deref()
    }

    /// Returns the effective namespace. An empty context namespace means `default`, never all
    /// namespaces.
    fn effective_namespace<'a>(&'a self, context_namespace: &'a str) -> &'a str {
        match (&self.namespace, context_namespace) {
            (Some(namespace), _) => namespace,
            (None, "") => "default",
            (None, context_namespace) => context_namespace,
        }
    }
}
