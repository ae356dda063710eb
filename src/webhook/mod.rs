//! The admission webhook: what the chart's mutating policies do, for clusters that do not serve such policies.
//!
//! ```text
//!   API server ── pod with our annotations ──► server ──► review ──► mutate (pure: object in, JSON patch out)
//!        ▲
//!        └── caBundle of the MutatingWebhookConfiguration ◄── trust ◄── certificate, bundle
//! ```
//!
//! It runs in every replica of the controller, whether it leads or not. It reads no limits, keeps nothing, and never
//! refuses a pod: refusals are the work of the validating policies, which every supported cluster has. Which objects it
//! is called for is decided by the API server, from the match conditions of the configuration (the chart takes them
//! from the policies themselves).
//!
//! Its key and certificate exist in memory only. The certificate is self-signed and is added to `caBundle`, so there is no
//! Secret and nothing to renew by hand.
//!
//! Tested by unit tests beside the code, and on real API servers by `tests/it/policies`, where the same cases run against
//! the policies and against this webhook.

mod bundle;
mod certificate;
mod mutate;
mod mutate_job;
mod review;
mod server;
mod trust;

use std::net::SocketAddr;
use std::time::Duration;

use kube::Client;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::info;

use crate::client::ServerClock;
use crate::listen::listen;

/// How long a webhook goes on serving after it was told to stop. By then, every node has removed its address from the
/// Service.
const LINGER: Duration = Duration::from_secs(10);

/// Settings of the webhook.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Where it is served.
    pub address: SocketAddr,
    /// The `MutatingWebhookConfiguration` by which API servers know it.
    pub configuration: String,
    /// The name by which API servers call it: `SERVICE.NAMESPACE.svc`.
    pub host: String,
    /// Name of this replica, in the list of certificates.
    pub replica: String,
}

/// A webhook that is served. Dropping it ends it.
pub struct Webhook {
    trusted: watch::Receiver<bool>,
    stopping: watch::Sender<bool>,
    _tasks: JoinSet<()>,
}

impl Webhook {
    /// Binds the address and serves from now on.
    ///
    /// # Errors
    /// When the address cannot be bound.
    pub async fn start(
        settings: Settings,
        client: Client,
        clock: ServerClock,
    ) -> std::io::Result<Self> {
        let listener = TcpListener::from_std(listen(settings.address)?)?;
        info!(address = %listener.local_addr()?, "serving the admission webhook");
        let (identity, identity_seen) = watch::channel(None);
        let (trusted_now, trusted) = watch::channel(false);
        let (stopping, stopping_seen) = watch::channel(false);
        let mut tasks = JoinSet::new();
        tasks.spawn(server::serve(listener, identity_seen, stopping_seen));
        let trust = trust::Trust {
            client,
            clock,
            settings,
        };
        tasks.spawn(trust.keep(identity, trusted_now));
        Ok(Self {
            trusted,
            stopping,
            _tasks: tasks,
        })
    }

    /// Becomes true when every API server has had the time to learn its certificate, or when no configuration
    /// makes them call the webhook. It stays true.
    pub fn trusted(&self) -> watch::Receiver<bool> {
        self.trusted.clone()
    }

    /// Goes on serving for a while, so that no request goes to an address at which nothing listens any more.
    pub async fn linger(self) {
        self.stopping.send_replace(true);
        tokio::time::sleep(LINGER).await;
    }
}
