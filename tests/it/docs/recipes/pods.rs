//! Tests the recipes that order and pace pods.

use std::time::Instant;

use super::reader::{Reader, Recipe};
use crate::support::{Fixture, PodFacts as _};

const PRIORITY: &str = "Run a nightly load ahead of a backfill";
const PACE: &str = "Pace a mass start of pods";
const TENANTS: &str = "Cap each tenant under a global limit";

/// Creates a gated pod with the annotations of the recipe's only manifest.
async fn create_pod(fixture: &Fixture, recipe: &Recipe, name: &str) {
    let [metadata] = recipe.manifests();
    let mut pod = fixture.pod(name);
    for (key, value) in metadata["annotations"].as_object().unwrap() {
        pod = pod.annotation(key, value.as_str().unwrap());
    }
    pod.create().await;
}

#[tokio::test]
async fn nightly_load_overtakes_a_queued_backfill() {
    let fixture = Fixture::new("cli-recipe-priority").await;
    let reader = Reader::open(&fixture).await;
    reader.install_blocking("backfill");
    reader.install_blocking("nightly-load");
    let recipe = Recipe::on_page("docs/queueing.md", PRIORITY);
    let [create, backfill, load] = recipe.commands();
    reader.run(&create).await;
    for name in ["a", "b", "c", "d"] {
        create_pod(&fixture, &recipe, name).await;
    }
    fixture
        .wait_for_holders("warehouse", ["a", "b", "c", "d"])
        .await;
    create_pod(&fixture, &recipe, "queued").await;

    tokio::join!(reader.run_as("backfill", &backfill), async {
        reader.wait_for_queued(1).await;
        tokio::join!(reader.run_as("load", &load), async {
            reader.wait_for_queued(2).await;
            // One slot would fit either backfill request, but is reserved for the load.
            fixture.terminate_pod("a").await;
            fixture.wait_for_holders("warehouse", ["b", "c", "d"]).await;
            fixture.terminate_pod("b").await;
            reader.started("load").await;
            assert_eq!(reader.log().await, ["start load"]);
            fixture.assert_gated("queued").await;
            reader.unblock().await;
        });
    });
    let in_turn = ["start load", "end load", "start backfill", "end backfill"];
    assert_eq!(reader.log().await, in_turn);
    fixture.wait_for_granted("queued").await;
    fixture.finish().await;
}

#[tokio::test]
async fn pods_start_no_faster_than_burst_and_refill_allow() {
    const PODS: usize = 25;
    const BURST: f64 = 10.0;
    const PER_SECOND: f64 = 5.0;
    let fixture = Fixture::new("cli-recipe-pace").await;
    let reader = Reader::open(&fixture).await;
    let recipe = Recipe::on_page("docs/rate-limits.md", PACE);
    let [create] = recipe.commands();
    // All pods queue first, so that slow pod creation cannot pass for pacing.
    reader.run(&format!("{create} --mode Paused")).await;
    for index in 0..PODS {
        create_pod(&fixture, &recipe, &format!("worker-{index}")).await;
    }
    let resumed = Instant::now();
    reader.run("sluice resume starts").await;
    let all_started = async || {
        let started = fixture.get_active_pods().await.len();
        let seconds = resumed.elapsed().as_secs_f64();
        let allowed = BURST + PER_SECOND * seconds;
        assert!(started as f64 <= allowed, "{started} pods in {seconds} s");
        started == PODS
    };
    // No pod terminates, so only the refill can start the last ones.
    fixture.wait_for("all pods to start", all_started).await;
    fixture.finish().await;
}

#[tokio::test]
async fn tenant_gets_its_cap_and_all_share_the_global_limit() {
    let fixture = Fixture::new("cli-recipe-tenants").await;
    let reader = Reader::open(&fixture).await;
    let recipe = Recipe::on_page("docs/workers.md", TENANTS);
    for line in recipe.commands::<2>() {
        reader.run(&line).await;
    }
    let [metadata] = recipe.manifests();
    let slots = metadata["annotations"]["sluice.dev/slots"]
        .as_str()
        .unwrap();
    for (tenant, held, waiting) in [("a", 2, 1), ("b", 4, 2), ("c", 5, 4)] {
        for number in 0..3 {
            let pod = fixture.pod(&format!("{tenant}-{number}"));
            pod.slots(slots).label("tenant", tenant).create().await;
        }
        let has_settled = async || {
            let pods = fixture.list_pods().await;
            let gated = pods.iter().filter(|it| it.is_gated()).count();
            (pods.len() - gated, gated) == (held, waiting)
        };
        fixture.wait_for(tenant, has_settled).await;
    }
    fixture.finish().await;
}
