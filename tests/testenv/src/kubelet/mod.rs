//! Nodes without machines, and what a kubelet would say about the pods on them.
//!
//! Pods are bound by the real scheduler. From then on the stand-in does what a kubelet does to the API, and nothing
//! else: a pod runs, for as long as its annotation says, and ends; a deleted pod is stopped, reported Failed with its
//! containers terminated, and only then goes. It never starts a process, probes nothing, and restarts no container: what
//! [`RUN_FOR`] says ends the pod whatever its `restartPolicy` is.
//!
//! What ended before it ran is reported as a kubelet of Kubernetes 1.37 does: the state of its containers is `waiting`, or
//! there is none. The image of every ephemeral container is missing.
//!
//! | annotation | meaning |
//! |---|---|
//! | `testenv.sluice.dev/run-for: 500ms` | the pod ends by itself so long after it began to run; without it, it runs until it is deleted; may be set or changed while it runs, `0s` ends it now |
//! | `testenv.sluice.dev/exit-code: "1"` | how it ends by itself: `0` (default) Succeeded, else Failed |
//! | `testenv.sluice.dev/init-for: 500ms` | how long the first init container runs (default no time); the main ones start after it |
//! | `testenv.sluice.dev/init-exit-code: "1"` | how it ends: `0` (default), else the pod fails and nothing more of it runs |
//! | `testenv.sluice.dev/refuse: OutOfcpu` | the kubelet refuses the pod for this reason |
//! | `testenv.sluice.dev/stop-after: 1s` | how long it takes to stop once it is deleted (default: immediately) |
//!
//! Durations are written as in this table; what cannot be read counts as absent. Uglier things are methods of [`FakeNodes`].
//!
//! `report_tests.rs` compares its reports with the [`recordings`] of real kubelets.

mod life;
mod nodes;
mod recorded;
mod report;
#[cfg(test)]
mod report_tests;
mod runner;
mod ugly;
mod view;
mod writer;

pub use self::nodes::{FakeNodes, NodeOptions};
pub use self::recorded::{RecordedVersion, Recording, recordings};

/// How long a pod runs before it ends by itself.
pub const RUN_FOR: &str = "testenv.sluice.dev/run-for";
/// The exit code of a pod that ends by itself.
pub const EXIT_CODE: &str = "testenv.sluice.dev/exit-code";
/// How long the first init container of a pod runs.
pub const INIT_FOR: &str = "testenv.sluice.dev/init-for";
/// The exit code of the first init container.
pub const INIT_EXIT_CODE: &str = "testenv.sluice.dev/init-exit-code";
/// The reason for which the kubelet refuses a pod.
pub const REFUSE: &str = "testenv.sluice.dev/refuse";
/// How long a pod takes to stop once it is deleted.
pub const STOP_AFTER: &str = "testenv.sluice.dev/stop-after";
