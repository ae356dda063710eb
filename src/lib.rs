//! Concurrency limits and locks for Kubernetes.
//!
//! - `client`: the SDK. Acquires slots and locks on a cluster or within a single process.
//! - [`api`]: the custom resources, the annotation grammar and the server-side validation rules.
//! - `controller`: the operator, which connects the API server to the ledger.
//! - `webhook`: the admission webhook, which gates and labels pods on clusters without mutating
//!   admission policies.
//! - `cli`: the `sluice` command.
//!
//! # Internals
//!
//! These modules are public, but are implementation details and are hidden from this documentation:
//!
//! - `ledger`: the pure state machine that makes every decision about slots (`crates/core`).
//! - `election`: leader election, as a pure decision function and a task that drives it.
//! - `controller::translate`: conversions between API objects and the ledger's types.
//! - `controller::transport`: the trait through which the controller calls the API server.
//!
//! ```text
//!   api ◄──── ledger (pure; depends on none of the others)
//!    ▲           ▲
//!    └── controller ──► client ──► API server
//!            ▲    └───► election
//!           cli
//! ```
//!
//! See `ARCHITECTURE.md` for the code layout and `docs/internals/design.md` for the protocol.

#[cfg(test)]
#[path = "../build.rs"]
#[expect(dead_code, reason = "only Cargo calls its `main`")]
mod build;
#[cfg(feature = "controller")]
mod certificate;
#[cfg(feature = "cli")]
pub mod cli;
#[cfg(feature = "controller")]
pub mod controller;
#[cfg(feature = "controller")]
#[doc(hidden)]
pub mod election;
#[cfg(feature = "controller")]
mod listener;
#[cfg(all(test, feature = "controller"))]
mod mock_api_server;
#[cfg(feature = "controller")]
pub mod webhook;

#[doc(inline)]
pub use sluice_api as api;
#[cfg(feature = "embedded")]
#[doc(inline)]
pub use sluice_client as client;
#[doc(hidden)]
pub use sluice_core as ledger;

#[cfg(feature = "controller")]
use sluice_client::{apiserver, backoff, convert};

/// Checks that the code in `docs/rust.md` compiles.
#[cfg(all(doctest, feature = "client"))]
#[doc = include_str!("../docs/rust.md")]
struct SdkDocument;
