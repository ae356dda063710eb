//! Builds a client from its defaults and the way to a server.

use std::sync::Arc;
use std::time::Duration;

use crate::client::{Client, Defaults};
#[cfg(feature = "cluster")]
use crate::cluster::Cluster;
use crate::data::{Clock, ConnectError, Draft, Pod, SeededBug, SystemClock};
use crate::embedded::{Embedded, EmbeddedError, Limits};
use crate::engine::{Engine, Settings, Thread};
use crate::hold::{Event, Listener};
use crate::store::Store;

/// How long [`Client::drain_guard`] waits by default.
const DRAIN_DEFAULT: Duration = Duration::from_secs(10);

/// Builds a [`Client`].
///
/// ```
/// use sluice::client::Client;
/// use std::time::Duration;
///
/// let client = Client::builder()
///     .timeout(Duration::from_secs(600))
///     .lease(Duration::from_secs(30))
///     .holder("nightly report")
///     .drain_within(Duration::from_secs(5))
///     .on_event(|event| println!("{}: {:?}", event.request, event.kind))
///     .embedded([("matlab", 2)])?;      // or `.connect().await?`
/// # Ok::<(), sluice::client::EmbeddedError>(())
/// ```
#[must_use = "it becomes a client by connect()"]
pub struct ClientBuilder {
    defaults: Defaults,
    namespace: Option<String>,
    #[cfg(feature = "cluster")]
    config: Option<kube::Config>,
    #[cfg(feature = "cluster")]
    client: Option<kube::Client>,
    store: Option<Arc<dyn Store>>,
    clock: Arc<dyn Clock>,
    listener: Option<Listener>,
    seeded_bug: Option<SeededBug>,
    #[cfg(feature = "testing")]
    runtime: Option<tokio::runtime::Handle>,
}

impl Client {
    /// Connects with the default kubeconfig, or as the pod that this process runs in.
    #[cfg(feature = "cluster")]
    pub async fn try_default() -> Result<Self, ConnectError> {
        Self::builder().connect().await
    }

    /// Sets more options than [`Client::try_default`] does.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::new()
    }

    /// Uses a client of `kube`, with its default namespace.
    ///
    /// The connections of that client belong to the runtime that made it. While that runtime is blocked, renewals are
    /// delayed and slots may be lost, but the holder always learns of that. A client made with
    /// [`ClientBuilder::config`] has connections of its own. If the `kube` client retries by itself
    /// (`Config::default_retry`), nothing breaks, but answers come later.
    #[cfg(feature = "cluster")]
    pub fn from_kube(client: kube::Client) -> Result<Self, ConnectError> {
        Self::builder().kube(client).build()
    }

    /// Creates a client whose limits, locks and claims exist only in this process.
    ///
    /// ```
    /// let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// # Ok::<(), sluice::client::EmbeddedError>(())
    /// ```
    pub fn embedded(limits: impl Into<Limits>) -> Result<Self, EmbeddedError> {
        Self::builder().embedded(limits)
    }
}

impl ClientBuilder {
    /// A builder with no options set.
    pub(crate) fn new() -> Self {
        Self {
            defaults: Defaults {
                draft: Draft::default(),
                drain: DRAIN_DEFAULT,
            },
            namespace: None,
            #[cfg(feature = "cluster")]
            config: None,
            #[cfg(feature = "cluster")]
            client: None,
            store: None,
            clock: Arc::new(SystemClock::default()),
            listener: None,
            seeded_bug: None,
            #[cfg(feature = "testing")]
            runtime: None,
        }
    }

    /// How long requests wait that set no timeout of their own. By default they wait without a limit.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.defaults.draft.timeout = Some(timeout);
        self
    }

    /// The lease of requests that set none of their own. By default it is the shortest that their limits set, else 60
    /// s.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.defaults.draft.lease = Some(lease);
        self
    }

    /// The holder of requests that name none. By default it is the host and the process.
    pub fn holder(mut self, holder: impl Into<String>) -> Self {
        self.defaults.draft.holder = Some(holder.into());
        self
    }

    /// Claims live as long as this pod, and are not renewed. The process has to run in the pod and use the pod's token.
    /// In place of renewing a claim, the process reads it. If no read is answered within the duration of the lease, the
    /// slots are [`Loss::Expired`](crate::Loss). So [`ClientBuilder::lease`] sets how long the process may lose contact
    /// with the API server.
    ///
    /// Claims without an id are named after the pod, its container and what they ask for. So a restarted container
    /// immediately takes over what it held or waited for before. If a container makes the same request several times at
    /// once, in one process or in several, a number tells the claims apart. A claim with an id works as it does without
    /// a pod: a later request with the same id waits until the former holder must have stopped.
    ///
    /// Use this only if the process's exit ends its container. If the container keeps running, the slots of a killed
    /// process stay taken, and its replacement takes them over immediately, while its children may still be working.
    pub fn pod(mut self, pod: Pod) -> Self {
        self.defaults.draft.pod = Some(pod);
        self
    }

    /// Gives every acquisition a claim of its own, as [`Request::own_claim`](crate::Request::own_claim) does.
    pub fn own_claims(mut self) -> Self {
        self.defaults.draft.own_claim = true;
        self
    }

    /// How long [`Client::drain_guard`] waits if it is called without a time.
    pub fn drain_within(mut self, within: Duration) -> Self {
        self.defaults.drain = within;
        self
    }

    /// The namespace of the client's claims, and of limits that are named without one.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = Some(namespace.into());
        self
    }

    /// Connects with this configuration. [`configuration`](crate::configuration) finds the one that kubectl uses.
    #[cfg(feature = "cluster")]
    pub fn config(mut self, config: kube::Config) -> Self {
        self.config = Some(config);
        self
    }

    /// Uses a client of `kube`; see [`Client::from_kube`].
    #[cfg(feature = "cluster")]
    pub fn kube(mut self, client: kube::Client) -> Self {
        self.client = Some(client);
        self
    }

    /// Uses this store in place of an API server.
    pub fn store(mut self, store: Arc<dyn Store>) -> Self {
        self.store = Some(store);
        self
    }

    /// Uses this clock in place of the system's.
    pub fn clock(mut self, clock: Arc<dyn Clock>) -> Self {
        self.clock = clock;
        self
    }

    /// Runs the client's tasks on this single-threaded runtime, whose clock a test controls.
    #[cfg(feature = "testing")]
    #[doc(hidden)]
    pub fn runtime(mut self, runtime: tokio::runtime::Handle) -> Self {
        self.runtime = Some(runtime);
        self
    }

    /// Switches a deliberate bug on.
    #[cfg(feature = "testing")]
    #[doc(hidden)]
    pub fn seeded_bug(mut self, bug: Option<SeededBug>) -> Self {
        self.seeded_bug = bug;
        self
    }

    /// Calls this function for every event, on a thread of its own.
    pub fn on_event(mut self, listener: impl Fn(&Event) + Send + Sync + 'static) -> Self {
        self.listener = Some(Arc::new(listener));
        self
    }

    /// Makes the client. Nothing is sent before the first acquisition.
    #[cfg_attr(not(feature = "cluster"), expect(unused_mut))]
    pub async fn connect(mut self) -> Result<Client, ConnectError> {
        #[cfg(feature = "cluster")]
        if self.client.is_none() && self.store.is_none() {
            let config = match self.config.take() {
                Some(config) => config,
                None => crate::cluster::connect::configuration().await?,
            };
            crate::cluster::connect::obtained(&config).await?;
            self.config = Some(config);
        }
        self.build()
    }

    /// Like [`ClientBuilder::connect`], but uses only what the builder was given: it does not search for a
    /// configuration.
    pub fn build(mut self) -> Result<Client, ConnectError> {
        if let Some((namespace, store)) = self.namespace.as_ref().zip(self.store.as_ref())
            && namespace != store.namespace()
        {
            let used = store.namespace();
            tracing::warn!(target: "sluice::client", "namespace {namespace} is ignored, because the store uses {used}");
        }
        let thread = self.thread().map_err(ConnectError::NoThread)?;
        #[cfg(not(feature = "cluster"))]
        let store = self.store.ok_or(ConnectError::NothingGiven)?;
        #[cfg(feature = "cluster")]
        let store = match (self.store, self.client, self.config) {
            (Some(store), _, _) => store,
            (None, Some(client), _) => Arc::new(Cluster::of(client, self.namespace)),
            (None, None, Some(config)) => {
                let _inside = thread.enter();
                Arc::new(Cluster::connect(config, self.namespace)?)
            }
            (None, None, None) => return Err(ConnectError::NothingGiven),
        };
        let settings = Settings {
            store,
            clock: self.clock,
            listener: self.listener,
            seeded_bug: self.seeded_bug,
        };
        let engine = Engine::start(thread, settings).map_err(ConnectError::NoThread)?;
        let holder = &mut self.defaults.draft.holder;
        holder.get_or_insert_with(default_holder);
        Ok(Client::new(engine, self.defaults))
    }

    /// Creates a client whose limits, locks and claims exist only in this process.
    pub fn embedded(self, limits: impl Into<Limits>) -> Result<Client, EmbeddedError> {
        let store = Arc::new(Embedded::new(limits)?);
        Ok(self.store(store).build()?)
    }

    fn thread(&self) -> std::io::Result<Thread> {
        #[cfg(feature = "testing")]
        if let Some(runtime) = &self.runtime {
            return Ok(Thread::current(runtime.clone()));
        }
        #[cfg(feature = "cluster")]
        if self.client.is_some() && self.store.is_none() {
            return Thread::lasting();
        }
        Thread::start()
    }
}

impl std::fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientBuilder")
            .field("namespace", &self.namespace)
            .finish_non_exhaustive()
    }
}

/// The host and the process, for people to read.
fn default_holder() -> String {
    let variable = std::env::var("HOSTNAME").ok().filter(|it| !it.is_empty());
    let host = variable.or_else(host_name);
    let named = host.as_deref().map_or("unknown host", str::trim);
    let short: String = named.chars().take(200).collect();
    format!("{short}, process {}", std::process::id())
}

/// Returns the kernel's host name. Most shells do not export `HOSTNAME`.
fn host_name() -> Option<String> {
    #[cfg(unix)]
    let name = Some(
        rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned(),
    );
    #[cfg(not(unix))]
    let name = std::env::var("COMPUTERNAME").ok();
    name.filter(|it| !it.is_empty())
}

#[cfg(all(test, unix))]
mod tests {
    #[test]
    fn the_host_name_is_that_of_uname() {
        let uname = std::process::Command::new("uname").arg("-n").output();
        let expected = String::from_utf8(uname.unwrap().stdout).unwrap();
        assert_eq!(super::host_name().as_deref(), Some(expected.trim()));
    }
}
