//! The imperative shell: it moves bytes between the API server and the ledger, and decides nothing
//! about slots.
//!
//! ```text
//!  watches ──► intake ──► driver ──► LEDGER ──► effects ──► execute ──► transport ──► API server
//!                           ▲                                  │
//!                           └────────── answers ───────────────┘
//! ```
//!
//! One task, the driver, owns the ledger. `intake` turns watches into commands for it. `execute` carries out effects with
//! bounded concurrency, and brings the answers back. Events have a queue of their own, and `sweep` labels pods that
//! admission missed. `candidacy` says whether this controller leads, and nothing is written without its mandate. All of
//! them reach the API server through one narrow trait, `transport::Transport`. Tested by `tests/it` on a real control
//! plane.

mod candidacy;
mod config;
mod crds;
mod driver;
mod events;
mod execute;
mod faults;
mod guards;
mod http_server;
mod intake;
mod intercepted;
mod kube_transport;
mod lane;
mod leader_only;
pub(crate) mod lists;
mod metadata;
mod metrics;
mod pace;
mod reach;
mod refusals;
mod run;
mod sweep;
#[doc(hidden)]
pub mod translate;
#[doc(hidden)]
pub mod transport;
mod wire;

pub use config::{Config, Election};
pub use kube_transport::KubeTransport;
#[cfg(feature = "cli")]
pub(crate) use metrics::reference as reference_of_metrics;
pub use run::{RunError, run};
