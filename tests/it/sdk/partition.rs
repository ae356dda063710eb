//! Network partition tests: a holder's connection to the API server is reset or silently stalls.
//!
//! The holder must treat its slots as lost before the next holder starts, and work normally once
//! the connection is restored.

use std::time::{Duration, Instant};

use sluice::client::{Client, Loss, Pod};

use super::holder_log::HolderLog;
use super::stage::{LEASE, builder, client, empty};
use crate::support::{Fixture, Link, PodFacts as _, Proxy};

/// A client that reaches the API server only through this proxy.
async fn client_through(fixture: &Fixture, proxy: &Proxy, pod: Option<Pod>) -> Client {
    let mut config = fixture.plane().config();
    config.cluster_url = proxy.url().parse().unwrap();
    let mut builder = builder(fixture).config(config);
    if let Some(pod) = pod {
        builder = builder.pod(pod);
    }
    builder.connect().await.unwrap()
}

/// Cuts a holder off in this way while another process waits.
async fn cut_off(name: &str, wire: Link) {
    let fixture = Fixture::new(name).await;
    fixture.limit("gpu", 1).await;
    let proxy = Proxy::to_server(&fixture);
    let (far, near) = (
        client_through(&fixture, &proxy, None).await,
        client(&fixture).await,
    );
    let beliefs = HolderLog::default();
    let slots = far.concurrency("gpu").acquire().await.unwrap();
    let first = beliefs.begin(&slots.uid().unwrap(), 1);
    let losing = beliefs.end_with(first, slots.lost());
    let next = tokio::spawn(near.concurrency("gpu").acquire());
    fixture.waiting("gpu", 1).await;
    let begun = Instant::now();
    proxy.set(wire);
    let next = next.await.unwrap().unwrap();
    let second = beliefs.begin(&next.uid().unwrap(), 1);
    assert!(
        losing.is_finished(),
        "it believed for {:?}",
        begun.elapsed()
    );
    assert_eq!(losing.await.unwrap(), Loss::Expired);
    assert_eq!(beliefs.check(1), 1);
    // Late calls of the former holder do not affect the next one. Its new request waits in the queue like any other.
    proxy.set(Link::Healthy);
    assert!(slots.release().await.is_err());
    let again = tokio::spawn(far.concurrency("gpu").acquire());
    fixture.waiting("gpu", 1).await;
    assert_eq!(next.check(), Ok(()));
    beliefs.end(second);
    next.release().await.unwrap();
    let again = again.await.unwrap().unwrap();
    let third = beliefs.begin(&again.uid().unwrap(), 1);
    beliefs.end(third);
    again.release().await.unwrap();
    empty(&fixture, "gpu").await;
    fixture.finish_with(&beliefs.for_history()).await;
}

#[tokio::test]
async fn a_holder_whose_connections_are_reset_stops_before_the_next_one_holds() {
    cut_off("sdk-cut", Link::Reset).await;
}

#[tokio::test]
async fn a_holder_that_hears_nothing_stops_before_the_next_one_holds() {
    cut_off("sdk-silent", Link::Stalled).await;
}

/// The claim of a living pod is not taken away. After a silence of a whole lease, its program only stops believing that it
/// holds.
#[tokio::test]
async fn a_program_of_a_pod_finds_its_claim_again_after_a_silence() {
    let fixture = Fixture::with_limit("sdk-silent-pod", "gpu", 1).await;
    let pod = fixture.client_pod("w").await;
    let proxy = Proxy::to_server(&fixture);
    let far = client_through(&fixture, &proxy, Some(pod)).await;
    let beliefs = HolderLog::default();
    let slots = far.concurrency("gpu").acquire().await.unwrap();
    let (uid, first) = (slots.uid(), beliefs.begin(&slots.uid().unwrap(), 1));
    proxy.set(Link::Stalled);
    let begun = Instant::now();
    assert_eq!(slots.lost().await, Loss::Expired);
    beliefs.end(first);
    assert!(begun.elapsed() < LEASE, "{:?}", begun.elapsed());
    // Without the pod, the claim would have expired by now. It still holds its slot.
    fixture
        .within(60, "another lease", async || {
            begun.elapsed() > LEASE.mul_f64(1.3)
        })
        .await;
    let held = fixture.limit_now("gpu").await.holders();
    assert_eq!(held, [slots.claim().unwrap()].into());
    proxy.set(Link::Healthy);
    // The guard is dropped, so the work has stopped, and the claim is released.
    drop(slots);
    let again = far.concurrency("gpu").timeout(Duration::from_secs(30));
    let again = again.acquire().await.unwrap();
    let second = beliefs.begin(&again.uid().unwrap(), 1);
    assert_ne!(again.uid(), uid);
    beliefs.end(second);
    again.release().await.unwrap();
    empty(&fixture, "gpu").await;
    assert!(fixture.get("w").await.is_bound());
    fixture.finish_with(&beliefs.for_history()).await;
}
