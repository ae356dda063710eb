//! Tests claim pooling: a client that acquires frequently reuses its claims, and releases them when
//! another process is waiting.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::json;
use sluice::client::{Client, Loss};

use super::helpers::{
    LoopingTasks, builder, client, finish_empty, short_lease_client, wait_for_empty,
};
use crate::sdk_shared::Overlap;
use crate::support::Fixture;

/// Starts tasks that acquire slots continuously. Also returns a counter of concurrent holders.
fn keep_busy(client: &Client, tasks: usize, hold_time: Duration) -> (LoopingTasks, Arc<Overlap>) {
    let overlap = Arc::<Overlap>::default();
    let (client, counter) = (client.clone(), Arc::clone(&overlap));
    let tasks = LoopingTasks::start(tasks, move || {
        let (client, counter) = (client.clone(), Arc::clone(&counter));
        async move {
            let slots = client.concurrency("api").acquire().await.unwrap();
            let inside = counter.enter();
            tokio::time::sleep(hold_time).await;
            drop(inside);
            slots.release().await.unwrap();
        }
    });
    (tasks, overlap)
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_are_granted_while_a_client_uses_all_slots() {
    let fixture = Fixture::with_limit("reuse-beside", "api", 8).await;
    let client = client(&fixture).await;
    let (busy, overlap) = keep_busy(&client, 8, Duration::from_millis(50));
    for name in ["one", "two", "three", "four", "five"] {
        let all = async || fixture.get_limit("api").await.number("inUse") == 8;
        fixture.wait_for("the client to use all slots", all).await;
        fixture.create_granted_pod(name, "api").await;
        fixture.terminate_pod(name).await;
    }
    busy.stop().await;
    overlap.assert_peak(8);
    drop(client);
    finish_empty(fixture, "api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pooling_clients_obey_a_paused_or_smaller_limit() {
    let fixture = Fixture::with_limit("reuse-paused", "api", 3).await;
    let client = client(&fixture).await;
    let (busy, _) = keep_busy(&client, 8, Duration::from_millis(2));
    busy.wait_for_progress(&fixture, 100).await;
    fixture.edit_limit("api", json!({"mode": "Paused"})).await;
    fixture
        .wait_for("the paused limit to have no holders", async || {
            fixture.get_limit("api").await.holders().is_empty()
        })
        .await;
    let cycles = busy.count();
    // No acquisition starts while the limit is paused: the controller has observed the pause, and all slots were released.
    fixture.wait_for_queue_length("api", 8).await;
    assert_eq!(busy.count(), cycles);
    fixture
        .edit_limit("api", json!({"mode": "Active", "slots": 1}))
        .await;
    busy.wait_for_progress(&fixture, 100).await;
    assert_eq!(fixture.get_limit("api").await.number("inUse"), 1);
    busy.stop().await;
    drop(client);
    finish_empty(fixture, "api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn loss_of_a_pooled_claim_is_reported() {
    let fixture = Fixture::with_limit("reuse-lost", "api", 1).await;
    let client = short_lease_client(&fixture).await;
    for _ in 0..3 {
        let slots = client.concurrency("api").acquire().await.unwrap();
        slots.release().await.unwrap();
    }
    let slots = client.concurrency("api").acquire().await.unwrap();
    assert!(slots.lease().is_some());
    let claim = slots.claim().unwrap();
    let lost = slots.lost();
    fixture.delete_claim(&claim).await;
    assert_eq!(lost.await, Loss::Gone);
    assert_eq!(slots.check(), Err(Loss::Gone));
    assert!(slots.release().await.is_err());
    let next = client.concurrency("api").acquire().await.unwrap();
    assert_ne!(next.claim(), Some(claim));
    next.release().await.unwrap();
    let report = client.close(Duration::from_secs(10)).await;
    assert!(report.is_clean(), "{report:?}");
    finish_empty(fixture, "api").await;
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test(flavor = "multi_thread")]
    async fn tasks_share_a_claim_and_release_surplus_copies() {
        let _machine = machine::share().await;
        let fixture = Fixture::with_limit("reuse-copies", "api", 40).await;
        let client = client(&fixture).await;
        // The first acquisition has a dedicated claim.
        let first = client.concurrency("api").acquire().await.unwrap();
        let all = (0..39).map(|_| client.concurrency("api").acquire());
        let all = futures::future::try_join_all(all).await.unwrap();
        let tokens: BTreeSet<i64> = all.iter().filter_map(|it| it.token("api")).collect();
        assert_eq!(tokens.len(), 39, "tokens must be distinct");
        let limit = fixture.get_limit("api").await;
        assert_eq!(limit.number("inUse"), 40);
        assert!(limit.holders().len() <= 5, "{:?}", limit.holders());
        // The waiting pod gets the slots that some of the tasks release. The other tasks keep theirs.
        fixture.pod("big").slots("api=10").create().await;
        fixture.wait_for_queue_length("api", 1).await;
        let mut all = all;
        for slots in all.drain(..12) {
            slots.release().await.unwrap();
        }
        fixture.wait_for_granted("big").await;
        assert!(all.iter().all(|slots| slots.check().is_ok()));
        fixture.terminate_pod("big").await;
        for slots in all {
            slots.release().await.unwrap();
        }
        first.release().await.unwrap();
        drop(client);
        finish_empty(fixture, "api").await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn second_client_gets_its_share() {
        let _machine = machine::share().await;
        let fixture = Fixture::with_limit("reuse-share", "api", 4).await;
        let (here, there) = (client(&fixture).await, client(&fixture).await);
        let (first, first_overlap) = keep_busy(&here, 8, Duration::from_millis(2));
        first.wait_for_progress(&fixture, 100).await;
        let (second, second_overlap) = keep_busy(&there, 8, Duration::from_millis(2));
        second.wait_for_progress(&fixture, 100).await;
        let (one, two) = (first.count(), second.count());
        second.wait_for_progress(&fixture, 100).await;
        first.wait_for_progress(&fixture, 100).await;
        let (one, two) = (first.count() - one, second.count() - two);
        assert!(one.min(two) * 10 >= one.max(two), "{one} and {two}");
        for (tasks, overlap) in [(first, first_overlap), (second, second_overlap)] {
            tasks.stop().await;
            overlap.assert_peak(4);
        }
        drop((here, there));
        finish_empty(fixture, "api").await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn pooled_claims_are_released_with_the_last_client_handle() {
        let _machine = machine::share().await;
        let fixture = Fixture::with_limit("reuse-last", "api", 1).await;
        fixture.create_ready_limit("db", 1).await;
        let client = builder(&fixture).connect().await.unwrap();
        for _ in 0..3 {
            let slots = client.concurrency("api").acquire().await.unwrap();
            slots.release().await.unwrap();
        }
        // Another request from the same client does not wait for slots that the client itself has pooled.
        for _ in 0..3 {
            let both = client
                .concurrency(["api", "db"])
                .timeout(Duration::from_secs(3));
            both.acquire().await.unwrap().release().await.unwrap();
        }
        drop(client);
        let pooled = fixture.list_claims().await;
        assert!(pooled.iter().all(|claim| claim.spec.release), "{pooled:?}");
        finish_empty(fixture, "api").await;
    }
}

mod long {
    use super::*;

    mod timed {
        use super::*;
        use crate::support::machine;

        #[tokio::test(flavor = "multi_thread")]
        async fn pooled_claim_serves_consecutive_acquisitions() {
            let _machine = machine::reserve().await;
            let fixture = Fixture::with_limit("reuse-cycles", "api", 2).await;
            let client = client(&fixture).await;
            let mut tokens = BTreeSet::new();
            let mut names = BTreeSet::new();
            for _ in 0..200 {
                let slots = client.concurrency("api").acquire().await.unwrap();
                let token = slots.token("api").unwrap();
                assert!(tokens.last().is_none_or(|last| *last < token));
                tokens.insert(token);
                names.insert(slots.claim().unwrap());
                slots.release().await.unwrap();
            }
            assert!(names.len() <= 3, "{names:?}");
            let pooled = fixture.list_claims().await;
            assert!(pooled.iter().any(|claim| claim.spec.reusable), "{pooled:?}");
            // Another client gets pooled idle slots, even with a single attempt.
            let there = self::client(&fixture).await;
            let both = there.concurrency("api").occupy(2).try_acquire().await;
            both.unwrap().release().await.unwrap();
            wait_for_empty(&fixture, "api").await;
            let own = client.concurrency("api").own_claim();
            let first = own.clone().acquire().await.unwrap().claim();
            assert_ne!(own.acquire().await.unwrap().claim(), first);
            finish_empty(fixture, "api").await;
        }

        #[tokio::test(flavor = "multi_thread")]
        async fn busy_client_does_not_starve_a_pod() {
            let _machine = machine::reserve().await;
            let fixture = Fixture::with_limit("reuse-pod", "api", 2).await;
            let client = client(&fixture).await;
            let (busy, overlap) = keep_busy(&client, 16, Duration::from_millis(2));
            busy.wait_for_progress(&fixture, 100).await;
            for name in ["one", "two"] {
                let started = Instant::now();
                fixture.create_granted_pod(name, "api").await;
                assert!(
                    started.elapsed() < Duration::from_secs(5),
                    "{:?}",
                    started.elapsed()
                );
            }
            for name in ["one", "two"] {
                fixture.terminate_pod(name).await;
            }
            busy.wait_for_progress(&fixture, 100).await;
            busy.stop().await;
            overlap.assert_peak(2);
            drop(client);
            finish_empty(fixture, "api").await;
        }
    }
}
