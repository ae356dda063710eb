//! Reads a control plane's history from etcd: every version of every limit, lock, pod, claim and
//! node.
//!
//! [`record`] reads a whole history, [`Recording`] reads one incrementally, and `sluice_checker`
//! checks the result. The API server is bypassed, so restarts and lost watch events cannot hide a
//! version.
//!
//! Tested against a real control plane in `tests/testenv/tests/history.rs`.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use sluice_checker::{Assumptions, Scope, check};
//!
//! let history = sluice_testenv::history::record("http://127.0.0.1:2379", Scope::namespace("team-a")).await?;
//! let violations = check(&history, &Assumptions::none());
//! assert!(violations.is_empty(), "{violations:#?}\n{}", history.transcript("gpu"));
//! # Ok(())
//! # }
//! ```

mod error;
mod etcd;
mod keys;
mod recorder;

pub use error::Error;
pub use recorder::{Recording, record};
