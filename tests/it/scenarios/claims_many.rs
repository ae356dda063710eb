//! Tests many claims that renew continuously.

use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::stream;
use sluice::api::ClaimPhase;

use crate::support::{Fixture, phase_of, sleep_until};

/// Number of concurrent API requests.
const CONCURRENCY: usize = 16;

fn name(index: usize) -> String {
    format!("c{index}")
}

/// Sets up `count` granted claims on one limit.
async fn holders(prefix: &str, count: usize, lease_seconds: i32) -> Fixture {
    let fixture = Fixture::builder(prefix)
        .flag("--events=false")
        .start()
        .await;
    fixture
        .create_ready_limit("gpu", i32::try_from(count).unwrap())
        .await;
    stream::iter(0..count)
        .for_each_concurrent(CONCURRENCY, async |index| {
            let name = name(index);
            let claim = fixture.claim(&name).slots("gpu", 1);
            claim
                .with("leaseDurationSeconds", lease_seconds)
                .create()
                .await;
        })
        .await;
    fixture
        .wait_for("all claims to be granted", async || {
            let claims = fixture.list_claims().await;
            claims.iter().all(|it| phase_of(it) == ClaimPhase::Granted)
        })
        .await;
    fixture
}

/// Renews every claim once, and returns the number of rejected renewals.
async fn renew_all(fixture: &Fixture, count: usize, seq: i64) -> usize {
    let renewed =
        stream::iter(0..count).map(async |index| fixture.renew_claim(&name(index), seq).await);
    let accepted = renewed
        .buffer_unordered(CONCURRENCY)
        .filter(|accepted| std::future::ready(*accepted));
    count - accepted.count().await
}

#[tokio::test]
async fn renewals_do_not_write_the_limit_status() {
    const COUNT: usize = 50;
    const ROUNDS: i64 = 4;
    let fixture = holders("claims-renew", COUNT, 60).await;
    fixture.wait_for_quiescence().await;
    let before = fixture.get_limit("gpu").await;
    let since = Instant::now();
    for seq in 1..=ROUNDS {
        assert_eq!(renew_all(&fixture, COUNT, seq).await, 0);
    }
    // Longer than the controller may delay informational status fields.
    sleep_until(since + Duration::from_secs(8)).await;
    let after = fixture.get_limit("gpu").await;
    assert_eq!(after.object(), before.object());
    fixture.finish().await;
}

mod long {
    use super::*;

    #[tokio::test]
    async fn hundred_claims_survive_controller_restarts() {
        const COUNT: usize = 100;
        const LEASE_SECONDS: i32 = 15;
        let fixture = holders("claims-outlive", COUNT, LEASE_SECONDS).await;
        let since = Instant::now();
        // No controller runs from second 4 to 8 and from 26 to 29. In between, a controller runs for longer than a lease.
        let kills = [4, 26].map(Duration::from_secs);
        let starts = [8, 29].map(Duration::from_secs);
        let (mut killed, mut started) = (0, 0);
        let mut seq = 0;
        while since.elapsed() < Duration::from_secs(34) {
            if kills.get(killed).is_some_and(|at| since.elapsed() > *at) {
                fixture.kill_controllers();
                killed += 1;
            }
            if starts.get(started).is_some_and(|at| since.elapsed() > *at) {
                fixture.start_controller();
                started += 1;
            }
            seq += 1;
            assert_eq!(
                renew_all(&fixture, COUNT, seq).await,
                0,
                "renewal {seq} was rejected"
            );
            let next = Duration::from_secs(3 * u64::try_from(seq).unwrap());
            sleep_until(since + next).await;
        }
        assert_eq!((killed, started), (2, 2));
        fixture.wait_for_controllers().await;
        let held = fixture.get_limit("gpu").await.holders().len();
        let granted = fixture.list_claims().await;
        let granted = granted
            .iter()
            .filter(|it| phase_of(it) == ClaimPhase::Granted);
        assert_eq!((held, granted.count()), (COUNT, COUNT));
        fixture.finish().await;
    }
}
