//! Randomized test: many pods request twenty limits and locks, and terminate in random ways.

use crate::support::{Fixture, RandomLoad};

const PODS: usize = 150;
const LIMITS: usize = 16;
const LOCKS: usize = 4;
/// Timeout for the whole workload, in seconds.
const TIMEOUT_SECONDS: u64 = 180;

mod long {
    use super::*;

    #[tokio::test]
    async fn many_pods_over_twenty_limits() {
        let mut rng = RandomLoad::new(LIMITS, LOCKS);
        let fixture = Fixture::new("random").await;
        rng.create_limits(&fixture).await;
        for index in 0..PODS {
            rng.create_pod(&fixture, index).await;
            if rng.once_in(4) {
                rng.random_edit(&fixture, index + 1).await;
            }
        }
        rng.drain_within_seconds(&fixture, TIMEOUT_SECONDS).await;
        let summary = fixture.get_history().await.summary();
        assert!(summary.grants > PODS / 2, "{summary}");
        fixture.finish().await;
    }
}
