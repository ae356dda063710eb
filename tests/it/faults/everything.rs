//! Combines all faults: competing controllers that are killed and replaced, conflicts, lost
//! responses and concurrent user edits.

use crate::support::{Fault, RandomLoad, World};

const PODS: usize = 100;
const LIMITS: usize = 5;
const LOCKS: usize = 2;
/// How long all of it may take, in seconds.
const PATIENCE_SECONDS: u64 = 180;

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn pods_get_their_turn_under_all_faults_together() {
    let mut dice = RandomLoad::new(LIMITS, LOCKS);
    let plan = World::plan("everything").controllers(2);
    let plan = plan
        .fault(Fault::Conflicts(5))
        .fault(Fault::LoseAnswers(4))
        .flag("--events=false");
    let world = plan.begin().await;
    // Some of the pods are created before the limits.
    for index in 0..PODS {
        if index == PODS / 10 {
            dice.create_limits(&world).await;
        }
        dice.create_pod(&world, index).await;
        if index > PODS / 10 && dice.once_in(4) {
            dice.meddle(&world, index + 1).await;
        }
        if dice.once_in(12) {
            world.kill_first();
            world.start_controller();
        }
    }
    dice.calm(&world, PATIENCE_SECONDS).await;
    world.finish().await;
}
