//! Network partition tests: a holder's connection to the API server is reset or silently stalls.
//!
//! The holder must treat its slots as lost before the next holder starts, and work normally once
//! the connection is restored.

use std::time::{Duration, Instant};

use sluice::client::{Client, Loss, OnLoss, Pod};

use super::helpers::{LEASE, short_lease_builder, short_lease_client, wait_for_empty};
use super::holder_log::HolderLog;
use crate::support::{Fixture, Link, PodFacts as _, Proxy, sleep_until};

/// Connects a client that reaches the API server only through this proxy.
async fn client_through(fixture: &Fixture, proxy: &Proxy, pod: Option<Pod>) -> Client {
    let mut config = fixture.plane().config();
    config.cluster_url = proxy.url().parse().unwrap();
    let mut builder = short_lease_builder(fixture).config(config);
    if let Some(pod) = pod {
        builder = builder.pod(pod);
    }
    builder.connect().await.unwrap()
}

/// Partitions a holder from the API server while another process is waiting.
async fn run_partitioned(name: &str, link: Link) {
    let fixture = Fixture::new(name).await;
    fixture.create_ready_limit("gpu", 1).await;
    let proxy = Proxy::to_server(&fixture);
    let (proxied, direct) = (
        client_through(&fixture, &proxy, None).await,
        short_lease_client(&fixture).await,
    );
    let holder_log = HolderLog::default();
    let slots = proxied.concurrency("gpu").acquire().await.unwrap();
    let first = holder_log.begin(&slots.uid().unwrap(), 1);
    let losing = holder_log.end_with(first, slots.lost());
    let next = tokio::spawn(direct.concurrency("gpu").acquire());
    fixture.wait_for_queue_length("gpu", 1).await;
    let started = Instant::now();
    proxy.set(link);
    let next = next.await.unwrap().unwrap();
    let second = holder_log.begin(&next.uid().unwrap(), 1);
    assert!(
        losing.is_finished(),
        "the holder still considered its lease valid after {:?}",
        started.elapsed()
    );
    assert_eq!(losing.await.unwrap(), Loss::Expired);
    assert_eq!(holder_log.check(1), 1);
    // Late calls from the previous holder do not affect the next one. Its new request waits in the queue like any other.
    proxy.set(Link::Healthy);
    assert!(slots.release().await.is_err());
    let again = tokio::spawn(proxied.concurrency("gpu").acquire());
    fixture.wait_for_queue_length("gpu", 1).await;
    assert_eq!(next.check(), Ok(()));
    holder_log.end(second);
    next.release().await.unwrap();
    let again = again.await.unwrap().unwrap();
    let third = holder_log.begin(&again.uid().unwrap(), 1);
    holder_log.end(third);
    again.release().await.unwrap();
    wait_for_empty(&fixture, "gpu").await;
    fixture.finish_with(&holder_log.for_history()).await;
}

#[tokio::test]
async fn reset_holder_stops_before_the_next_starts() {
    run_partitioned("sdk-cut", Link::Reset).await;
}

#[tokio::test]
async fn stalled_holder_stops_before_the_next_starts() {
    run_partitioned("sdk-silent", Link::Stalled).await;
}

/// The claim of a live pod is not revoked. After a whole lease without contact, its process merely stops considering
/// the lease valid.
#[tokio::test]
async fn pod_bound_claim_survives_a_partition() {
    let fixture = Fixture::with_limit("sdk-silent-pod", "gpu", 1).await;
    let pod = fixture.create_client_pod("w").await;
    let proxy = Proxy::to_server(&fixture);
    let proxied = client_through(&fixture, &proxy, Some(pod)).await;
    let holder_log = HolderLog::default();
    let slots = proxied.concurrency("gpu").acquire().await.unwrap();
    let (uid, first) = (slots.uid(), holder_log.begin(&slots.uid().unwrap(), 1));
    proxy.set(Link::Stalled);
    let started = Instant::now();
    assert_eq!(slots.lost().await, Loss::Expired);
    holder_log.end(first);
    assert!(started.elapsed() < LEASE, "{:?}", started.elapsed());
    // Without the pod, the claim would have expired by now. It still holds its slot.
    sleep_until(started + LEASE.mul_f64(1.3)).await;
    let held = fixture.get_limit("gpu").await.holders();
    assert_eq!(held, [slots.claim().unwrap()].into());
    proxy.set(Link::Healthy);
    // The guard is dropped, so the work has stopped, and the claim is released.
    drop(slots);
    let again = proxied.concurrency("gpu").timeout(Duration::from_secs(30));
    let again = again.acquire().await.unwrap();
    let second = holder_log.begin(&again.uid().unwrap(), 1);
    assert_ne!(again.uid(), uid);
    holder_log.end(second);
    again.release().await.unwrap();
    wait_for_empty(&fixture, "gpu").await;
    assert!(fixture.get_pod("w").await.is_bound());
    fixture.finish_with(&holder_log.for_history()).await;
}

#[tokio::test]
async fn continuing_work_returns_neither_after_a_replacement_nor_after_a_release() {
    let fixture = Fixture::with_limit("sdk-replaced", "gpu", 2).await;
    let proxy = Proxy::to_server(&fixture);
    let (old, new) = (
        client_through(&fixture, &proxy, None).await,
        short_lease_client(&fixture).await,
    );
    let acquire = |client: &Client, id: &str| {
        client
            .concurrency("gpu")
            .id(id)
            .on_loss(OnLoss::Continue)
            .acquire()
    };
    let replaced = acquire(&old, "replaced").await.unwrap();
    let released = acquire(&old, "released").await.unwrap();
    proxy.set(Link::Reset);
    fixture.wait_for_holders("gpu", []).await;
    let replacement = acquire(&new, "replaced").await.unwrap();
    fixture.run_sluice("release claim/released");
    proxy.set(Link::Healthy);
    let are_lost = async || replaced.check().is_err() && released.check().is_err();
    fixture.wait_for("the old work to stop", are_lost).await;
    assert_eq!(
        [replaced.check(), released.check()],
        [Err(Loss::Adopted), Err(Loss::ReleasedByAnother)]
    );
    replacement.release().await.unwrap();
    fixture.finish().await;
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn dropped_connections_cost_neither_a_lease_nor_a_turn() {
        let _machine = machine::share().await;
        let fixture = Fixture::with_limit("sdk-dropped", "gpu", 1).await;
        fixture.create_ready_lock("free").await;
        let proxy = Proxy::to_server(&fixture);
        let holder = client_through(&fixture, &proxy, None).await;
        let waiter = client_through(&fixture, &proxy, None).await;
        let held = holder.concurrency("gpu").acquire().await.unwrap();
        let older = tokio::spawn(waiter.concurrency("gpu").acquire());
        fixture.wait_for_queue_length("gpu", 1).await;
        // The newer request would keep the slot.
        fixture.pod("newer").slots("gpu").create().await;
        fixture.wait_for_event("newer", "WaitingForSlots").await;

        proxy.drop_connections().await;
        let free = holder
            .request()
            .lock("free")
            .timeout(Duration::from_secs(8));
        free.acquire().await.unwrap().release().await.unwrap();
        proxy.drop_connections().await;
        held.release().await.unwrap();
        fixture
            .wait_for("the older request's grant", async || older.is_finished())
            .await;
        let held = older.await.unwrap().unwrap();
        proxy.drop_connections().await;
        assert!(tokio::time::timeout(LEASE, held.lost()).await.is_err());
        fixture.assert_gated("newer").await;
        held.release().await.unwrap();
        fixture.finish().await;
    }
}
