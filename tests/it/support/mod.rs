//! Scenario test harness: a namespace, a controller that serves it, and helpers for user actions
//! and observations.
//!
//! ```ignore
//! let fixture = Fixture::with_limit("queue", "gpu", 1).await;
//! fixture.pod("a").slots("gpu").create().await;
//! fixture.granted("a").await;
//! fixture.end("a").await;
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
mod control_plane;
mod controller;
mod finish;
mod fixture;
mod limit;
mod observe;
mod orphans;
mod paths;
mod pod;
mod policy;
mod proxy;
mod random_load;
mod shell;
mod slot_names;
mod state;
pub(crate) mod tools;
mod watchdog;

pub(crate) use self::actions::dry_run;
pub(crate) use self::claim::{ClaimBuilder, SHORT_LEASE_SECONDS, phase_of, reason_of, tokens_of};
pub(crate) use self::control_plane::{crds_are_served, install_crds};
pub(crate) use self::controller::Fault;
pub(crate) use self::fixture::{Fixture, FixtureBuilder, TestNamespace};
pub(crate) use self::orphans::Registered;
pub(crate) use self::paths::{SLUICE, read_repository_file, repository};
pub(crate) use self::pod::PodFacts;
pub(crate) use self::proxy::{Link, Proxy};
pub(crate) use self::random_load::RandomLoad;
pub(crate) use self::shell::{Shell, commands};
pub(crate) use self::slot_names::{name_annotations, rule_message, three_names};

/// How long anything may take before a test fails, in seconds. It is far more than needed, also on a busy machine. Tests of
/// speed have shorter bounds of their own.
pub(crate) const TIMEOUT_SECONDS: u64 = 60;
/// The pause between two looks, in milliseconds.
const POLL_MILLIS: u64 = 50;
/// The same when a test has waited long already, because looks by `sluice` or kubectl keep the machine busy.
const LONG_POLL_MILLIS: u64 = 500;
