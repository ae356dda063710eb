//! A reference model of the manual: what must start, wait and be counted.
//!
//! The model derives its expectations from manifests, requests and labels. It never reads them from
//! a status, a worker's spec or a grant record, and it shares no code with the product. Quotation
//! marks enclose a rule of the manual, not always in its exact words.
//!
//! | read | for |
//! |---|---|
//! | `manifests.rs` | which limit serves a request, and its size |
//! | `holder.rs` | where a running holder counts |
//! | `verdict.rs` | whether a request may start |
//! | `checks.rs` | the three checks |
//! | `generate.rs` | the random histories |
//!
//! A driver passes each [`Action`] to the [`Model`] and to a cluster, and reports what it observes.
//! `tests/histories/reference_model` drives the ledger, and `tests/it/scenarios/reference_model.rs` a real
//! control plane.
//!
//! The model assumes that a round makes one change, which the controller observes before that
//! round's requests, and that holders terminate cleanly. It does not check the order of a queue.

mod action;
mod bucket;
mod checks;
mod generate;
mod holder;
mod manifests;
mod model;
mod request;
mod verdict;

pub use action::{Action, Disruption};
pub use checks::{Rule, State, Status, Violation};
pub use generate::{DISRUPTION_SECONDS, Generator, ROUND_SECONDS, Scope};
pub use model::Model;
pub use request::{Amount, Entry, GUEST_LABEL, IfMissing, Key, Kind, Namespace, Request};
