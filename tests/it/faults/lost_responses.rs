//! Tests the controller under lost responses and persistent write conflicts.

use futures::FutureExt as _;
use serde_json::json;

use crate::support::{Fault, Fixture, FixtureBuilder};

const PODS: usize = 16;

/// Runs a crowd of pods through two limits and a family. One of the limits is created after the pods.
async fn crowd(fixture: &Fixture) {
    fixture.limit_with("left", json!({"slots": 2})).await;
    fixture
        .limit_with(
            "build",
            json!({"slots": 1, "releasePolicy": "Confirmed", "perWorker": {"idleSeconds": 1}}),
        )
        .await;
    for index in 0..PODS {
        let slots = ["left, right", "right=2", "left, build", "build"][index % 4];
        let pod = fixture
            .pod(&format!("p{index}"))
            .slots(slots)
            .worker(&format!("w{}", index % 3));
        pod.run_for("20ms").create().await;
    }
    fixture.limit_with("right", json!({"slots": 3})).await;
    fixture.all_succeeded().await;
}

/// Every pod of the crowd gets its turn although the controller meets these faults.
async fn gets_through(prefix: &str, faults: &[Fault]) {
    let with = |plan: FixtureBuilder, fault: &Fault| plan.fault(*fault);
    let fixture = faults
        .iter()
        .fold(Fixture::builder(prefix), with)
        .start()
        .await;
    crowd(&fixture).await;
    fixture.finish().await;
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn every_third_answer_is_lost() {
    gets_through("lost-third", &[Fault::LoseResponses(3)]).await;
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn every_answer_is_lost() {
    gets_through("lost-all", &[Fault::LoseResponses(1)]).await;
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn every_second_status_write_is_a_conflict() {
    gets_through("conflicts", &[Fault::Conflicts(2)]).await;
}

#[tokio::test]
async fn conflicts_and_lost_answers_together() {
    gets_through("both", &[Fault::Conflicts(3), Fault::LoseResponses(4)]).await;
}

#[tokio::test]
async fn a_limit_that_is_labelled_all_the_time_grants() {
    let fixture = Fixture::with_limit("labeller", "gpu", 2).await;
    let label = async || {
        for count in 0_u64.. {
            let label = json!({"metadata": {"labels": {"count": count.to_string()}}});
            fixture.patch_limit("gpu", label).await;
        }
    };
    let run = async {
        fixture
            .job(
                "work",
                10,
                fixture.pod("unused").slots("gpu").run_for("10ms"),
            )
            .await;
        fixture
            .eventually("the job to be complete", async || {
                fixture.succeeded_of("work").await == 10
            })
            .await;
    };
    futures::select_biased! {
        () = run.fuse() => {}
        () = label().fuse() => unreachable!("it labels without an end"),
    }
    fixture.finish().await;
}
