//! Combines all faults: competing controllers that are killed and replaced, conflicts, lost
//! responses and concurrent user edits.

use crate::support::{Fault, Fixture, RandomLoad};

const PODS: usize = 100;
const LIMITS: usize = 5;
const LOCKS: usize = 2;
/// Timeout for the whole workload, in seconds.
const TIMEOUT_SECONDS: u64 = 180;

mod long {
    use super::*;

    #[tokio::test]
    async fn pods_complete_under_combined_faults() {
        let mut rng = RandomLoad::new(LIMITS, LOCKS);
        let builder = Fixture::builder("everything").controllers(2);
        let builder = builder
            .fault(Fault::Conflicts(5))
            .fault(Fault::LoseResponses(4))
            .flag("--events=false");
        let fixture = builder.start().await;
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
        rng.drain_within_seconds(&fixture, TIMEOUT_SECONDS).await;
        fixture.finish().await;
    }
}
