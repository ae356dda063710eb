//! Tests pods that bypassed admission, because they were never gated or their gate was removed
//! manually. They are running, so they count against the limit.

use crate::support::Fixture;

#[tokio::test]
async fn ungated_unlabelled_pods_are_found_at_startup() {
    let fixture = Fixture::builder("ungated").controllers(0).start().await;
    fixture.pod("ungated").slots("gpu").ungated().create().await;
    fixture.wait_for_running("ungated").await;
    fixture
        .create_limit("gpu", serde_json::json!({"slots": 2}))
        .await;
    fixture.start_controller();
    fixture.wait_for_controllers().await;
    fixture
        .wait_for_pod("ungated", "labelled", |it| {
            it.metadata
                .labels
                .iter()
                .flatten()
                .any(|(name, _)| name == "sluice.dev/managed")
        })
        .await;
    fixture.wait_for_holders("gpu", ["ungated"]).await;
    fixture.pod("b").slots("gpu").create().await;
    fixture.pod("c").slots("gpu").create().await;
    fixture.wait_for_held_and_waiting("gpu", 2, 1).await;
    fixture.terminate_pod("ungated").await;
    fixture.wait_for_held_and_waiting("gpu", 2, 0).await;
    fixture.finish().await;
}

#[tokio::test]
async fn reinstall_grants_nothing_before_it_counts_ungated_pods() {
    let builder = Fixture::builder("reinstall").leader_election();
    let fixture = builder.start().await;
    fixture.create_ready_limit("gpu", 1).await;
    fixture.pod("before").slots("gpu").create().await;
    fixture.wait_for_holders("gpu", ["before"]).await;
    fixture.terminate_pod("before").await;
    fixture.wait_for_held_and_waiting("gpu", 0, 0).await;

    fixture.kill_controllers();
    fixture.pod("ungated").slots("gpu").ungated().create().await;
    fixture.wait_for_running("ungated").await;
    fixture.pod("waiting").slots("gpu").create().await;
    fixture.start_controller();
    fixture.wait_for_held_and_waiting("gpu", 1, 1).await;
    fixture.wait_for_holders("gpu", ["ungated"]).await;

    fixture.terminate_pod("ungated").await;
    fixture.wait_for_holders("gpu", ["waiting"]).await;
    fixture.finish().await;
}
