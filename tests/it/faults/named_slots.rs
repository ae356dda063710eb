//! Tests that no slot name is granted twice under failover, write conflicts and lost responses.

use crate::support::{Fault, Fixture, three_names};

/// The number of pods that are created before the failover, and again after it.
const PODS: usize = 6;

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn names_survive_failover_conflicts_and_lost_responses() {
        let _machine = machine::share().await;
        let builder = Fixture::builder("names-failover")
            .leader_election()
            .controllers(2);
        let builder = builder
            .fault(Fault::Conflicts(3))
            .fault(Fault::LoseResponses(4));
        let fixture = builder.start().await;
        fixture
            .create_ready_limit_with("staging", three_names())
            .await;
        let held = fixture.create_named_holder("holder", "staging").await;

        let pods: Vec<String> = (0..2 * PODS).map(|index| format!("p{index}")).collect();
        for (index, pod) in pods.iter().enumerate() {
            if index == PODS {
                fixture.wait_for_granted("p0").await;
                fixture.kill_nth(fixture.wait_for_leader().await);
            }
            let slots = ["staging", "staging", "staging=2"][index % 3];
            fixture.pod(pod).slots(slots).run_for("20ms").create().await;
        }
        for (index, pod) in pods.iter().enumerate() {
            fixture.wait_for_succeeded(pod).await;
            let names = fixture.wait_for_pod_names(pod, "staging").await;
            assert_eq!(names.split(',').count(), [1, 1, 2][index % 3], "{pod}");
            assert!(!names.contains(&held), "{pod} was granted {names}");
        }
        fixture
            .wait_for_lease_names("staging", "holder", &held)
            .await;
        fixture
            .wait_for_metric("sluice_unknown_outcomes_total")
            .await;
        fixture
            .wait_for_metric("sluice_status_conflicts_total")
            .await;
        // The history checker verifies that the other two names never had overlapping holders.
        fixture.finish().await;
    }
}
