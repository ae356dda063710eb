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

/// Crash points that are tried at the same time.
const AT_ONCE: usize = 4;
/// More writes than any of these scenarios takes.
const WRITES_MAX: u32 = 80;

/// Tries every crash point of a scenario: `begin` sets it up and starts it, `done` says whether it has come to its end.
async fn every_crash_point(
    name: &str,
    begin: impl AsyncFn(&Fixture),
    done: impl AsyncFn(&Fixture) -> bool,
) {
    let point = async |count: u32| {
        let fixture = Fixture::builder(&format!("{name}-{count}"))
            .controllers(0)
            .start()
            .await;
        fixture.set_controller_fault(Fault::CrashAfterWrites(count));
        fixture.start_controller();
        begin(&fixture).await;
        fixture
            .eventually("a crash or the end", async || {
                fixture.crashed() || done(&fixture).await
            })
            .await;
        let crashed = fixture.crashed();
        // The scenario may still need writes. From here on the controller has no faults.
        fixture.clear_controller_faults();
        fixture.restart_controller().await;
        fixture
            .eventually(&format!("the end after crash {count}"), async || {
                done(&fixture).await
            })
            .await;
        fixture.finish().await;
        crashed
    };
    let mut outcomes = stream::iter(1..=WRITES_MAX).map(point).buffered(AT_ONCE);
    let mut crashes = 0;
    while let Some(true) = outcomes.next().await {
        crashes += 1;
    }
    // At the very least: recount, lease, opening of the gate, and release.
    assert!(
        (4..WRITES_MAX).contains(&crashes),
        "{name}: {crashes} crash points"
    );
    eprintln!("{name}: {crashes} crash points");
}

async fn all_succeeded(fixture: &Fixture) -> bool {
    fixture
        .all_pods()
        .await
        .iter()
        .all(|pod| pod.phase() == "Succeeded")
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn while_it_grants_and_releases() {
    let begin = async |fixture: &Fixture| {
        fixture.limit_with("left", json!({"slots": 1})).await;
        fixture.limit_with("right", json!({"slots": 2})).await;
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
    every_crash_point("crash-grant", begin, all_succeeded).await;
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn while_it_assigns_names() {
    let begin = async |fixture: &Fixture| {
        fixture.limit_with("env", three_names()).await;
        for (name, slots) in [("a", "env"), ("b", "env=2"), ("c", "env=2"), ("d", "env")] {
            fixture
                .pod(name)
                .slots(slots)
                .run_for("10ms")
                .create()
                .await;
        }
    };
    every_crash_point("crash-names", begin, all_succeeded).await;
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn while_it_recounts_and_counts_running_pods() {
    let begin = async |fixture: &Fixture| {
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
            fixture.limit_with(name, json!({"slots": slots})).await;
        }
    };
    every_crash_point("crash-recount", begin, all_succeeded).await;
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn while_it_keeps_a_family_and_its_proof() {
    let begin = async |fixture: &Fixture| {
        let spec =
            json!({"slots": 1, "releasePolicy": "Confirmed", "perWorker": {"idleSeconds": 0}});
        fixture.limit_with("build", spec).await;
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
        let pods = fixture.all_pods().await;
        let free = pods.iter().all(|pod| pod.metadata.finalizers.is_none());
        let children = fixture.all_limits().await.len() - 1;
        free && children == 0 && all_succeeded(fixture).await
    };
    every_crash_point("crash-family", begin, done).await;
}
