//! The admission webhook flags of `sluice controller`.

use std::net::SocketAddr;

use kube::Client;

use crate::cli::args::ObjectName;
use crate::cli::error::CliError;
use crate::client::{ServerClock, random};
use crate::controller::RunError;
use crate::webhook::{PodRules, Settings, Webhook};

/// Flags that the chart sets on clusters without mutating admission policies.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Admission webhook")]
pub(super) struct WebhookArguments {
    /// Listen address for the admission webhook, such as [::]:10250. Disabled by default.
    #[arg(long, requires_all = ["webhook_configuration", "webhook_host"])]
    webhook_addr: Option<SocketAddr>,
    /// MutatingWebhookConfiguration to inject the webhook's certificate into.
    #[arg(long, value_name = "NAME")]
    webhook_configuration: Option<ObjectName>,
    /// Host name that API servers use to reach the webhook: SERVICE.NAMESPACE.svc.
    #[arg(long, value_name = "HOST")]
    webhook_host: Option<ObjectName>,
    /// Entries of the pod rules that the webhook applies, as JSON. The chart derives them from
    /// admission.podRules.
    #[arg(long, value_name = "JSON", env = PodRules::VARIABLE)]
    pod_rules: Option<PodRules>,
}

impl WebhookArguments {
    /// Starts the webhook, if one is configured.
    pub(super) async fn start(
        self,
        client: &Client,
        clock: &ServerClock,
        host: Option<String>,
    ) -> Result<Option<Webhook>, CliError> {
        // clap only accepts the address together with the other two flags.
        let (Some(address), Some(configuration), Some(name)) = (
            self.webhook_addr,
            self.webhook_configuration,
            self.webhook_host,
        ) else {
            return Ok(None);
        };

        let settings = Settings {
            address,
            configuration: configuration.to_string(),
            host: name.to_string(),
            replica: host.unwrap_or_else(|| format!("{:08x}", random::bits() >> 96)),
        };

        let rules = self.pod_rules.unwrap_or_default();
        let started =
            Webhook::start_with_rules(settings, rules, client.clone(), clock.clone()).await;
        let bind_error = |source| RunError::Address {
            what: "the admission webhook",
            address,
            source,
        };
        Ok(Some(started.map_err(bind_error)?))
    }
}
