//! Combines all faults: competing controllers that are killed and replaced, conflicts, lost
//! responses and concurrent user edits.

use crate::support::{Fault, Fixture, RandomLoad};

const PODS: usize = 100;
const LIMITS: usize = 5;
const LOCKS: usize = 2;
/// How long all of it may take, in seconds.
const TIMEOUT_SECONDS: u64 = 180;

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn pods_get_their_turn_under_all_faults_together() {
    let mut rng = RandomLoad::new(LIMITS, LOCKS);
    let plan = Fixture::builder("everything").controllers(2);
    let plan = plan
        .fault(Fault::Conflicts(5))
        .fault(Fault::LoseResponses(4))
        .flag("--events=false");
    let fixture = plan.start().await;
    // Some of the pods are created before the limits.
    for index in 0..PODS {
        if index == PODS / 10 {
            rng.create_limits(&fixture).await;
        }
        rng.create_pod(&fixture, index).await;
        if index > PODS / 10 && rng.once_in(4) {
            rng.random_edit(&fixture, index + 1).await;
        }
        if rng.once_in(12) {
            fixture.kill_first();
            fixture.start_controller();
        }
    }
    rng.drain(&fixture, TIMEOUT_SECONDS).await;
    fixture.finish().await;
}
