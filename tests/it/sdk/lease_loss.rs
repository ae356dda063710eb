//! Tests leases that are lost while the holder is still running.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use sluice::client::store::{ClaimAt, Store as _};
use sluice::client::{Clock, Cluster, LeaseState, Loss, Stamp, SystemClock};

use super::faulty::{Call, FaultyStore};
use super::helpers::{
    LEASE, finish_empty, short_lease_builder, short_lease_client, wait_for_empty,
};
use crate::support::Fixture;

/// The system clock, with a wall time that can be moved forward.
#[derive(Debug, Default)]
struct JumpingClock {
    system: SystemClock,
    seconds: AtomicU64,
}

impl Clock for JumpingClock {
    fn now(&self) -> Stamp {
        let mut now = self.system.now();
        now.wall += Duration::from_secs(self.seconds.load(Ordering::Relaxed));
        now
    }
}

#[tokio::test]
async fn lease_is_lost_before_the_next_holder_starts() {
    let fixture = Fixture::with_limit("sdk-expired", "gpu", 1).await;
    let faulty = FaultyStore::new(&fixture);
    let partitioned = faulty.builder().connect().await.unwrap();
    let other = short_lease_client(&fixture).await;
    let slots = partitioned.concurrency("gpu").acquire().await.unwrap();
    let started = Instant::now();
    for call in [Call::Renew, Call::Get, Call::Release] {
        faulty.cut(call);
    }
    let next = tokio::spawn(async move {
        let slots = other.concurrency("gpu").acquire().await.unwrap();
        (Instant::now(), slots)
    });
    fixture.wait_for_queue_length("gpu", 1).await;
    assert_eq!(slots.lost().await, Loss::Expired);
    let lost_at = Instant::now();
    assert_eq!(slots.state(), LeaseState::Lost);
    assert!(started.elapsed() < LEASE, "{:?}", started.elapsed());
    assert!(faulty.renewals.load(Ordering::Relaxed) >= 2);
    let (next_at, next) = next.await.unwrap();
    assert!(next_at > lost_at);
    // The previous holder's calls have no effect once the network recovers.
    faulty.heal();
    assert!(slots.release().await.is_err());
    assert_eq!(next.check(), Ok(()));
    next.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn long_system_sleep_loses_the_slots() {
    let fixture = Fixture::with_limit("sdk-slept", "gpu", 1).await;
    let clock = Arc::new(JumpingClock::default());
    let client = short_lease_builder(&fixture)
        .clock(clock.clone())
        .connect()
        .await
        .unwrap();
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    assert_eq!(slots.check(), Ok(()));
    clock.seconds.store(3600, Ordering::Relaxed);
    assert_eq!(slots.check(), Err(Loss::Expired));
    assert_eq!(slots.lost().await, Loss::Expired);
    clock.seconds.store(0, Ordering::Relaxed);
    assert_eq!(
        slots.check(),
        Err(Loss::Expired),
        "a loss must be permanent"
    );
    drop(slots);
    finish_empty(fixture, "gpu").await;
}

/// Cloning a machine while a process holds slots leaves two processes with the same session.
#[tokio::test]
async fn renewal_by_a_clone_is_detected_without_a_watch() {
    let fixture = Fixture::with_limit("sdk-copied", "gpu", 1).await;
    let faulty = FaultyStore::new(&fixture);
    let client = faulty.builder().connect().await.unwrap();
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    faulty.mute_watch();
    let started = Instant::now();
    let namespace = Some(fixture.namespace().to_owned());
    let copy = Cluster::connect(fixture.plane().config(), namespace).unwrap();
    let claim = fixture.list_claims().await.remove(0);
    let (name, last) = (claim.metadata.name.unwrap(), claim.spec.renew.seq);
    let at = ClaimAt {
        name: name.clone(),
        uid: claim.metadata.uid.unwrap(),
        session: claim.spec.session,
    };
    copy.renew(&at, last, last + 1, None).await.unwrap();
    assert_eq!(slots.lost().await, Loss::Adopted);
    assert!(started.elapsed() < LEASE, "{:?}", started.elapsed());
    assert!(slots.release().await.is_err());
    assert!(copy.release(&at, Some(last)).await.is_err());
    assert!(!copy.get(&name).await.unwrap().unwrap().spec.release);
    copy.release(&at, Some(last + 1)).await.unwrap();
    finish_empty(fixture, "gpu").await;
}

#[test]
fn blocked_runtime_keeps_its_lease() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let fixture = Fixture::with_limit("sdk-blocked", "gpu", 1).await;
        let client = short_lease_client(&fixture).await;
        let slots = client.concurrency("gpu").acquire().await.unwrap();
        // This sleep blocks the runtime for longer than the lease. That is the behaviour under test, not a wait for a condition.
        std::thread::sleep(LEASE + Duration::from_secs(3));
        assert_eq!(slots.check(), Ok(()));
        slots.release().await.unwrap();
        wait_for_empty(&fixture, "gpu").await;
    });
}
