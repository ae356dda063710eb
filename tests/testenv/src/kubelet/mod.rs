//! Fake nodes, and a fake kubelet that reports the status of their pods.
//!
//! The real scheduler binds pods, or the nodes do if its binary is unavailable. The fake kubelet
//! then reproduces only a kubelet's API writes. A pod runs for the duration in its annotation and
//! terminates. A deleted pod is stopped, reported Failed with its containers terminated, and then
//! removed. The fake kubelet never starts processes, runs probes or restarts containers:
//! [`RUN_FOR`] terminates the pod regardless of its `restartPolicy`.
//!
//! Containers that never started are reported as in Kubernetes 1.38, with a `waiting` state or
//! none. Every ephemeral container is reported as missing its image.
//!
//! | annotation | meaning |
//! |---|---|
//! | `testenv.sluice.dev/run-for: 500ms` | run time before the pod exits (default: until deleted); can be set or changed while it runs, and `0s` terminates it immediately |
//! | `testenv.sluice.dev/exit-code: "1"` | exit code: `0` (default) for Succeeded, otherwise Failed |
//! | `testenv.sluice.dev/init-for: 500ms` | run time of the first init container (default: zero); the main containers start after it |
//! | `testenv.sluice.dev/init-exit-code: "1"` | exit code of that container (default: `0`); any other value fails the pod, and nothing else runs |
//! | `testenv.sluice.dev/refuse: OutOfcpu` | reason for which the kubelet rejects the pod |
//! | `testenv.sluice.dev/stop-after: 1s` | time the pod takes to stop after deletion (default: zero) |
//!
//! Durations use the format in this table, and unparsable values are ignored. [`FakeNodes`] has
//! methods for node failures and unclean exits.
//!
//! `report_tests.rs` compares the reports with [`recordings`] of real kubelets.

mod binder;
mod lifecycle;
mod nodes;
mod recorded;
mod report;
#[cfg(test)]
mod report_tests;
mod runner;
mod unclean_exit;
mod view;
mod writer;

pub use self::nodes::{FakeNodes, NodeOptions};
pub use self::recorded::{RecordedVersion, Recording, recordings};

/// How long a pod runs before it exits.
pub const RUN_FOR: &str = "testenv.sluice.dev/run-for";
/// The exit code of a pod whose run time has elapsed.
pub const EXIT_CODE: &str = "testenv.sluice.dev/exit-code";
/// How long the first init container of a pod runs.
pub const INIT_FOR: &str = "testenv.sluice.dev/init-for";
/// The exit code of the first init container.
pub const INIT_EXIT_CODE: &str = "testenv.sluice.dev/init-exit-code";
/// The reason for which the kubelet rejects a pod.
pub const REFUSE: &str = "testenv.sluice.dev/refuse";
/// How long a pod takes to stop once it is deleted.
pub const STOP_AFTER: &str = "testenv.sluice.dev/stop-after";
