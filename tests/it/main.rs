//! Integration tests against a real control plane. They form a single binary so that they can share
//! the control plane.
//!
//! | module | covers |
//! |---|---|
//! | [`crds`] | CRD validation rules, on the newest and the oldest server |
//! | [`chart`], [`policies`] | the Helm chart and its admission policies |
//! | [`release`] | the release scripts |
//! | [`cli`] | the CLI, end to end |
//! | [`docs`] | the manual's commands |
//! | [`scenarios`] | the controller, end to end |
//! | [`sdk`] | the Rust SDK |
//! | [`autoscaler`] | resizing a limit with a HorizontalPodAutoscaler |
//! | [`election`] | leader election and failover |
//! | [`faults`] | the controller under fault injection |
//! | [`metrics`] | alerts and the dashboard, against a real controller's metrics |
//! | [`listing`] | large lists, with and without streaming |
//! | [`recovery`] | runbook procedures: restores, deleted limits and CRDs, quarantine |
//!
//! `scenarios`, `election`, `faults` and `recovery` run the real `sluice controller` as a process,
//! through [`support`]. Each test has a dedicated controller that serves only the test's
//! namespaces, and finishes with `Fixture::finish`, which independently verifies the invariants
//! against the etcd history. Tests wait for conditions with a deadline, and sleep only to let a timer
//! elapse.
//!
//! `tests/run --test it` runs these tests. A `mod timed` or `mod long` declares their tier; see tests/README.md.
//!
//! A fixture method's prefix says what it does: `create_` and `run_` act, `get_` and `list_` read, and `wait_for_` and
//! `assert_` check. For a command's settled output, use a snapshot, as `cli/change.rs` does. `just generate` updates them.
#![cfg(test)]

mod autoscaler;
mod chart;
mod cli;
mod crds;
mod docs;
mod election;
mod faults;
mod listing;
mod metrics;
mod policies;
mod recovery;
mod release;
mod scenarios;
mod sdk;
#[path = "../sdk_shared/mod.rs"]
mod sdk_shared;
mod support;
