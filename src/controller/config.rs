//! The settings of a controller, and the constants that bound its work.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;

use crate::election::Timing;
use crate::ledger::{ClaimOptions, MemoryBounds};

/// Settings of one controller.
#[derive(Clone, Debug)]
pub struct Config {
    /// Namespaces that the controller serves. Empty means all.
    pub namespaces: Vec<String>,
    /// Address at which metrics are served. Port 0 means any free port.
    pub metrics_address: Option<SocketAddr>,
    /// Address at which health is served. Port 0 means any free port.
    pub health_address: Option<SocketAddr>,
    /// Highest priority an annotation may ask for beyond the pod's own.
    pub priority_max: Option<i32>,
    /// Whether to create events.
    pub events: bool,
    /// How long ended claims are kept for people to read, and whether programs may reuse grants.
    pub claims: ClaimOptions,
    /// How much memory waiting pods and claims may take.
    pub memory: MemoryBounds,
    /// Admission policies that must be in force. While one is missing, every limit has the condition `Unguarded`. Empty
    /// means that no policy is checked.
    pub guards: Vec<String>,
    /// Id of this process, which is part of the name of every batch that it writes. `None` means a random id. A restarted
    /// process needs a new id.
    pub process: Option<String>,
    /// How the controller stands for election. `None` means that it leads immediately, even if another controller leads
    /// too.
    pub election: Option<Election>,
    /// Another part of this process that must be ready before `/readyz` answers "ok".
    pub also_ready: Option<watch::Receiver<bool>>,
}

/// How a controller stands for election.
#[derive(Clone, Debug)]
pub struct Election {
    /// Namespace of the Lease.
    pub namespace: String,
    /// Name of the Lease. Of all controllers that use the same Lease, one leads at a time.
    pub name: String,
    /// Where this process runs, for people who read the Lease.
    pub host: Option<String>,
    /// The times of the election. `election::Timing::checked` checks whether they may be used.
    pub timing: Timing,
}

/// Maximum number of messages that wait for the driver. When its queue is full, senders wait.
pub(super) const INBOX_MAX: usize = 8_192;
/// Maximum number of messages that the driver handles before it asks the ledger for effects.
pub(super) const BATCH_MAX: usize = 512;
/// Maximum number of patches of pods, claims and Jobs in flight, such as opened gates and raised attempts.
pub(super) const PATCHES_IN_FLIGHT: usize = 128;
/// Maximum number of writes of statuses and of derived limits in flight.
pub(super) const STATUS_WRITES_IN_FLIGHT: usize = 64;
/// One namespace may use one part in this many of the patches in flight, and of the status writes in flight. So while the
/// webhook of one namespace hangs, writes in all other namespaces go on.
pub(super) const NAMESPACE_SHARE: usize = 8;
/// Maximum number of reads from the API server in flight.
pub(super) const READS_IN_FLIGHT: usize = 32;
/// Maximum number of lists in flight while all requests are listed. There is one list for each kind in each served
/// namespace.
pub(super) const LISTS_IN_FLIGHT: usize = 8;
/// Events that may wait to be sent; further ones are dropped and counted.
pub(super) const EVENTS_MAX: usize = 256;
/// How many times an event is sent in all while it gets no answer.
pub(super) const EVENT_TRIES: u32 = 3;
/// Pause between two attempts to send an event.
pub(super) const EVENT_PAUSE: Duration = Duration::from_secs(2);
/// Maximum number of new terms that wait for their event.
pub(super) const TERMS_MAX: usize = 8;
/// How long a controller that is told to stop waits for what it has sent.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a controller that is told to stop waits for the release of its Lease.
pub(super) const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the controller looks for pods and Jobs that ask for slots but do not have our label.
pub(super) const SWEEP_EVERY: Duration = Duration::from_secs(600);
/// The same while an admission policy is missing.
pub(super) const SWEEP_OPEN_EVERY: Duration = Duration::from_secs(5);
/// While an admission policy is missing, the pause after a search is at least this many times as long as the search took
/// (but at most [`SWEEP_EVERY`]). So a search through many pods costs the API server little.
pub(super) const SWEEP_PAUSE_FACTOR: u32 = 10;
/// How often a watch starts again with a full list, to find changes whose events were lost.
pub(super) const RELIST_EVERY: Duration = Duration::from_secs(600);
/// How often the controller checks whether the CRDs have all fields that it needs.
pub(super) const CRD_CHECK_EVERY: Duration = Duration::from_secs(600);
/// The same while some fields are missing.
pub(super) const CRD_CHECK_OUTDATED_EVERY: Duration = Duration::from_secs(10);
/// How often the controller checks whether the admission policies are in force.
pub(super) const GUARD_CHECK_EVERY: Duration = Duration::from_secs(5);
