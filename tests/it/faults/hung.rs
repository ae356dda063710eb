//! Tests failover when the leader's reconciler hangs in a loop that blocks its thread while all other
//! tasks keep running: `/healthz` fails, Lease renewal stops, and another controller becomes the
//! leader.

use std::time::{Duration, Instant};

use crate::support::{Fault, Fixture, PodFacts as _};

/// Deadline for another controller to grant, in seconds: ten until the reconciler counts as hung, three until the Lease
/// expires, and a margin of five.
const FAILOVER_SECONDS: u64 = 10 + 3 + 5;

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn leader_with_a_hung_reconciler_is_replaced() {
        let _machine = machine::share().await;
        let fixture = Fixture::builder("hung")
            .leader_election()
            .controllers(0)
            .start()
            .await;
        fixture.set_controller_fault(Fault::HangAt("hang"));
        fixture.start_controller();
        fixture.wait_for_leader().await;
        fixture.clear_controller_faults();
        fixture.start_controller();
        fixture.wait_for_controllers().await;
        fixture.create_ready_limit("other", 1).await;
        fixture.create_holder_and_waiter().await;
        assert!(fixture.controllers()[0].is_healthy());
        fixture.pod("hang").slots("other").create().await;
        let hung = Instant::now();
        fixture.terminate_pod("a").await;
        fixture
            .wait_at_most(
                Duration::from_secs(FAILOVER_SECONDS),
                "another controller to grant",
                async || !fixture.get_pod("b").await.is_gated(),
            )
            .await;
        eprintln!(
            "takeover from a hung reconciler: {:.1} s",
            hung.elapsed().as_secs_f64()
        );
        assert!(
            !fixture.controllers()[0].is_healthy(),
            "the hung controller reports healthy"
        );
        assert!(fixture.controllers()[1].is_healthy());
        // The kubelet would kill the hung controller too.
        fixture.kill_nth(0);
        fixture.finish().await;
    }
}
