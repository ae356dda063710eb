//! Tests claims that expire, are revoked or are deleted without a release from the holder, and how
//! a new controller handles existing claims.

use std::time::{Duration, Instant};

use sluice::api::ClaimPhase;

use crate::support::{SHORT_LEASE_SECONDS, World, reason_of};

/// A short lease has expired after this time without a renewal.
const EXPIRY: Duration = Duration::from_millis(SHORT_LEASE_SECONDS as u64 * 1050);

/// A limit of one slot that claim `a` holds by a short lease and claim `b` waits for; and a time just before `a` was
/// created.
async fn held(prefix: &str) -> (World, Instant) {
    let world = World::new(prefix).await;
    world.limit("gpu", 1).await;
    let since = Instant::now();
    world
        .claim("a")
        .slots("gpu", 1)
        .short_lease()
        .create()
        .await;
    world.claim_granted("a").await;
    world.claim("b").slots("gpu", 1).create().await;
    world.waiting("gpu", 1).await;
    (world, since)
}

#[tokio::test]
async fn a_claim_that_is_renewed_does_not_end() {
    let (world, since) = held("claim-renews").await;
    for seq in 1..=6 {
        let next = Duration::from_secs(3 * seq);
        world
            .eventually("the time of the next renewal", async || {
                since.elapsed() >= next
            })
            .await;
        assert!(world.renew_claim("a", i64::try_from(seq).unwrap()).await);
    }
    assert!(since.elapsed() > EXPIRY);
    world.holders("gpu", ["a"]).await;
    world.claim_granted("a").await;
    world.claim_waits("b").await;
    world.finish().await;
}

#[tokio::test]
async fn a_grant_after_a_long_wait_lapses_unless_it_is_confirmed() {
    let world = World::with_limit("claim-lapses", "gpu", 2).await;
    world.holder("p", "gpu=2").await;
    for name in ["dead", "alive"] {
        let claim = world.claim(name).slots("gpu", 1);
        claim.with("leaseDurationSeconds", 20).create().await;
    }
    let since = Instant::now();
    // The claims wait for more than half of their lease.
    world
        .eventually("a long wait", async || {
            since.elapsed() > Duration::from_secs(11)
        })
        .await;
    world.end("p").await;
    world.claim_granted("alive").await;
    assert!(world.renew_claim("alive", 1).await);
    world.claim_granted("dead").await;
    let granted = Instant::now();
    world.claim_is("dead", ClaimPhase::Revoked).await;
    let lapsed = granted.elapsed();
    assert!(lapsed < Duration::from_secs(20), "{lapsed:?}");
    world.claim_granted("alive").await;
    world.holders("gpu", ["alive"]).await;
    world.finish().await;
}

#[tokio::test]
async fn a_new_controller_waits_a_whole_lease_before_a_claim_expires() {
    let (world, since) = held("claim-restart").await;
    world
        .claim("c")
        .slots("gpu", 1)
        .with("timeoutSeconds", 600)
        // Claims of the same second are ordered by their uids, so `c` needs a lower priority to come after `b`.
        .with("priority", -1)
        .create()
        .await;
    world.waiting("gpu", 2).await;
    world
        .eventually("half of the lease", async || {
            since.elapsed() > Duration::from_secs(8)
        })
        .await;
    let before = world.limit_now("gpu").await.lease("a").unwrap().clone();
    world.kill_controllers();
    let restarted = Instant::now();
    world.start_controller();
    world.ready().await;
    world.waiting("gpu", 2).await;
    assert_eq!(world.limit_now("gpu").await.lease("a"), Some(&before));
    let claim = world.claim_is("a", ClaimPhase::Revoked).await;
    assert_eq!(reason_of(&claim), "Expired");
    assert!(restarted.elapsed() >= EXPIRY, "{:?}", restarted.elapsed());
    world.claim_granted("b").await;
    world.claim_waits("c").await;
    world.release_claim("b").await;
    world.claim_granted("c").await;
    world.finish().await;
}
