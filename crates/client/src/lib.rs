//! The SDK: a program takes slots and locks from the same limits as pods, in one queue with them.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = sluice::client::Client::try_default().await?;
//! let slots = client.concurrency(["matlab", "db"]).occupy(2).acquire().await?;
//! // ... work; `slots.check()?` before each step that must not run without them ...
//! slots.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! Code uses only what stands below it (`tests/it/purity.rs`). A line belongs in the lowest folder that has all it needs.
//!
//! | from the top | what it is for |
//! |---|---|
//! | `acquire`, `request`, `rate`, `taking` | what programs call: [`Request`], [`RateLimit`] |
//! | `builder`, `drain`, `worker`, `scope`, `locks`, `wait` | [`ClientBuilder`], [`DrainGuard`], [`Worker`], [`Scope`], [`LockManager`], [`Wait`] |
//! | `client` | [`Client`], the handle that they all have |
//! | `reuse` | one claim for many acquisitions, and parts of rates |
//! | `claim` | one claim from its first request to its end, and its guard [`Slots`] |
//! | `engine` | the thread that does all I/O, and what all tasks of a client share |
//! | `hold` | what a program knows of its slots: lease, state, events |
//! | `embedded`, `cluster` | the server: a ledger in this process, or an API server; neither uses the other |
//! | `store` | [`Store`]: what is asked of a server, as plain data |
//! | `convert` | from the specs of the API to the data of the ledger, also for the controller |
//! | `data` | plain values: what is asked, granted and found; errors; time |
//!
//! The caller's side needs no runtime of its own: it waits on channels. The thread `sluice-client` sends everything, so
//! a blocked or ended runtime of the caller loses no lease. Dropping a guard or a future only sets a flag that this
//! thread sees. The SDK never decides who gets a slot: the controller does, from the claims.
//!
//! Some claims are left to expire: `process::exit`, `abort`, `panic = "abort"` and signals that kill run no
//! destructors, so the claims of such a process end when their leases expire. [`Client::drain_guard`] in `main` covers
//! every ordinary end.
//!
//! The pure parts are tested beside the code, the rest in `tests/it/sdk` against the real control plane.

mod acquire;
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
mod hold;
mod locks;
mod rate;
mod request;
mod reuse;
mod scope;
#[doc(hidden)]
pub mod store;
mod taking;
mod wait;
mod worker;

pub use acquire::Acquisition;
pub use builder::ClientBuilder;
pub use claim::Slots;
pub use client::Client;
#[cfg(feature = "cluster")]
#[doc(hidden)]
pub use cluster::apiserver;
#[cfg(feature = "cluster")]
pub use cluster::connect::{configuration, connect, connect_with};
#[cfg(feature = "cluster")]
#[doc(hidden)]
pub use cluster::connect::{configuration_of, connect_within, plugin_of};
#[cfg(feature = "cluster")]
pub use cluster::{Cluster, ServerClock};
pub use data::{
    AcquireError, ConnectError, ReleaseError, RunError, TryAcquireError, WouldDeadlock,
};
pub use data::{Belief, ClaimRef, Explanation, Keys, Loss, Obstacles, Pod, PodUnknown, Token};
#[doc(hidden)]
pub use data::{Clock, SeededBug, Stamp, SystemClock, backoff, random};
#[cfg(feature = "cluster")]
pub use data::{CredentialsError, KubeconfigError};
pub use drain::DrainGuard;
#[doc(hidden)]
pub use embedded::by_minute;
pub use embedded::{Embedded, EmbeddedError, Limits};
pub use engine::{DrainReport, LockedName};
pub use hold::{Event, EventKind};
pub use locks::{LockError, LockManager, Locks};
pub use rate::RateLimit;
pub use request::{LimitTemplate, Request};
pub use scope::Scope;
#[doc(hidden)]
pub use store::{Store, at_once as in_process};
pub use tokio_util::sync::CancellationToken;
pub use wait::{Outcome, Wait};
pub use worker::{Worker, WorkerUnknown};

/// The former name of [`in_process`].
#[doc(hidden)]
#[deprecated(note = "it is called `in_process`")]
pub mod direct {
    pub use crate::store::at_once::*;
}

/// The former name of [`CancellationToken`].
///
/// ```
/// # #![allow(deprecated)]
/// let cancel = sluice::client::Cancel::new();
/// cancel.clone().cancel();
/// assert!(cancel.is_cancelled());
/// ```
#[deprecated(note = "use `sluice::client::CancellationToken`")]
pub type Cancel = CancellationToken;
