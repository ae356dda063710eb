//! Cancellation safety tests: nothing leaks when an acquisition is dropped at any point or a create
//! response is lost.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;

use super::faulty::{Call, FaultyStore};
use super::helpers::{client, finish_empty, wait_for_empty};
use crate::support::Fixture;

#[tokio::test]
async fn dropped_at_every_step_of_the_protocol() {
    let fixture = Fixture::with_limit("sdk-steps", "gpu", 1).await;
    let mut completed = false;
    for number in 0..40 {
        let faulty = FaultyStore::new(&fixture);
        let client = faulty.builder().connect().await.unwrap();
        let acquisition = client.concurrency("gpu").acquire();
        tokio::select! {
            biased;
            () = faulty.wait_for_step(number) => {}
            slots = acquisition => {
                completed = true;
                drop(slots.unwrap());
            }
        }
        wait_for_empty(&fixture, "gpu").await;
        if completed {
            break;
        }
    }
    assert!(completed, "no acquisition completed");
    fixture.finish().await;
}

#[tokio::test]
async fn dropped_after_every_number_of_polls() {
    let fixture = Fixture::with_limit("sdk-polls", "gpu", 1).await;
    let client = client(&fixture).await;
    let mut completed = false;
    for polls in 0..200 {
        let mut acquisition = client.concurrency("gpu").acquire();
        for _ in 0..polls {
            if let Some(slots) = (&mut acquisition).now_or_never() {
                completed = true;
                drop(slots.unwrap());
                break;
            }
            // Gives the other thread a little time. Only the number of polls differs between the rounds.
            tokio::time::sleep(Duration::from_millis(3)).await;
        }
        if completed {
            break;
        }
        drop(acquisition);
    }
    assert!(completed, "no acquisition completed");
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn lost_create_response_yields_one_claim() {
    let fixture = Fixture::with_limit("sdk-lost-answer", "gpu", 2).await;
    let faulty = FaultyStore::new(&fixture);
    faulty.creates_lost.store(1, Ordering::Relaxed);
    let client = faulty.builder().connect().await.unwrap();
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    assert_eq!(fixture.list_claims().await.len(), 1);
    assert_eq!(fixture.get_limit("gpu").await.number("inUse"), 1);
    slots.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn late_create_is_released_after_cancellation() {
    let fixture = Fixture::with_limit("sdk-late", "gpu", 1).await;
    let faulty = FaultyStore::new(&fixture);
    let client = faulty.builder().connect().await.unwrap();
    // The first acquisition also queries the user name, so the next create is sent immediately.
    let first = client.concurrency("gpu").own_claim().acquire().await;
    first.unwrap().release().await.unwrap();
    *faulty.creates_late.lock().unwrap() = (1_000, Duration::from_secs(2));
    let request = client
        .concurrency("gpu")
        .own_claim()
        .timeout(Duration::from_millis(300));
    assert!(request.acquire().await.is_err());
    fixture
        .wait_for("the late claim", async || {
            faulty.late_arrived.load(Ordering::Relaxed)
        })
        .await;
    // A slot is free, so the late claim would be granted and stay if the SDK did not release it. If the claim times out
    // before its release, it has also finished, and stays readable for a while.
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn release_is_retried_until_it_succeeds() {
    let fixture = Fixture::with_limit("sdk-release", "gpu", 1).await;
    let faulty = FaultyStore::new(&fixture);
    let client = faulty.builder().connect().await.unwrap();
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    faulty.cut(Call::Release);
    let releasing = slots.release();
    // The future was polled once and dropped. The SDK sends the release all the same.
    assert!(releasing.now_or_never().is_none());
    assert_eq!(fixture.get_limit("gpu").await.number("inUse"), 1);
    faulty.heal();
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn failing_release_does_not_block_others() {
    let fixture = Fixture::with_limit("sdk-strand", "gpu", 3).await;
    let faulty = FaultyStore::new(&fixture);
    let client = faulty.builder().connect().await.unwrap();
    let stuck = client.concurrency("gpu").acquire().await.unwrap();
    let (stuck_name, stuck_uid) = (stuck.claim().unwrap(), stuck.uid().unwrap());
    faulty.drop_releases_of(&stuck_name);
    client
        .scope(async |scope| {
            let mut guards = vec![stuck];
            for _ in 0..2 {
                guards.push(scope.concurrency("gpu").acquire().await.unwrap());
            }
            // All slots are released together, starting with those whose release fails.
            drop(guards);
        })
        .await;
    fixture
        .wait_for("the other slots to be released", async || {
            fixture.get_limit("gpu").await.holders() == [stuck_name.clone()].into()
        })
        .await;
    faulty.heal();
    wait_for_empty(&fixture, "gpu").await;
    assert!(!fixture.list_claims().await.iter().any(|claim| {
        claim.metadata.uid.as_deref() == Some(&*stuck_uid) && !claim.spec.release
    }));
    fixture.finish().await;
}
