//! Tests claim pooling: a client that acquires frequently reuses its claims, and releases them when
//! another process is waiting.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::json;
use sluice::client::{Client, Loss};

use super::stage::{Repeated, builder, client, empty, finish_empty};
use crate::sdk_shared::Overlap;
use crate::support::Fixture;

/// Starts tasks that acquire slots all the time. Also returns a counter of those that hold at the same time.
fn keep_busy(client: &Client, tasks: usize, holds: Duration) -> (Repeated, Arc<Overlap>) {
    let overlap = Arc::<Overlap>::default();
    let (client, seen) = (client.clone(), Arc::clone(&overlap));
    let tasks = Repeated::start(tasks, move || {
        let (client, seen) = (client.clone(), Arc::clone(&seen));
        async move {
            let slots = client.concurrency("api").acquire().await.unwrap();
            let inside = seen.enter();
            tokio::time::sleep(holds).await;
            drop(inside);
            slots.release().await.unwrap();
        }
    });
    (tasks, overlap)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_serves_one_acquisition_after_the_other() {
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
    let kept = fixture.all_claims().await;
    assert!(kept.iter().any(|claim| claim.spec.reusable), "{kept:?}");
    // Another program gets slots that are kept but not used, even if it tries only once.
    let there = self::client(&fixture).await;
    let both = there.concurrency("api").occupy(2).try_acquire().await;
    both.unwrap().release().await.unwrap();
    empty(&fixture, "api").await;
    let own = client.concurrency("api").own_claim();
    let first = own.clone().acquire().await.unwrap().claim();
    assert_ne!(own.acquire().await.unwrap().claim(), first);
    finish_empty(fixture, "api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_tasks_share_a_claim_and_give_back_what_they_do_not_need() {
    let fixture = Fixture::with_limit("reuse-copies", "api", 40).await;
    let client = client(&fixture).await;
    // The first acquisition has a claim of its own.
    let first = client.concurrency("api").acquire().await.unwrap();
    let all = (0..39).map(|_| client.concurrency("api").acquire());
    let all = futures::future::try_join_all(all).await.unwrap();
    let tokens: BTreeSet<i64> = all.iter().filter_map(|it| it.token("api")).collect();
    assert_eq!(tokens.len(), 39, "each has its own");
    let limit = fixture.limit_now("api").await;
    assert_eq!(limit.number("inUse"), 40);
    assert!(limit.holders().len() <= 5, "{:?}", limit.holders());
    // The waiting pod gets the slots that some of the tasks release. The other tasks keep theirs.
    fixture.pod("big").slots("api=10").create().await;
    fixture.waiting("api", 1).await;
    let mut all = all;
    for slots in all.drain(..12) {
        slots.release().await.unwrap();
    }
    fixture.granted("big").await;
    assert!(all.iter().all(|slots| slots.check().is_ok()));
    fixture.end("big").await;
    for slots in all {
        slots.release().await.unwrap();
    }
    first.release().await.unwrap();
    drop(client);
    finish_empty(fixture, "api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_does_not_wait_for_a_program_that_always_has_more_to_do() {
    let fixture = Fixture::with_limit("reuse-pod", "api", 2).await;
    let client = client(&fixture).await;
    let (busy, overlap) = keep_busy(&client, 16, Duration::from_millis(2));
    busy.goes_on(&fixture, 100).await;
    for name in ["one", "two"] {
        let begun = Instant::now();
        fixture.holder(name, "api").await;
        assert!(
            begun.elapsed() < Duration::from_secs(5),
            "{:?}",
            begun.elapsed()
        );
    }
    for name in ["one", "two"] {
        fixture.end(name).await;
    }
    busy.goes_on(&fixture, 100).await;
    busy.stop().await;
    overlap.judge_most(2);
    drop(client);
    finish_empty(fixture, "api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_come_and_go_beside_a_program_that_uses_all_slots() {
    let fixture = Fixture::with_limit("reuse-beside", "api", 8).await;
    let client = client(&fixture).await;
    let (busy, overlap) = keep_busy(&client, 8, Duration::from_millis(50));
    for name in ["one", "two", "three", "four", "five"] {
        let all = async || fixture.limit_now("api").await.number("inUse") == 8;
        fixture.eventually("the program uses all slots", all).await;
        fixture.holder(name, "api").await;
        fixture.end(name).await;
    }
    busy.stop().await;
    overlap.judge_most(8);
    drop(client);
    finish_empty(fixture, "api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_program_gets_its_share() {
    let fixture = Fixture::with_limit("reuse-share", "api", 4).await;
    let (here, there) = (client(&fixture).await, client(&fixture).await);
    let (first, of_first) = keep_busy(&here, 8, Duration::from_millis(2));
    first.goes_on(&fixture, 100).await;
    let (second, of_second) = keep_busy(&there, 8, Duration::from_millis(2));
    second.goes_on(&fixture, 100).await;
    let (one, two) = (first.count(), second.count());
    second.goes_on(&fixture, 100).await;
    first.goes_on(&fixture, 100).await;
    let (one, two) = (first.count() - one, second.count() - two);
    assert!(one.min(two) * 10 >= one.max(two), "{one} and {two}");
    for (program, overlap) in [(first, of_first), (second, of_second)] {
        program.stop().await;
        overlap.judge_most(4);
    }
    drop((here, there));
    finish_empty(fixture, "api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_that_keep_slots_obey_a_paused_or_smaller_limit() {
    let fixture = Fixture::with_limit("reuse-paused", "api", 3).await;
    let client = client(&fixture).await;
    let (busy, _) = keep_busy(&client, 8, Duration::from_millis(2));
    busy.goes_on(&fixture, 100).await;
    fixture.edit_limit("api", json!({"mode": "Paused"})).await;
    fixture
        .eventually("nothing held of a paused limit", async || {
            fixture.limit_now("api").await.holders().is_empty()
        })
        .await;
    let cycles = busy.count();
    // No acquisition begins while the limit is paused: the controller has seen the pause, and all that was held is released.
    fixture.waiting("api", 8).await;
    assert_eq!(busy.count(), cycles);
    fixture
        .edit_limit("api", json!({"mode": "Active", "slots": 1}))
        .await;
    busy.goes_on(&fixture, 100).await;
    assert_eq!(fixture.limit_now("api").await.number("inUse"), 1);
    busy.stop().await;
    drop(client);
    finish_empty(fixture, "api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_user_of_a_lost_claim_hears_of_it() {
    let fixture = Fixture::with_limit("reuse-lost", "api", 1).await;
    let client = client(&fixture).await;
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

#[tokio::test(flavor = "multi_thread")]
async fn kept_claims_are_released_with_the_last_handle_of_the_client() {
    let fixture = Fixture::with_limit("reuse-last", "api", 1).await;
    fixture.limit("db", 1).await;
    let client = builder(&fixture).connect().await.unwrap();
    for _ in 0..3 {
        let slots = client.concurrency("api").acquire().await.unwrap();
        slots.release().await.unwrap();
    }
    // Another request of the same program does not wait for slots that the program itself keeps.
    for _ in 0..3 {
        let both = client
            .concurrency(["api", "db"])
            .timeout(Duration::from_secs(3));
        both.acquire().await.unwrap().release().await.unwrap();
    }
    drop(client);
    let kept = fixture.all_claims().await;
    assert!(kept.iter().all(|claim| claim.spec.release), "{kept:?}");
    finish_empty(fixture, "api").await;
}
