//! Controller configuration, and the limits and intervals that bound its work.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;

use super::MetricsAccess;
use crate::election::Timing;
use crate::ledger::{ClaimOptions, MemoryBounds, Span};

/// Controller configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Namespaces to serve. Empty means all namespaces.
    pub namespaces: Vec<String>,
    /// Listen address of the metrics endpoint. Port 0 selects any free port.
    pub metrics_address: Option<SocketAddr>,
    /// Access control of the metrics endpoint, which then uses TLS. With `None`, every client can
    /// read the metrics over plain HTTP.
    pub metrics_access: Option<MetricsAccess>,
    /// Listen address of the health endpoints. Port 0 selects any free port.
    pub health_address: Option<SocketAddr>,
    /// Highest priority that an annotation can request above the pod's own.
    pub priority_max: Option<i32>,
    /// Whether to emit Kubernetes events.
    pub events: bool,
    /// How long finished claims are retained for inspection, and whether clients may reuse grants.
    pub claims: ClaimOptions,
    /// Memory limits for waiting pods and claims.
    pub memory: MemoryBounds,
    /// Admission policies that must be enforced. While any is missing, every limit has the
    /// `Unguarded` condition. Empty disables the check.
    pub guards: Vec<String>,
    /// Process ID, which is part of every batch ID that this controller writes. `None` generates a
    /// random one. Must not be reused after a restart.
    pub process: Option<String>,
    /// Leader election settings. With `None`, the controller leads immediately, even if another
    /// controller is also leading.
    pub election: Option<Election>,
    /// Readiness of another component of this process, which `/readyz` also requires.
    pub also_ready: Option<watch::Receiver<bool>>,
}

/// Leader election settings.
#[derive(Clone, Debug)]
pub struct Election {
    /// Namespace of the Lease.
    pub namespace: String,
    /// Name of the Lease. Controllers that share a Lease elect one leader at a time.
    pub name: String,
    /// Host on which this process runs, recorded in the Lease for information.
    pub host: Option<String>,
    /// Lease duration, renew deadline and retry period. Validate them with `Timing::checked`.
    pub timing: Timing,
}

/// Capacity of the reconciler's message queue. Senders wait while it is full. Queued requests are
/// outside the memory quota.
pub(super) const INBOX_MAX: usize = 2_048;
/// Maximum number of messages that the reconciler handles before polling the ledger for effects.
pub(super) const BATCH_MAX: usize = 512;
/// Maximum number of in-flight patches to pods, claims and Jobs, such as opening a gate or raising
/// an attempt.
pub(super) const PATCHES_IN_FLIGHT: usize = 128;
/// Maximum number of in-flight writes to statuses and worker limits.
pub(super) const STATUS_WRITES_IN_FLIGHT: usize = 64;
/// Each namespace is limited to `1 / NAMESPACE_SHARE` of the in-flight patches and status writes,
/// so a hung webhook in one namespace cannot block the others.
pub(super) const NAMESPACE_SHARE: usize = 8;
/// Maximum number of in-flight reads.
pub(super) const READS_IN_FLIGHT: usize = 32;
/// Maximum number of concurrent list calls when listing all requests, which takes one call per kind
/// and served namespace.
pub(super) const LISTS_IN_FLIGHT: usize = 8;
/// Capacity of the event queue. Further events are dropped and counted.
pub(super) const EVENTS_MAX: usize = 256;
/// Capacity of the queue for the events of failing pods and Jobs: as many as one namespace may have
/// waiting by default. Each takes at most 2 kB until it is sent. Further ones are dropped and counted.
pub(super) const FAILURE_EVENTS_MAX: usize = 25_000;
/// Maximum number of attempts to send an event that gets no response.
pub(super) const EVENT_ATTEMPTS: u32 = 3;
/// Delay between attempts to send an event.
pub(super) const EVENT_RETRY_DELAY: Duration = Duration::from_secs(2);
/// Capacity of the queue of history lines. Further lines are dropped and counted.
pub(super) const HISTORY_LINES_MAX: usize = 8_192;
/// Time without a history line after which the leader logs `alive`, so that a reader can tell an
/// idle period from a gap in the log.
pub(super) const HISTORY_ALIVE_AFTER: Span = Span::seconds(60);
/// The interval in which a namespace has [`UNGRANTED_LINES_MAX`], and after which the rest is counted.
pub(super) const UNGRANTED_WINDOW: Span = Span::seconds(60);
/// Maximum number of ungranted requests that the history lists per namespace and interval.
pub(super) const UNGRANTED_LINES_MAX: usize = 100;
/// Maximum number of counts of omitted requests per namespace and interval. It covers a whole family.
pub(super) const OMITTED_GROUPS_MAX: usize = 1_000;
/// How long shutdown waits for queued history lines to be logged.
pub(super) const HISTORY_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of new terms queued for announcement.
pub(super) const TERMS_MAX: usize = 8;
/// How long shutdown waits for in-flight requests.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long shutdown waits for the Lease to be released.
pub(super) const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between sweeps for pods and Jobs that request slots but lack the managed label. It is
/// longer if [`LIST_BYTES_PER_HOUR`] requires that, and admission labels every new request.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_secs(600);
/// Minimum sweep interval while an admission policy is missing.
pub(super) const UNGUARDED_SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// While an admission policy is missing, the delay after a sweep is at least this multiple of the
/// sweep's duration, capped at [`SWEEP_INTERVAL`]. This bounds the load on the API server in
/// clusters with many pods.
pub(super) const SWEEP_DELAY_FACTOR: u32 = 10;
/// Delay between a change of an admission policy and the sweep for the pods that it missed. API
/// servers apply such a change up to seconds later.
pub(super) const POLICY_CHANGE_SWEEP_DELAY: Duration = Duration::from_secs(10);
/// Average interval between the lists that recover from lost watch events. Except for limits and
/// locks, it is longer if [`LIST_BYTES_PER_HOUR`] requires that.
pub(super) const RELIST_INTERVAL: Duration = Duration::from_secs(600);
/// The hourly download that periodic relists and sweeps share.
pub(super) const LIST_BYTES_PER_HOUR: u64 = 200_000_000;
/// Interval between checks that the installed CRDs have all required fields.
pub(super) const CRD_CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// CRD check interval while fields are missing.
pub(super) const OUTDATED_CRD_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval between checks that the admission policies are enforced.
pub(super) const POLICY_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between those checks while the watches report no change.
pub(super) const POLICY_RESYNC_INTERVAL: Duration = Duration::from_secs(3_600);
/// Duration of the watch requests of a cluster-wide leader. A silent server delays events this long.
pub(super) const WATCH_SECONDS_MIN: u32 = 8;
/// Duration of watch requests on which no grant depends: a standby's, and those for policies.
pub(super) const IDLE_WATCH_SECONDS: u32 = 120;
/// Maximum duration of watch requests. With jitter, it stays below the 295 s that kube accepts.
pub(super) const WATCH_SECONDS_MAX: u32 = 250;
