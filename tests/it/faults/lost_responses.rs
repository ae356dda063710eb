//! Tests the controller under lost responses and persistent write conflicts.

use futures::FutureExt as _;
use serde_json::json;

use crate::support::{Fault, Fixture, FixtureBuilder};

const PODS: usize = 16;

/// Runs a batch of pods through two limits and a family. One of the limits is created after the pods.
async fn run_pods(fixture: &Fixture) {
    fixture.create_limit("left", json!({"slots": 2})).await;
    fixture
        .create_limit(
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
    fixture.create_limit("right", json!({"slots": 3})).await;
    fixture.wait_for_all_succeeded().await;
}

/// Checks that every pod succeeds despite these controller faults.
async fn completes_under(prefix: &str, faults: &[Fault]) {
    let with = |builder: FixtureBuilder, fault: &Fault| builder.fault(*fault);
    let fixture = faults
        .iter()
        .fold(Fixture::builder(prefix), with)
        .start()
        .await;
    run_pods(&fixture).await;
    fixture.finish().await;
}

#[tokio::test]
async fn continuously_relabelled_limit_still_grants() {
    let fixture = Fixture::with_limit("labeller", "gpu", 2).await;
    let label = async || {
        for count in 0..=u64::MAX {
            let label = json!({"metadata": {"labels": {"count": count.to_string()}}});
            fixture.patch_limit("gpu", label).await;
        }
    };
    let run = async {
        fixture
            .create_job(
                "work",
                10,
                fixture.pod("unused").slots("gpu").run_for("10ms"),
            )
            .await;
        fixture
            .wait_for("the job to be complete", async || {
                fixture.get_succeeded_count("work").await == 10
            })
            .await;
    };
    futures::select_biased! {
        () = run.fuse() => {}
        () = label().fuse() => unreachable!("the labelling loop never finishes"),
    }
    fixture.finish().await;
}

mod long {
    use super::*;

    #[tokio::test]
    async fn pods_complete_when_every_third_response_is_lost() {
        completes_under("lost-third", &[Fault::LoseResponses(3)]).await;
    }

    #[tokio::test]
    async fn pods_complete_when_every_response_is_lost() {
        completes_under("lost-all", &[Fault::LoseResponses(1)]).await;
    }

    #[tokio::test]
    async fn pods_complete_when_every_second_status_write_conflicts() {
        completes_under("conflicts", &[Fault::Conflicts(2)]).await;
    }

    #[tokio::test]
    async fn pods_complete_under_conflicts_and_lost_responses() {
        completes_under("both", &[Fault::Conflicts(3), Fault::LoseResponses(4)]).await;
    }
}
