//! Reads cluster state into the model.
//!
//! - [`pods`], [`claims`], [`jobs`]: parse and list one kind of request, through [`requests`].
//!   [`lookup`] reads individual requests, and [`waiting`] all that are visible.
//! - [`cron_jobs`]: the request of a CronJob's next run.
//! - [`events`]: the controller's events.
//! - [`limits`], [`family`]: limits and locks, and the family of a per-worker limit.
//!   [`loaded`]: a limit together with its workers. [`missing`]: the error for one that does not exist.
//! - [`controller_health`]: whether a leader is elected, and which namespaces it serves.
//!   [`controller_rollout`]: whether its replicas run the current pod template.
//! - [`snapshot`]: everything that determines grant order, loaded into a dry-run ledger.
//!   [`snapshot_loader`] reads it: [`objects`] lists them, within the [`reach`] that a query needs.
//!   [`shared`] selects what to read of other namespaces. [`questions`] queries the snapshot, and
//!   [`basis`] decides whether its ledger or the controller explains a request.
//! - [`unhealthy`], [`job_health`]: holders that are stuck. [`released`]: holders that are still
//!   running after a forced release.

pub(crate) mod basis;
pub(crate) mod claims;
pub(crate) mod controller_health;
pub(crate) mod controller_rollout;
pub(crate) mod cron_jobs;
pub(crate) mod events;
pub(crate) mod family;
mod job_health;
pub(crate) mod jobs;
pub(crate) mod limits;
pub(crate) mod loaded;
pub(crate) mod lookup;
pub(crate) mod missing;
pub(crate) mod objects;
pub(crate) mod pods;
pub(crate) mod questions;
pub(crate) mod reach;
pub(crate) mod released;
pub(crate) mod requests;
pub(crate) mod shared;
pub(crate) mod snapshot;
mod snapshot_loader;
pub(crate) mod unhealthy;
pub(crate) mod waiting;
