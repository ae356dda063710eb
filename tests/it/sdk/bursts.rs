//! Tests many threads and tasks in one process against a real control plane. `tests/sdk-sim`
//! covers the same cases in virtual time.

use std::time::{Duration, Instant};

use sluice::api::claim::ClaimPhase;
use sluice::client::{AcquireError, Wait as _};
use tokio::task::JoinSet;

use super::helpers::{client, finish_empty};
use crate::support::{Fixture, phase_of};

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_waiters_use_few_claims_and_block_no_locks() {
    let fixture = Fixture::with_limit("bursts-waiters", "pool", 1).await;
    fixture.create_ready_lock("other").await;
    let client = client(&fixture).await;
    let held = client.concurrency("pool").acquire().await.unwrap();
    // Distinct holders prevent pooling, so each task wants a claim.
    let request = |task| client.concurrency("pool").holder(format!("task {task}"));
    let mut tasks: JoinSet<_> = (0..10_000).map(|task| request(task).acquire()).collect();
    fixture.wait_for_queue_length("pool", 16).await;
    let lock = client.request().lock("other").acquire().await.unwrap();
    let claims = fixture.list_claims().await;
    let pending = claims
        .iter()
        .filter(|it| phase_of(it) == ClaimPhase::Pending);
    assert!(pending.count() <= 32);
    tasks.shutdown().await;
    lock.release().await.unwrap();
    held.release().await.unwrap();
    drop(client);
    finish_empty(fixture, "pool").await;
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test(flavor = "multi_thread")]
    async fn threads_with_mixed_weights_all_get_their_slots() {
        let _machine = machine::share().await;
        let fixture = Fixture::with_limit("bursts-weights", "pool", 4).await;
        let client = client(&fixture).await;
        let mut threads = JoinSet::new();
        for weights in [[1, 1], [3, 3], [1, 2], [4, 4], [2, 1], [1, 1]] {
            let client = client.clone();
            threads.spawn_blocking(move || {
                for weight in weights {
                    let request = client.concurrency("pool").occupy(weight);
                    let slots = request.timeout(Duration::from_secs(20)).acquire().wait();
                    let slots = slots.unwrap();
                    // The work.
                    std::thread::sleep(Duration::from_millis(100));
                    slots.release().wait().unwrap();
                }
            });
        }
        threads.join_all().await;
        drop(client);
        finish_empty(fixture, "pool").await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn timeout_shorter_than_a_round_trip_works_like_trying_once() {
        let _machine = machine::share().await;
        let fixture = Fixture::with_limit("bursts-short", "pool", 1).await;
        let client = client(&fixture).await;
        // The connection is open, and the controller has counted the new limit.
        let first = client.concurrency("pool").own_claim().acquire().await;
        first.unwrap().release().await.unwrap();
        let request = |limit| client.concurrency(limit).timeout(Duration::from_millis(1));
        let held = request("pool").acquire().await.unwrap();
        let started = Instant::now();
        let full = request("pool").acquire().await.unwrap_err();
        assert!(matches!(full, AcquireError::Timeout { .. }), "{full:?}");
        assert!(full.to_string().contains("1 of 1 slots"), "{full}");
        assert!(started.elapsed() < Duration::from_secs(5));
        let missing = request("none").acquire().await.unwrap_err();
        assert!(
            matches!(missing, AcquireError::Missing { .. }),
            "{missing:?}"
        );
        held.release().await.unwrap();
        finish_empty(fixture, "pool").await;
    }
}
