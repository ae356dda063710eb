//! Tests pods that bypassed admission, because they were never gated or their gate was removed
//! manually. They are running, so they count against the limit.

use crate::support::Fixture;

#[tokio::test]
async fn ungated_unlabelled_pods_are_found_at_startup() {
    let fixture = Fixture::builder("ungated").controllers(0).start().await;
    fixture.pod("ungated").slots("gpu").ungated().create().await;
    fixture.running("ungated").await;
    fixture
        .limit_with("gpu", serde_json::json!({"slots": 2}))
        .await;
    fixture.start_controller();
    fixture.ready().await;
    fixture
        .pod_is("ungated", "labelled", |it| {
            it.metadata
                .labels
                .iter()
                .flatten()
                .any(|(name, _)| name == "sluice.dev/managed")
        })
        .await;
    fixture.holders("gpu", ["ungated"]).await;
    fixture.pod("b").slots("gpu").create().await;
    fixture.pod("c").slots("gpu").create().await;
    fixture.used("gpu", 2, 1).await;
    fixture.end("ungated").await;
    fixture.used("gpu", 2, 0).await;
    fixture.finish().await;
}

#[tokio::test]
async fn reinstall_grants_nothing_before_it_counts_ungated_pods() {
    let builder = Fixture::builder("reinstall").leader_election();
    let fixture = builder.start().await;
    fixture.limit("gpu", 1).await;
    fixture.pod("before").slots("gpu").create().await;
    fixture.holders("gpu", ["before"]).await;
    fixture.end("before").await;
    fixture.used("gpu", 0, 0).await;

    fixture.kill_controllers();
    fixture.pod("ungated").slots("gpu").ungated().create().await;
    fixture.running("ungated").await;
    fixture.pod("waiting").slots("gpu").create().await;
    fixture.start_controller();
    fixture.used("gpu", 1, 1).await;
    fixture.holders("gpu", ["ungated"]).await;

    fixture.end("ungated").await;
    fixture.holders("gpu", ["waiting"]).await;
    fixture.finish().await;
}
