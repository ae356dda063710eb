//! Tests that no slot name is granted twice under failover, write conflicts and lost responses.

use crate::support::{Fault, World, three_names};

/// The number of pods that are created before the failover, and again after it.
const PODS: usize = 6;

#[tokio::test]
async fn names_survive_failover_conflicts_and_lost_responses() {
    let plan = World::plan("names-failover").elects().controllers(2);
    let plan = plan.fault(Fault::Conflicts(3)).fault(Fault::LoseAnswers(4));
    let world = plan.begin().await;
    world.granting("staging", three_names()).await;
    let held = world.named_holder("holder", "staging").await;

    let pods: Vec<String> = (0..2 * PODS).map(|index| format!("p{index}")).collect();
    for (index, pod) in pods.iter().enumerate() {
        if index == PODS {
            world.granted("p0").await;
            world.kill_nth(world.leader().await);
        }
        let slots = ["staging", "staging", "staging=2"][index % 3];
        world.pod(pod).slots(slots).run_for("20ms").create().await;
    }
    for (index, pod) in pods.iter().enumerate() {
        world.succeeded(pod).await;
        let names = world.pod_names(pod, "staging").await;
        assert_eq!(names.split(',').count(), [1, 1, 2][index % 3], "{pod}");
        assert!(!names.contains(&held), "{pod} was granted {names}");
    }
    world.lease_has_names("staging", "holder", &held).await;
    world.counted("sluice_unknown_outcomes_total").await;
    world.counted("sluice_status_conflicts_total").await;
    // The history checker verifies that the other two names never had overlapping holders.
    world.finish().await;
}
