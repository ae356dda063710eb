//! Reads cluster state and explains it. Shared by several commands.
//!
//! - [`controller_health`]: whether a leader is elected, and which namespaces it serves.
//! - [`limits`], [`family`]: limits and locks, and the family of a per-worker limit.
//!   [`loaded`]: a limit together with its workers. [`mode`]: since when it is paused or disabled.
//! - [`lock_names`]: the names of locks that were created on demand.
//! - [`request`], [`pods`], [`claims`], [`jobs`], [`waiting`]: waiting requests and holders.
//!   [`workload`]: the owners of pods.
//! - [`events`]: the controller's events. [`request_status`]: the reason why a request is waiting,
//!   consistent across commands.
//! - [`explain`]: the full explanation of one pod, claim or Job.
//! - [`unhealthy`], [`health`]: holders that have terminated, cannot start, or are on a node that
//!   is not ready.
//! - [`holds`]: the user, reason and end time of holds. [`overtaking`]: which later requests
//!   can be granted first.
//! - [`suggest`]: the command that unblocks a request.
//! - [`snapshot`]: everything that determines grant order, loaded into a dry-run ledger.
//! - [`rows`]: output rows for limits and holders. [`named_slots`]: the state of slot names.
//!
//! Apart from the patch helpers in [`limits`], this module never writes to the API server. Its I/O
//! is tested against a real control plane in `tests/it/cli`.

pub(super) mod claims;
pub(super) mod controller_health;
pub(super) mod events;
pub(super) mod explain;
pub(super) mod family;
pub(super) mod health;
pub(super) mod holds;
mod job_health;
pub(super) mod jobs;
pub(super) mod limits;
pub(super) mod loaded;
pub(super) mod lock_names;
pub(super) mod mode;
pub(super) mod named_slots;
pub(super) mod overtaking;
pub(super) mod pods;
pub(super) mod released;
pub(super) mod request;
pub(super) mod request_status;
pub(super) mod rows;
pub(super) mod snapshot;
pub(super) mod suggest;
pub(super) mod unhealthy;
pub(super) mod waiting;
pub(super) mod workload;
