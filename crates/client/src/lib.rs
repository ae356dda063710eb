//! The Sluice SDK: distributed concurrency limits, rate limits and locks for Rust applications.
//!
//! A [`Client`] acquires slots and locks from the same limits as pods, and waits in the same queue.
//! The controller decides who gets a slot; the SDK only submits claims and renews their leases.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = sluice::client::Client::try_default().await?;
//! let slots = client.concurrency(["matlab", "db"]).occupy(2).acquire().await?;
//! // ... work, calling `slots.check()?` before each step that needs the slots ...
//! slots.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Overview
//!
//! - [`Client::concurrency`] and [`Client::request`] build a [`Request`]. Acquiring it returns a
//!   [`Slots`] guard, which releases the slots when dropped.
//! - [`Slots::name`] returns which slot was granted, if the limit has slot names.
//! - [`Client::rate_limit`] takes slots that refill over time; see [`RateLimit`].
//! - [`Request::lock_on_demand`] acquires a lock for a branch or partition; see [`OnDemandLock`].
//! - [`Client::embedded`] enforces limits within one process, without a cluster.
//! - [`Client::scope`] releases everything that was acquired in a [`Scope`].
//! - [`Client::worker`] targets the limits of one [`Worker`] in a family.
//! - [`Client::lock_manager`] provides a Prefect-style [`LockManager`].
//! - [`Wait`] lets synchronous code block on the SDK's futures.
//!
//! # Runtime
//!
//! Callers need no particular async runtime, because they only wait on channels. A background
//! thread named `sluice-client` performs all I/O, so leases are renewed even if the caller's
//! runtime is blocked or shut down. Dropping a guard or a future only sets a flag for that thread.
//!
//! # Shutdown
//!
//! Call [`Client::drain_guard`] at the start of `main`, so that the process waits for the releases of
//! dropped guards. A guard that is still alive, as in a background task, stays held until its claim
//! expires, so stop and await such tasks before `main` returns.
//!
//! `process::exit`, `abort`, `panic = "abort"` and fatal signals run no destructors. Call
//! [`Client::end`] before `process::exit`; in the other cases the claims are left to expire.

// Layers, from the top. Each module depends only on the layers below it (enforced by
// `tests/repository/architecture.rs`), and code belongs in the lowest layer that has everything it needs.
//
// acquire, hold, request, rate, rate_charge    the request API
// builder, drain, worker, scope, locks, wait,  the rest of the public API
// back_off, look
// client               the `Client` handle
// reuse                claim pooling and rate allotments
// claim                claim tasks and the `Slots` guard
// engine               the I/O thread and the state that its tasks share
// holder               the holder's view of its slots: lease, state, events
// embedded, cluster    the in-process and API server backends, independent of each other
// store                the `Store` trait, which both backends implement
// convert              API specs to ledger data; also used by the controller
// data                 plain values, errors and time
//
// Pure modules have unit tests; `tests/it/sdk` tests the rest against a real control plane.

mod acquire;
mod back_off;
mod builder;
mod claim;
mod client;
#[cfg(feature = "cluster")]
mod cluster;
#[doc(hidden)]
pub mod convert;
mod data;
mod drain;
mod embedded;
mod engine;
mod fail_open;
mod hold;
mod holder;
mod locks;
mod look;
mod rate;
mod rate_account;
mod rate_charge;
mod request;
mod reuse;
mod scope;
#[doc(hidden)]
pub mod store;
mod wait;
mod worker;

pub use acquire::Acquisition;
pub use builder::ClientBuilder;
pub use claim::Slots;
pub use client::Client;
#[cfg(feature = "cluster")]
#[doc(hidden)]
pub use cluster::apiserver;
#[cfg(all(feature = "cluster", feature = "testing"))]
#[doc(hidden)]
pub use cluster::connect::scripted::{ScriptedPlugin, ScriptedRun};
#[cfg(feature = "cluster")]
pub use cluster::connect::{configuration, connect, connect_with};
#[cfg(feature = "cluster")]
#[doc(hidden)]
pub use cluster::connect::{
    configuration_of, configuration_with_context, connect_before_login, connect_within,
    crypto_provider, login_warning, plugin_of,
};
#[cfg(feature = "cluster")]
pub use cluster::{Cluster, ServerClock};
pub use data::{
    AcquireError, ConnectError, NameError, ReleaseError, RunError, TryAcquireError, WouldDeadlock,
};
pub use data::{Advice, Denial, DeniedRequest, Health, IfUnavailable, OnDemandLock, OnLoss};
pub use data::{ClaimRef, Explanation, Keys, LeaseState, Loss, Obstacles, Pod, PodUnknown, Token};
#[doc(hidden)]
pub use data::{
    Clock, SeededBug, Stamp, SystemClock, backoff, limit_entries, lock_entries, login_timed_out,
    login_timeout, printable, random,
};
#[cfg(feature = "cluster")]
pub use data::{CredentialsError, KubeconfigError};
pub use data::{Found, HeldBy, LimitStatus, Wanted};
pub use drain::DrainGuard;
#[doc(hidden)]
pub use embedded::by_minute;
pub use embedded::{Embedded, EmbeddedError, Limits};
pub use engine::{DrainReport, LockedName};
#[doc(hidden)]
pub use holder::Retention;
pub use holder::{Event, EventKind};
pub use locks::{LockError, LockManager, Locks};
#[doc(hidden)]
pub use look::LookupKind;
pub use rate::RateLimit;
pub use request::{LimitTemplate, Request};
pub use scope::Scope;
#[doc(hidden)]
pub use store::{Store, in_process};
pub use tokio_util::sync::CancellationToken;
pub use wait::{Outcome, Wait};
pub use worker::{Worker, WorkerUnknown};
