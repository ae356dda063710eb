//! Random load generator: pods with random requests and outcomes, and random edits to pods and
//! limits.
//!
//! The seed is printed. Set `SLUICE_TEST_SEED` to repeat the same choices; the cluster may still
//! process them in a different order.

use std::time::Duration;

use fastrand::Rng;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::json;
use sluice::api::names;
use sluice_testenv::EXIT_CODE;

use super::fixture::Fixture;
use super::pod::PodFacts as _;

/// The final capacity of every limit. Each pod requests fewer slots, so every waiting pod still fits.
const SLOTS_MAX: i32 = 8;

/// A random generator, and the number of limits and locks.
pub(crate) struct RandomLoad {
    rng: Rng,
    limits: usize,
    locks: usize,
}

impl RandomLoad {
    /// Creates a generator for this many limits and locks.
    pub(crate) fn new(limits: usize, locks: usize) -> Self {
        let seed = std::env::var("SLUICE_TEST_SEED").map_or(1, |text| text.parse().unwrap());
        eprintln!("SLUICE_TEST_SEED={seed}");
        Self {
            rng: Rng::with_seed(seed),
            limits,
            locks,
        }
    }

    /// Returns true once in `times` calls on average.
    pub(crate) fn once_in(&mut self, times: u32) -> bool {
        self.rng.u32(..times) == 0
    }

    /// Creates the limits and locks.
    pub(crate) async fn create_limits(&mut self, fixture: &Fixture) {
        for index in 0..self.limits {
            let order = self.rng.choice(["Strict", "Backfill"]).unwrap();
            let slots = self.rng.i32(1..SLOTS_MAX);
            let spec = json!({"slots": slots, "order": order, "settleSeconds": 1});
            fixture.create_limit(&format!("limit-{index}"), spec).await;
        }
        for index in 0..self.locks {
            let spec = json!({"settleSeconds": 1});
            fixture.create_lock(&format!("lock-{index}"), spec).await;
        }
    }

    /// Creates a pod `p<index>`.
    pub(crate) async fn create_pod(&mut self, fixture: &Fixture, index: usize) {
        let mut slots = Vec::new();
        for _ in 0..self.rng.usize(1..4) {
            slots.push(format!("{}={}", self.limit(), self.rng.usize(1..3)));
        }
        let mut pod = fixture
            .pod(&format!("p{index}"))
            .slots(&slots.join(","))
            .run_for(&format!("{}ms", self.rng.u32(1..400)))
            .annotation(EXIT_CODE, self.rng.choice(["0", "1"]).unwrap());
        if self.once_in(3) {
            let mode = self.rng.choice(["shared", "exclusive"]).unwrap();
            pod = pod.locks(&format!("lock-{}:{mode}", self.rng.usize(..self.locks)));
        }
        pod.create().await;
    }

    /// Changes or deletes a random pod, or changes a random limit; `pods` were created so far.
    pub(crate) async fn random_edit(&mut self, fixture: &Fixture, pods: usize) {
        let pod = format!("p{}", self.rng.usize(..pods));
        let limit = self.limit();
        // The pod may be gone or terminated. The server then rejects the change, which is harmless.
        match self.rng.u8(..6) {
            0 => drop(fixture.pods().delete(&pod, &DeleteParams::default()).await),
            1 => drop(
                fixture
                    .nodes()
                    .force_delete(fixture.namespace(), &pod)
                    .await,
            ),
            2 => {
                let slots = self.rng.i32(1..=SLOTS_MAX);
                fixture.edit_limit(&limit, json!({"slots": slots})).await;
            }
            3 => fixture.edit_limit(&limit, json!({"mode": "Paused"})).await,
            4 => fixture.edit_limit(&limit, json!({"mode": "Active"})).await,
            _ => {
                let found = fixture.pods().get_opt(&pod).await.unwrap();
                if found.is_some_and(|pod| pod.is_gated()) {
                    let request = format!("{limit}, {}", self.limit());
                    let patch = json!({"metadata": {"annotations": {(names::SLOTS): request}}});
                    let params = PatchParams::default();
                    let patch = Patch::Merge(patch);
                    drop(fixture.pods().patch(&pod, &params, &patch).await);
                }
            }
        }
    }

    /// Enlarges and reactivates all limits so that no pod is blocked, and waits until all pods have terminated.
    pub(crate) async fn drain_within_seconds(&self, fixture: &Fixture, seconds: u64) {
        for index in 0..self.limits {
            let spec = json!({"slots": SLOTS_MAX, "mode": "Active"});
            fixture.edit_limit(&format!("limit-{index}"), spec).await;
        }
        fixture
            .wait_at_most(
                Duration::from_secs(seconds),
                "all pods to terminate",
                async || {
                    fixture
                        .list_pods()
                        .await
                        .iter()
                        .all(|pod| pod.is_terminal())
                },
            )
            .await;
    }

    fn limit(&mut self) -> String {
        format!("limit-{}", self.rng.usize(..self.limits))
    }
}
