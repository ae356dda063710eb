//! Scenario test harness: a namespace, a controller that serves it, and helpers for user actions
//! and observations.
//!
//! ```ignore
//! let fixture = Fixture::with_limit("queue", "gpu", 1).await;
//! fixture.pod("a").slots("gpu").create().await;
//! fixture.wait_for_granted("a").await;
//! fixture.terminate_pod("a").await;
//! fixture.finish().await; // always last: terminates pods and verifies the invariants
//! ```
//!
//! A [`Fixture`] has one [`TestNamespace`] per namespace, and dereferences to the first. Every wait has a
//! deadline. A failing test prints the cluster state and the path of the controller's log. The
//! chart is not installed, so pods are created with the gate and label, as users do on clusters
//! without Sluice's admission policies.

mod actions;
pub(crate) mod browser;
mod claim;
mod command;
mod control_plane;
mod controller;
#[path = "../../repository/files.rs"]
mod files;
mod finish;
mod fixture;
mod limit;
pub(crate) mod machine;
#[allow(dead_code, reason = "`tests/repository` uses the rest")]
#[path = "../../repository/markdown.rs"]
mod markdown;
mod observe;
mod paths;
mod pod;
mod policy;
mod proxy;
#[expect(dead_code, unreachable_pub, reason = "shared with the workloads")]
#[path = "../../sdk-sim/src/proxy_response.rs"]
mod proxy_response;
mod random_load;
mod shell;
mod signals;
mod slot_names;
mod snapshot;
mod state;
pub(crate) mod tools;
pub(crate) mod transcript;
mod watchdog;

pub(crate) use self::actions::dry_run;
pub(crate) use self::claim::{ClaimBuilder, SHORT_LEASE_SECONDS, phase_of, reason_of, tokens_of};
pub(crate) use self::command::{Output, run_async, run_to_exit, words};
pub(crate) use self::control_plane::wait_for_crds;
pub(crate) use self::controller::Fault;
pub(crate) use self::files::{files, read_repository_file, repository, stdout_of};
pub(crate) use self::fixture::{Fixture, FixtureBuilder, TestNamespace};
pub(crate) use self::markdown::Markdown;
pub(crate) use self::paths::SLUICE;
pub(crate) use self::pod::PodFacts;
pub(crate) use self::proxy::{Link, Proxy};
pub(crate) use self::proxy_response::ProxyResponse;
pub(crate) use self::random_load::RandomLoad;
pub(crate) use self::shell::{Shell, commands, commands_under, read_page};
pub(crate) use self::slot_names::{name_annotations, rule_message, three_names};
pub(crate) use sluice_testenv::Listener;

/// The default timeout for waits, in seconds. It is generous even on a busy machine. Performance tests set their own, shorter
/// bounds.
pub(crate) const TIMEOUT_SECONDS: u64 = 60;
/// The default lease and reservation delay, in seconds. Neither elapses during a test, unless the test sets a shorter one.
pub(crate) const LONG_TIMER_SECONDS: u64 = 600;
/// The polling interval, in milliseconds.
const POLL_MILLIS: u64 = 50;
/// The polling interval late in a long wait, because polling with `sluice` or kubectl is CPU-intensive.
const LONG_POLL_MILLIS: u64 = 500;

/// Sleeps, so that a timer of the product can elapse.
pub(crate) async fn sleep_until(time: std::time::Instant) {
    tokio::time::sleep_until(time.into()).await;
}
