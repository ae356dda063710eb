//! Concurrency limits and locks for Kubernetes.
//!
//! ```text
//!   api ◄──── ledger (pure; knows none of the others)
//!    ▲           ▲
//!    └── controller ──► client ──► API server
//!            ▲    └───► election
//!           cli
//! ```
//!
//! In reading order:
//!
//! - [`api`]: the types that people write and read, their grammar and the server's rules (`crates/api`);
//! - [`ledger`]: the pure core that decides everything about slots (`crates/core`);
//! - `client`: the SDK, on a cluster or inside one process, and a connection to an API server that never retries by itself
//!   (`crates/client`);
//! - `election`: who leads, as a pure decision with a thin task;
//! - `blocking`: former names of the SDK for code that blocks;
//! - `controller`: the shell that moves bytes between the API server and the ledger;
//! - `webhook`: gate and label for pods on clusters that have no mutating policies;
//! - `cli`: the `sluice` command.
//!
//! `ARCHITECTURE.md` is the map; `docs/internals/design.md` is the contract.

#[cfg(feature = "blocking")]
#[deprecated(note = "use `sluice::client` with `use sluice::client::Wait as _`, and `.wait()`")]
pub mod blocking;
/// The former name of the crate sluice-bridge.
#[cfg(feature = "blocking")]
#[deprecated(note = "use the crate sluice-bridge")]
pub mod bridge {
    pub use sluice_bridge::*;
}
#[cfg(test)]
#[path = "../build.rs"]
#[expect(dead_code, reason = "only Cargo calls its `main`")]
mod build;
#[cfg(feature = "cli")]
pub mod cli;
#[cfg(feature = "controller")]
mod connections;
#[cfg(feature = "controller")]
pub mod controller;
#[cfg(feature = "controller")]
pub mod election;
#[cfg(feature = "controller")]
mod listen;
#[cfg(feature = "controller")]
pub mod webhook;

#[doc(inline)]
pub use sluice_api as api;
#[cfg(feature = "embedded")]
#[doc(inline)]
pub use sluice_client as client;
#[doc(inline)]
pub use sluice_core as ledger;

#[cfg(feature = "controller")]
use sluice_client::{apiserver, backoff, convert};

/// Checks that the code in `docs/sdk.md` compiles.
#[cfg(all(doctest, feature = "client"))]
#[doc = include_str!("../docs/sdk.md")]
struct SdkDocument;

/// Checks that programs for earlier versions still compile unchanged. Each stored file is one documentation test.
#[cfg(all(doctest, feature = "client", feature = "blocking"))]
mod earlier {
    macro_rules! programs {
        ($($name:ident $path:literal)*) => {
            $(
                #[doc = concat!("```rust,no_run\n", include_str!($path), "\n```")]
                struct $name;
            )*
        };
    }

    #[doc = include_str!("../tests/earlier/a42a605/sdk.txt")]
    struct FirstDocument;

    #[doc = include_str!("../tests/earlier/4aa6088/sdk.txt")]
    struct SecondDocument;

    programs! {
        FirstBlocking "../tests/earlier/a42a605/blocking.rs"
        Async "../tests/earlier/4aa6088/programs/async.rs"
        Blocking "../tests/earlier/4aa6088/programs/blocking.rs"
        Embedded "../tests/earlier/4aa6088/programs/embedded.rs"
        Lock "../tests/earlier/4aa6088/programs/lock.rs"
        RateLimit "../tests/earlier/4aa6088/programs/rate_limit.rs"
        Worker "../tests/earlier/4aa6088/programs/worker.rs"
    }
}
