//! Tests leases that are lost while the holder is still running.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use sluice::client::store::{ClaimAt, Store as _};
use sluice::client::{Clock, Cluster, LeaseState, Loss, Stamp, SystemClock};

use super::faulty::{Call, Faulty};
use super::stage::{LEASE, builder, client, empty, finish_empty};
use crate::support::Fixture;

/// The system's clock, but its wall clock can be moved forward.
#[derive(Debug, Default)]
struct Jumping {
    system: SystemClock,
    seconds: AtomicU64,
}

impl Clock for Jumping {
    fn now(&self) -> Stamp {
        let mut now = self.system.now();
        now.wall += Duration::from_secs(self.seconds.load(Ordering::Relaxed));
        now
    }
}

#[tokio::test]
async fn without_renewals_the_holder_gives_up_before_the_next_one_starts() {
    let fixture = Fixture::with_limit("sdk-expired", "gpu", 1).await;
    let faulty = Faulty::new(&fixture);
    let cut_off = faulty.builder().connect().await.unwrap();
    let other = client(&fixture).await;
    let slots = cut_off.concurrency("gpu").acquire().await.unwrap();
    let begun = Instant::now();
    for call in [Call::Renew, Call::Get, Call::Release] {
        faulty.cut(call);
    }
    let next = tokio::spawn(async move {
        let slots = other.concurrency("gpu").acquire().await.unwrap();
        (Instant::now(), slots)
    });
    fixture.waiting("gpu", 1).await;
    assert_eq!(slots.lost().await, Loss::Expired);
    let lost_at = Instant::now();
    assert_eq!(slots.state(), LeaseState::Lost);
    assert!(begun.elapsed() < LEASE, "{:?}", begun.elapsed());
    assert!(faulty.renewals.load(Ordering::Relaxed) >= 2);
    let (next_at, next) = next.await.unwrap();
    assert!(next_at > lost_at);
    // Calls of the former holder change nothing when the network is back.
    faulty.heal();
    assert!(slots.release().await.is_err());
    assert_eq!(next.check(), Ok(()));
    next.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn a_machine_that_slept_for_too_long_has_lost_its_slots() {
    let fixture = Fixture::with_limit("sdk-slept", "gpu", 1).await;
    let clock = Arc::new(Jumping::default());
    let client = builder(&fixture)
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
    assert_eq!(slots.check(), Err(Loss::Expired), "lost is for good");
    drop(slots);
    finish_empty(fixture, "gpu").await;
}

/// A machine that is copied while a program holds slots has the program twice, with one session.
#[tokio::test]
async fn a_renewal_by_a_copy_takes_the_slots_away_although_no_watch_shows_it() {
    let fixture = Fixture::with_limit("sdk-copied", "gpu", 1).await;
    let faulty = Faulty::new(&fixture);
    let client = faulty.builder().connect().await.unwrap();
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    faulty.blind();
    let begun = Instant::now();
    let namespace = Some(fixture.namespace().to_owned());
    let copy = Cluster::connect(fixture.plane().config(), namespace).unwrap();
    let claim = fixture.all_claims().await.remove(0);
    let (name, last) = (claim.metadata.name.unwrap(), claim.spec.renew.seq);
    let at = ClaimAt {
        name: name.clone(),
        uid: claim.metadata.uid.unwrap(),
        session: claim.spec.session,
    };
    copy.renew_after(&at, last, last + 1, None).await.unwrap();
    assert_eq!(slots.lost().await, Loss::Adopted);
    assert!(begun.elapsed() < LEASE, "{:?}", begun.elapsed());
    assert!(slots.release().await.is_err());
    assert!(copy.release_after(&at, last).await.is_err());
    assert!(!copy.get(&name).await.unwrap().unwrap().spec.release);
    copy.release_after(&at, last + 1).await.unwrap();
    finish_empty(fixture, "gpu").await;
}

#[test]
fn a_blocked_runtime_loses_nothing() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let fixture = Fixture::with_limit("sdk-blocked", "gpu", 1).await;
        let client = client(&fixture).await;
        let slots = client.concurrency("gpu").acquire().await.unwrap();
        // This sleep blocks the runtime for longer than the lease. That is what is tested; it is no wait for a condition.
        std::thread::sleep(LEASE + Duration::from_secs(3));
        assert_eq!(slots.check(), Ok(()));
        slots.release().await.unwrap();
        empty(&fixture, "gpu").await;
    });
}
