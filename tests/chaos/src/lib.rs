//! Chaos tests: real controllers on a real control plane under fault injection.
//!
//! Three controllers run, each behind a proxy that delays, drops, duplicates, rejects and
//! interrupts its requests. Users continuously create, edit and delete objects. Clients hold
//! claims, renew, die and hang. Controllers are killed, paused for longer than a lease, and
//! partitioned. The API server and etcd are killed, and the store is compacted and restored from an
//! old backup.
//!
//! Once the faults stop, every grantable request must be granted, terminated holders must hold
//! nothing, and the store's history must pass `sluice_checker`. All faults derive from one seed,
//! which is printed. The cluster itself is not deterministic, so a seed reproduces the faults but
//! not the whole run.
//!
//! ```sh
//! cargo run -p sluice-chaos -- --minutes 10           # a random seed, which it prints
//! cargo run -p sluice-chaos -- --minutes 4 --seed 17
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | `proxy` | faults in requests, responses and watches |
//! | `plan` | the schedule of process faults |
//! | `fleet` | controller processes and their faults |
//! | `store` | API server and etcd faults, and the recorded history |
//! | `fixture`, `users` | limits, poison objects and user activity |
//! | `raw_clients`, `random_request` | clients that hold claims or consume a rate, their requests and their logs |
//! | `sdk_clients` | SDK clients whose tasks reuse a few claims |
//! | `check` | safety checks |
//! | `recovery` | liveness checks after the faults stop |
//! | `round` | the driver for one round |
//!
//! This crate makes no decisions about slots and knows only the annotations that users write.
//! `tests/chaos.rs` runs a full round.

mod check;
mod fault_log;
mod fixture;
mod flags;
mod fleet;
mod plan;
mod proxy;
mod random_request;
mod raw_clients;
mod recovery;
mod round;
mod sdk_clients;
mod store;
mod users;

pub use crate::fault_log::{Counts, FaultKind};
pub use crate::flags::{CONTROLLER, Election};
pub use crate::round::{Report, Settings, run_round};
pub use sluice_testenv::{Error, Result};
