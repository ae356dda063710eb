//! Crash-point tests: the controller is crashed and restarted after each write of a scenario in
//! turn.
//!
//! Fault injection aborts the process immediately after its k-th write is applied, so the next
//! controller sees exactly the state that this write left. The test increments k until a run makes
//! fewer than k writes. The simulation does the same in every test run.

use futures::StreamExt as _;
use futures::stream;
use serde_json::json;

use crate::support::{Fault, Fixture, PodFacts as _, three_names};

/// Number of crash points that are tested concurrently.
const CONCURRENCY: usize = 4;
/// Upper bound on the writes of any of these scenarios.
const WRITES_MAX: u32 = 80;

/// Tests every crash point of a scenario. `setup` starts the scenario, and `done` returns whether it has finished.
async fn every_crash_point(
    name: &str,
    setup: impl AsyncFn(&Fixture),
    done: impl AsyncFn(&Fixture) -> bool,
) {
    let point = async |count: u32| {
        let fixture = Fixture::builder(&format!("{name}-{count}"))
            .controllers(0)
            .start()
            .await;
        fixture.set_controller_fault(Fault::CrashAfterWrites(count));
        fixture.start_controller();
        setup(&fixture).await;
        fixture
            .wait_for("a crash or completion", async || {
                fixture.has_crashed() || done(&fixture).await
            })
            .await;
        let crashed = fixture.has_crashed();
        // The scenario may still need writes. From here on the controller has no faults.
        fixture.clear_controller_faults();
        fixture.restart_controller().await;
        fixture
            .wait_for(&format!("completion after crash {count}"), async || {
                done(&fixture).await
            })
            .await;
        fixture.finish().await;
        crashed
    };
    let mut outcomes = stream::iter(1..=WRITES_MAX)
        .map(point)
        .buffered(CONCURRENCY);
    let mut crashes = 0;
    while let Some(true) = outcomes.next().await {
        crashes += 1;
    }
    // At the very least: recount, lease, ungating, and release.
    assert!(
        (4..WRITES_MAX).contains(&crashes),
        "{name}: {crashes} crash points"
    );
    eprintln!("{name}: {crashes} crash points");
}

async fn all_succeeded(fixture: &Fixture) -> bool {
    fixture
        .list_pods()
        .await
        .iter()
        .all(|pod| pod.phase() == "Succeeded")
}

mod long {
    use super::*;

    #[tokio::test]
    async fn crash_during_grant_and_release() {
        let setup = async |fixture: &Fixture| {
            fixture.create_limit("left", json!({"slots": 1})).await;
            fixture.create_limit("right", json!({"slots": 2})).await;
            for (name, slots) in [
                ("a", "left, right"),
                ("b", "right, left"),
                ("c", "left"),
                ("d", "right=2"),
            ] {
                fixture
                    .pod(name)
                    .slots(slots)
                    .run_for("10ms")
                    .create()
                    .await;
            }
        };
        every_crash_point("crash-grant", setup, all_succeeded).await;
    }

    #[tokio::test]
    async fn crash_during_name_assignment() {
        let setup = async |fixture: &Fixture| {
            fixture.create_limit("env", three_names()).await;
            for (name, slots) in [("a", "env"), ("b", "env=2"), ("c", "env=2"), ("d", "env")] {
                fixture
                    .pod(name)
                    .slots(slots)
                    .run_for("10ms")
                    .create()
                    .await;
            }
        };
        every_crash_point("crash-names", setup, all_succeeded).await;
    }

    #[tokio::test]
    async fn crash_during_recount() {
        let setup = async |fixture: &Fixture| {
            for (name, slots) in [("a", "left, right"), ("b", "right, left"), ("c", "right=2")] {
                fixture
                    .pod(name)
                    .slots(slots)
                    .run_for("10ms")
                    .create()
                    .await;
            }
            let ungated = fixture
                .pod("ungated")
                .slots("left")
                .ungated()
                .run_for("300ms");
            ungated.label("sluice.dev/managed", "true").create().await;
            for (name, slots) in [("left", 1), ("right", 2)] {
                fixture.create_limit(name, json!({"slots": slots})).await;
            }
        };
        every_crash_point("crash-recount", setup, all_succeeded).await;
    }

    #[tokio::test]
    async fn crash_with_a_family_and_confirmed_release() {
        let setup = async |fixture: &Fixture| {
            let spec =
                json!({"slots": 1, "releasePolicy": "Confirmed", "perWorker": {"idleSeconds": 0}});
            fixture.create_limit("build", spec).await;
            for (name, worker) in [("a", "w1"), ("b", "w1"), ("c", "w2")] {
                fixture
                    .pod(name)
                    .slots("build")
                    .worker(worker)
                    .run_for("10ms")
                    .create()
                    .await;
            }
        };
        let done = async |fixture: &Fixture| {
            let pods = fixture.list_pods().await;
            let free = pods.iter().all(|pod| pod.metadata.finalizers.is_none());
            let children = fixture.list_limits().await.len() - 1;
            free && children == 0 && all_succeeded(fixture).await
        };
        every_crash_point("crash-family", setup, done).await;
    }
}
