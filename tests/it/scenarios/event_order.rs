//! Tests the order in which kubectl lists a pod's events.

use serde_json::json;

use crate::support::Fixture;

const PODS: usize = 20;

/// Returns the reasons of the events that `kubectl describe` lists for each pod, without repetitions.
fn described_reasons(fixture: &Fixture) -> Vec<Vec<String>> {
    let described = fixture.run_kubectl("describe pods --show-events=true");
    let tables = described.split("\nEvents:").skip(1);
    tables
        .map(|table| {
            let mut reasons: Vec<String> = table
                .lines()
                .map(|line| line.split_whitespace().collect::<Vec<_>>())
                .filter(|columns| matches!(columns.first(), Some(&("Normal" | "Warning"))))
                .map(|columns| columns[1].to_owned())
                .collect();
            reasons.dedup();
            reasons
        })
        .collect()
}

async fn wait_for_events(fixture: &Fixture, reason: &str) {
    for index in 0..PODS {
        fixture.wait_for_event(&format!("p{index}"), reason).await;
    }
}

#[tokio::test]
async fn simultaneous_grants_are_listed_after_the_wait_and_before_the_scheduler() {
    let fixture = Fixture::new("event-order").await;
    for index in 0..PODS {
        let pod = fixture.pod(&format!("p{index}")).slots("gpu");
        pod.fits_no_node().create().await;
    }
    wait_for_events(&fixture, "LimitNotFound").await;
    let paused = json!({"slots": PODS, "mode": "Paused"});
    fixture.create_limit("gpu", paused).await;
    wait_for_events(&fixture, "LimitPaused").await;

    fixture.edit_limit("gpu", json!({"mode": "Active"})).await;
    wait_for_events(&fixture, "SlotsGranted").await;
    wait_for_events(&fixture, "FailedScheduling").await;

    let expected = [
        "LimitNotFound",
        "LimitPaused",
        "SlotsGranted",
        "FailedScheduling",
    ];
    assert_eq!(described_reasons(&fixture), [expected; PODS]);
    fixture.finish().await;
}
