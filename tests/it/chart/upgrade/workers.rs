//! Tests a mapped worker and a scaled one against a version that predates the mapping.
//!
//! `tests/testenv/rollback 06be7f7e` builds that version and runs this test.

use kube::ResourceExt as _;
use serde_json::json;
use sluice::api::names;

use super::{Fleet, earlier_folder};
use crate::chart::helm::{RELEASE, chart};
use crate::support::Fixture;

const MAPPED: &str = "gpu--big-co-4322f781";

#[tokio::test]
#[ignore = "needs an earlier version; tests/testenv/rollback runs it"]
async fn workers_from_an_earlier_version_and_back() {
    let mut fleet = Fleet::install(&earlier_folder()).await;
    let new = fleet.release.program().await.0;
    let old = new.clone().by(&fleet.earlier);
    fleet.start(&old).await;
    let fixture = &fleet.release.fixture;
    fixture.create_family("gpu", 3).await;
    create(fixture, "scaled", "small").await;
    fixture.wait_for_running("scaled").await;
    fixture.run_kubectl("scale climit/gpu--small --replicas=1");
    create(fixture, "mapped", "big_co").await;
    fixture.wait_for_event("mapped", "WorkerUnknown").await;
    create(fixture, "queued", "small").await;

    let chart = chart();
    let upgrade = ["upgrade", RELEASE, &chart, "--reset-then-reuse-values"];
    fleet.helm(&upgrade).await;
    fleet.replace(&new).await;
    let fixture = &fleet.release.fixture;
    fixture.wait_for_running("mapped").await;
    scale_family(fixture, [1, 3]).await;
    fixture.wait_for_held_and_waiting("gpu", 2, 1).await;

    fleet.helm(&["rollback", RELEASE]).await;
    fleet.replace(&old).await;
    let fixture = &fleet.release.fixture;
    scale_family(fixture, [4, 2]).await;
    create(fixture, "later", "big_co").await;
    fixture.wait_for_event("later", "WorkerUnknown").await;
    fixture.wait_for_holders(MAPPED, ["mapped"]).await;
    fixture.terminate_pod("mapped").await;
    fixture.wait_for_holders(MAPPED, []).await;

    fleet.helm(&upgrade).await;
    fleet.replace(&new).await;
    let fixture = &fleet.release.fixture;
    fixture.wait_for_holders(MAPPED, ["later"]).await;
    scale_family(fixture, [1, 3]).await;
    fleet.release.fixture.finish().await;
}

async fn create(fixture: &Fixture, name: &str, worker: &str) {
    fixture
        .pod(name)
        .ungated()
        .slots("gpu")
        .worker(worker)
        .create()
        .await;
}

/// Scales the family to each count, and checks that the scaled worker retains its single slot.
async fn scale_family(fixture: &Fixture, counts: [u8; 2]) {
    for slots in counts {
        fixture.edit_limit("gpu", json!({"slots": slots})).await;
        fixture
            .wait_for_limit("gpu--small", "up to date", |it| {
                it.object().annotations()[names::PARENT_SLOTS] == slots.to_string()
            })
            .await;
        assert_eq!(fixture.get_limit("gpu--small").await.spec()["slots"], 1);
        fixture.assert_gated("queued").await;
    }
}
