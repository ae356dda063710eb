//! Reads cluster state into the model.
//!
//! - [`pods`], [`claims`], [`jobs`]: parse and list one kind of request, through [`requests`].
//!   [`lookup`] reads individual requests, and [`waiting`] all that are visible.
//! - [`events`]: the controller's events.
//! - [`limits`], [`family`]: limits and locks, and the family of a per-worker limit.
//!   [`loaded`]: a limit together with its workers.
//! - [`controller_health`]: whether a leader is elected, and which namespaces it serves.
//!   [`controller_rollout`]: whether its replicas run the current pod template.
//! - [`snapshot`]: everything that determines grant order, loaded into a dry-run ledger.
//!   [`snapshot_loader`] reads it: [`objects`] lists them, within the [`reach`] that a query needs.
//!   [`basis`] decides whether that ledger or the controller explains a request.
//! - [`unhealthy`], [`job_health`]: holders that are stuck. [`released`]: holders that are still
//!   running after a forced release.

pub(in crate::cli) mod basis;
pub(in crate::cli) mod claims;
pub(in crate::cli) mod controller_health;
pub(in crate::cli) mod controller_rollout;
pub(in crate::cli) mod events;
pub(in crate::cli) mod family;
mod job_health;
pub(in crate::cli) mod jobs;
pub(in crate::cli) mod limits;
pub(in crate::cli) mod loaded;
pub(in crate::cli) mod lookup;
pub(in crate::cli) mod objects;
pub(in crate::cli) mod pods;
pub(in crate::cli) mod reach;
pub(in crate::cli) mod released;
pub(in crate::cli) mod requests;
pub(in crate::cli) mod snapshot;
mod snapshot_loader;
pub(in crate::cli) mod unhealthy;
pub(in crate::cli) mod waiting;
