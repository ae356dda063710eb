//! Tests failover when the leader's driver hangs in a loop that blocks its thread while all other
//! tasks keep running: `/healthz` fails, Lease renewal stops, and another controller becomes the
//! leader.

use std::time::Instant;

use crate::support::{Fault, PodFacts as _, World};

/// Longest time until another controller grants, in seconds: ten until the driver counts as hung, three until the Lease has
/// expired, and five to spare.
const REPLACED_SECONDS: u64 = 10 + 3 + 5;

#[tokio::test]
async fn a_leader_whose_driver_hangs_is_replaced() {
    let world = World::plan("hung").elects().controllers(0).begin().await;
    world.hurt(Fault::HangAt("hang"));
    world.start_controller();
    world.leader().await;
    world.heal();
    world.start_controller();
    world.ready().await;
    world.limit("other", 1).await;
    world.one_runs_one_waits().await;
    assert!(world.controllers()[0].is_healthy());
    world.pod("hang").slots("other").create().await;
    let hung = Instant::now();
    world.end("a").await;
    world
        .within(
            REPLACED_SECONDS,
            "another controller to grant",
            async || !world.get("b").await.is_gated(),
        )
        .await;
    eprintln!(
        "takeover from a hung driver: {:.1} s",
        hung.elapsed().as_secs_f64()
    );
    assert!(!world.controllers()[0].is_healthy(), "it knows");
    assert!(world.controllers()[1].is_healthy());
    // The kubelet would kill the hung controller too.
    world.kill_nth(0);
    world.finish().await;
}
