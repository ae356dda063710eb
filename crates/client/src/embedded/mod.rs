//! The SDK inside a single process: the same ledger, without an API server.
//!
//! ```
//! use sluice::client::Client;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::embedded([("matlab", 2)])?;
//! let slots = client.concurrency("matlab").acquire().await?;
//! slots.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | `limits` | [`Limits`]: the initial limits and locks |
//! | `store` | [`Embedded`]: the store and its timer thread |
//! | `requests`, `watch`, `limit_status` | the requests that an API server would serve |
//! | `in_process` | the synchronous fast path |
//! | `server` | the limit and claim tables, and the ledger, whose effects are applied immediately |
//! | `server/per_minute` | limits with a sliding-window bound per minute |
//! | `stored_claim`, `sessions` | one claim; the changes that watches have yet to deliver |
//! | `parse_cache` | the most recently parsed request |
//!
//! Only the ledger decides who gets a slot. The embedded server feeds it the same events as an API
//! server would, applies its effects, and rejects the same requests. No state outlives the process.
//!
//! `tests/embedded.rs` runs the same test bodies as the cluster tests.

mod in_process;
mod limit_status;
mod limits;
#[cfg(test)]
mod parity_tests;
mod parse_cache;
mod requests;
mod server;
mod sessions;
mod store;
mod stored_claim;
mod watch;

pub use limits::{EmbeddedError, Limits, by_minute};
pub use store::Embedded;
