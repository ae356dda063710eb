//! Tests claims that expire, are revoked or are deleted without a release from the holder, and how
//! a new controller handles existing claims.

use std::time::{Duration, Instant};

use sluice::api::ClaimPhase;

use crate::support::{Fixture, SHORT_LEASE_SECONDS, reason_of, sleep_until};

/// A short lease has expired after this time without a renewal.
const EXPIRY: Duration = Duration::from_millis(SHORT_LEASE_SECONDS as u64 * 1050);

/// Sets up a one-slot limit that claim `a` holds with a short lease and claim `b` is waiting for. Also returns an
/// instant just before `a` was created.
async fn holder_and_waiter(prefix: &str) -> (Fixture, Instant) {
    let fixture = Fixture::new(prefix).await;
    fixture.create_ready_limit("gpu", 1).await;
    let since = Instant::now();
    fixture
        .claim("a")
        .slots("gpu", 1)
        .short_lease()
        .create()
        .await;
    fixture.wait_for_claim_granted("a").await;
    fixture.claim("b").slots("gpu", 1).create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    (fixture, since)
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn renewed_claim_does_not_expire() {
        let _machine = machine::share().await;
        let (fixture, since) = holder_and_waiter("claim-renews").await;
        for seq in 1..=6 {
            let next = Duration::from_secs(3 * seq);
            sleep_until(since + next).await;
            assert!(fixture.renew_claim("a", i64::try_from(seq).unwrap()).await);
        }
        assert!(since.elapsed() > EXPIRY);
        fixture.wait_for_holders("gpu", ["a"]).await;
        fixture.wait_for_claim_granted("a").await;
        fixture.assert_claim_pending("b").await;
        fixture.finish().await;
    }
}

mod long {
    use super::*;

    mod timed {
        use super::*;
        use crate::support::machine;

        #[tokio::test]
        async fn unconfirmed_grant_expires_after_a_long_wait() {
            let _machine = machine::share().await;
            let fixture = Fixture::with_limit("claim-lapses", "gpu", 2).await;
            fixture.create_granted_pod("p", "gpu=2").await;
            for name in ["dead", "alive"] {
                let claim = fixture.claim(name).slots("gpu", 1);
                claim.with("leaseDurationSeconds", 20).create().await;
            }
            let since = Instant::now();
            // The claims wait for more than half of their lease.
            sleep_until(since + Duration::from_secs(11)).await;
            fixture.terminate_pod("p").await;
            fixture.wait_for_claim_granted("alive").await;
            assert!(fixture.renew_claim("alive", 1).await);
            fixture.wait_for_claim_granted("dead").await;
            let granted = Instant::now();
            fixture
                .wait_for_claim_phase("dead", ClaimPhase::Revoked)
                .await;
            let lapsed = granted.elapsed();
            assert!(lapsed < Duration::from_secs(20), "{lapsed:?}");
            fixture.wait_for_claim_granted("alive").await;
            fixture.wait_for_holders("gpu", ["alive"]).await;
            fixture.finish().await;
        }

        #[tokio::test]
        async fn new_controller_waits_a_whole_lease_before_a_claim_expires() {
            let _machine = machine::share().await;
            let (fixture, since) = holder_and_waiter("claim-restart").await;
            fixture
                .claim("c")
                .slots("gpu", 1)
                .with("timeoutSeconds", 600)
                // Claims created in the same second are ordered by their uids, so `c` needs a lower priority to come after `b`.
                .with("priority", -1)
                .create()
                .await;
            fixture.wait_for_queue_length("gpu", 2).await;
            sleep_until(since + Duration::from_secs(8)).await;
            let before = fixture.get_limit("gpu").await.lease("a").unwrap().clone();
            fixture.kill_controllers();
            let restarted = Instant::now();
            fixture.start_controller();
            fixture.wait_for_controllers().await;
            fixture.wait_for_queue_length("gpu", 2).await;
            assert_eq!(fixture.get_limit("gpu").await.lease("a"), Some(&before));
            let claim = fixture.wait_for_claim_phase("a", ClaimPhase::Revoked).await;
            assert_eq!(reason_of(&claim), "Expired");
            assert!(restarted.elapsed() >= EXPIRY, "{:?}", restarted.elapsed());
            fixture.wait_for_claim_granted("b").await;
            fixture.assert_claim_pending("c").await;
            fixture.release_claim("b").await;
            fixture.wait_for_claim_granted("c").await;
            fixture.finish().await;
        }
    }
}
