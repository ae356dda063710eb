//! Tests client shutdown.

use std::time::{Duration, Instant};

use sluice::client::{AcquireError, Loss};

use super::helpers::{client, finish_empty, short_lease_client, wait_for_empty};
use crate::support::Fixture;

#[tokio::test]
async fn close_cancels_waiters_and_waits_for_holders() {
    let fixture = Fixture::with_limit("sdk-close", "gpu", 1).await;
    let client = client(&fixture).await;
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    let waiting = tokio::spawn(client.concurrency("gpu").acquire());
    fixture.wait_for_queue_length("gpu", 1).await;
    let late = client.clone();
    let closing = tokio::spawn(client.close(Duration::from_secs(20)));
    assert_eq!(waiting.await.unwrap().unwrap_err(), AcquireError::Closed);
    let error = late.concurrency("gpu").acquire().await.unwrap_err();
    assert_eq!(error, AcquireError::Closed);
    assert_eq!(slots.check(), Ok(()));
    assert!(!closing.is_finished());
    drop(slots);
    let report = closing.await.unwrap();
    assert!(report.is_clean(), "{report:?}");
    assert_eq!(report.ended, 2);
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn slots_held_at_close_are_lost_and_expire() {
    let fixture = Fixture::with_limit("sdk-close-held", "gpu", 1).await;
    let client = short_lease_client(&fixture).await;
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    let name = slots.claim().unwrap();
    let report = client.close(Duration::from_millis(100)).await;
    assert_eq!(report.held, [name]);
    assert_eq!(slots.check(), Err(Loss::Closed));
    assert_eq!(fixture.get_limit("gpu").await.number("inUse"), 1);
    drop(slots);
    finish_empty(fixture, "gpu").await;
}

#[test]
fn drain_guard_blocks_until_all_slots_are_released() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (fixture, drain, slots) = runtime.block_on(async {
        let fixture = Fixture::with_limit("sdk-main", "gpu", 1).await;
        let client = client(&fixture).await;
        let drain = client.drain_guard(Duration::from_secs(20));
        let slots = client.concurrency("gpu").acquire().await.unwrap();
        (fixture, drain, slots)
    });
    drop(slots);
    let started = Instant::now();
    drop(drain);
    assert!(started.elapsed() < Duration::from_secs(20));
    // The API server had acknowledged the release before `drop` returned, although no runtime of the test was entered.
    runtime.block_on(async {
        let released = |it: &sluice::api::SlotClaim| it.spec.release;
        assert!(fixture.list_claims().await.iter().all(released));
        wait_for_empty(&fixture, "gpu").await;
    });
}
