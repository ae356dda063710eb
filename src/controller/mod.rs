//! The operator: an imperative shell that does the I/O for the ledger and makes no decisions about
//! slots.
//!
//! ```text
//!  watches ──► reconciler ──► LEDGER ──► effects ──► execute ──► transport ──► API server
//!                  ▲                                    │
//!                  └──────────── responses ─────────────┘
//! ```
//!
//! A single task, the reconciler, owns the ledger. `watches` converts watch events into commands for
//! it, and `execute` runs its effects with bounded concurrency and returns the responses. Events
//! and `history` lines use separate queues, and `sweep` labels pods that admission missed.
//! `leader_election` provides the mandate that every write requires. All API access goes through
//! the `transport::Transport` trait, except the reviews of `metrics_access`. Tested by `tests/it` on
//! a real control plane.

mod checks;
mod config;
mod event_time;
mod events;
mod execute;
mod history;
mod history_quota;
mod http_server;
mod kube_transport;
mod leader_election;
#[cfg(test)]
mod list_tests;
pub(crate) mod lists;
mod metrics;
mod metrics_access;
mod middleware;
mod reconciler;
mod run;
mod scope;
mod sweep;
#[doc(hidden)]
pub mod translate;
#[doc(hidden)]
pub mod transport;
mod watches;
mod wire;

pub use config::{Config, Election};
#[doc(hidden)]
pub use history::HistoryLine;
pub use kube_transport::KubeTransport;
#[cfg(feature = "cli")]
pub(crate) use metrics::reference as reference_of_metrics;
pub use metrics_access::MetricsAccess;
#[doc(hidden)]
pub use run::run_with_history;
pub use run::{RunError, run};

#[doc(hidden)]
pub use crate::ledger::HistoryEntry;
