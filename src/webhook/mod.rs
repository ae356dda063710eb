//! The mutating admission webhook: a fallback for the chart's mutating policies on clusters that do
//! not support them.
//!
//! ```text
//!   API server ── pod with our annotations ──► server ──► review ──► mutate (pure: object in, JSON patch out)
//!        ▲
//!        └── caBundle of the MutatingWebhookConfiguration ◄── ca_injector ◄── certificate, ca_bundle
//! ```
//!
//! The webhook runs in every controller replica, leader or not. It is stateless, reads no limits,
//! and never denies a pod; that is left to the validating policies, which every supported cluster
//! has. The API server selects the objects to send using the configuration's match conditions,
//! which the chart copies from the policies.
//!
//! The key and certificate exist only in memory. The certificate is self-signed and injected into
//! `caBundle`, so there is no Secret and nothing to renew manually.
//!
//! `tests/it/policies` runs the same cases against both the policies and this webhook on real API
//! servers.

mod apply;
mod ca_bundle;
mod ca_injector;
mod mutate;
mod mutate_job;
mod patch;
mod pod_group;
pub(crate) mod pod_rules;
mod review;
mod server;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kube::Client;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::info;

use crate::client::ServerClock;
use crate::listener::listen;

pub use pod_rules::{PodRules, PodRulesError};

/// How long the webhook keeps serving after shutdown begins, so that every node can remove its
/// address from the Service.
const LINGER: Duration = Duration::from_secs(10);

/// Webhook configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The listen address.
    pub address: SocketAddr,
    /// Name of the `MutatingWebhookConfiguration` that registers the webhook.
    pub configuration: String,
    /// The DNS name that API servers call: `SERVICE.NAMESPACE.svc`.
    pub host: String,
    /// Name that identifies this replica in `caBundle`.
    pub replica: String,
}

/// A running webhook server. Dropping it stops the server.
pub struct Webhook {
    trusted: watch::Receiver<bool>,
    stopping: watch::Sender<bool>,
    _tasks: JoinSet<()>,
}

impl Webhook {
    /// Binds the address and starts serving.
    ///
    /// # Errors
    ///
    /// Returns an error if the address cannot be bound.
    pub async fn start(
        settings: Settings,
        client: Client,
        clock: ServerClock,
    ) -> std::io::Result<Self> {
        Self::start_with_rules(settings, PodRules::default(), client, clock).await
    }

    /// Like [`start`](Self::start), but also serves these pod rules.
    ///
    /// # Errors
    ///
    /// Returns an error if the address cannot be bound.
    pub async fn start_with_rules(
        settings: Settings,
        rules: PodRules,
        client: Client,
        clock: ServerClock,
    ) -> std::io::Result<Self> {
        let listener = TcpListener::from_std(listen(settings.address)?)?;
        info!(address = %listener.local_addr()?, "serving the admission webhook");
        let (identity, identity_rx) = watch::channel(None);
        let (trusted_tx, trusted) = watch::channel(false);
        let (stopping, stopping_rx) = watch::channel(false);
        let mut tasks = JoinSet::new();
        tasks.spawn(server::serve(
            listener,
            identity_rx,
            stopping_rx,
            Arc::new(rules),
        ));
        let trust = ca_injector::CaInjector {
            client,
            clock,
            settings,
        };
        tasks.spawn(trust.run(identity, trusted_tx));
        Ok(Self {
            trusted,
            stopping,
            _tasks: tasks,
        })
    }

    /// Returns a receiver that becomes true once the certificate has had time to reach every API
    /// server, or if no configuration registers the webhook. It never reverts to false.
    pub fn trusted(&self) -> watch::Receiver<bool> {
        self.trusted.clone()
    }

    /// Keeps serving for a grace period before stopping, so that no request is routed to a closed
    /// port.
    pub async fn linger(self) {
        self.stopping.send_replace(true);
        tokio::time::sleep(LINGER).await;
    }
}
