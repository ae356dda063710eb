//! Tests of [`super::stand`] with an in-memory Lease and a paused clock.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tokio::time::Instant;

use tokio::task::JoinHandle;

use super::*;

/// An in-memory Lease store with fault injection.
#[derive(Clone, Default)]
struct MemoryStore(Arc<Mutex<StoreState>>);

#[derive(Default)]
struct StoreState {
    version: u128,
    lease: Option<LeaseObject>,
    unavailable: bool,
    latency: Duration,
    writes: u32,
    versions: watch::Sender<u128>,
}

impl MemoryStore {
    fn put(&self, record: &Record) -> LeaseObject {
        let mut inner = self.0.lock().unwrap();
        inner.version += 1;
        inner.writes += 1;
        let lease = LeaseObject {
            version: inner.version,
            record: record.clone(),
            rest: serde_json::Value::Null,
        };
        inner.lease = Some(lease.clone());
        inner.versions.send_replace(inner.version);
        lease
    }

    fn delete(&self) {
        let mut inner = self.0.lock().unwrap();
        inner.lease = None;
        inner.version += 1;
        inner.versions.send_replace(inner.version);
    }

    async fn respond<T>(
        &self,
        respond: impl FnOnce() -> Result<T, LeaseFailure>,
    ) -> Result<T, LeaseFailure> {
        let latency = self.0.lock().unwrap().latency;
        tokio::time::sleep(Duration::from_millis(5) + latency).await;
        if self.0.lock().unwrap().unavailable {
            std::future::pending::<()>().await;
        }
        respond()
    }

    fn record(&self) -> Record {
        self.0.lock().unwrap().lease.clone().unwrap().record
    }
}

#[async_trait]
impl LeaseStore for MemoryStore {
    async fn get(&self) -> Result<Option<LeaseObject>, LeaseFailure> {
        self.respond(|| Ok(self.0.lock().unwrap().lease.clone()))
            .await
    }

    async fn create(&self, record: &Record) -> Result<LeaseObject, LeaseFailure> {
        self.respond(|| {
            if self.0.lock().unwrap().lease.is_some() {
                return Err(LeaseFailure::Conflict("exists".to_owned()));
            }
            Ok(self.put(record))
        })
        .await
    }

    async fn replace(
        &self,
        base: &LeaseObject,
        record: &Record,
    ) -> Result<LeaseObject, LeaseFailure> {
        self.respond(|| {
            let current = self.0.lock().unwrap().lease.as_ref().map(|it| it.version);
            if current != Some(base.version) {
                return Err(LeaseFailure::Conflict("changed".to_owned()));
            }
            Ok(self.put(record))
        })
        .await
    }

    fn watch(&self) -> BoxStream<'static, LeaseNews> {
        let receiver = self.0.lock().unwrap().versions.subscribe();
        let this = self.clone();
        futures::stream::unfold((receiver, this), |(mut receiver, this)| async move {
            receiver.changed().await.ok()?;
            let lease = this.0.lock().unwrap().lease.clone();
            let update = lease.map_or(LeaseNews::Doubt, LeaseNews::Seen);
            Some((update, (receiver, this)))
        })
        .boxed()
    }

    fn wall_micros(&self) -> i64 {
        1
    }
}

struct RunningCandidate {
    mandate: watch::Receiver<Option<Mandate>>,
    leave: watch::Sender<bool>,
    needed: watch::Sender<u64>,
    task: JoinHandle<Loss>,
    reconciler: JoinHandle<()>,
    _warm: watch::Sender<bool>,
}

fn start(store: &MemoryStore, identity: &str) -> RunningCandidate {
    let (mandate, seen) = watch::channel(None);
    let (leave, leaving) = watch::channel(false);
    let (needed, floor) = watch::channel(0);
    let (warm, warmed) = watch::channel(true);
    let heartbeat = Heartbeat::begin();
    let reconciler = heartbeat.clone();
    let reconciler = tokio::spawn(async move {
        loop {
            reconciler.beat();
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    let candidate = Candidate {
        identity: identity.to_owned(),
        timing: Timing::default(),
        warm: warmed,
        needed: floor,
        leave: leaving,
        heartbeat,
        mandate,
    };
    RunningCandidate {
        mandate: seen,
        leave,
        needed,
        task: tokio::spawn(stand(store.clone(), candidate)),
        reconciler,
        _warm: warm,
    }
}

async fn wait_until_leader(candidate: &mut RunningCandidate) -> u64 {
    let seen = candidate.mandate.wait_for(Option::is_some).await.unwrap();
    seen.unwrap().epoch
}

#[tokio::test(start_paused = true)]
async fn graceful_handover_takes_under_a_second() {
    let store = MemoryStore::default();
    let mut first = start(&store, "a");
    assert_eq!(wait_until_leader(&mut first).await, 1);
    let mut second = start(&store, "b");
    tokio::time::sleep(Duration::from_secs(40)).await;
    assert!(
        second.mandate.borrow().is_none(),
        "the first candidate keeps renewing"
    );
    let before = Instant::now();
    first.leave.send_replace(true);
    assert_eq!(first.task.await.unwrap(), Loss::Left);
    assert_eq!(wait_until_leader(&mut second).await, 2);
    assert!(before.elapsed() < Duration::from_secs(1));
    assert_eq!(store.record().transitions, 1, "one transition, from a to b");
}

#[tokio::test(start_paused = true)]
async fn crashed_leader_is_replaced_after_lease_expiry() {
    let store = MemoryStore::default();
    let mut first = start(&store, "a");
    wait_until_leader(&mut first).await;
    let mut second = start(&store, "b");
    tokio::time::sleep(Duration::from_secs(7)).await;
    let before = Instant::now();
    first.task.abort();
    assert_eq!(wait_until_leader(&mut second).await, 2);
    let took = before.elapsed();
    let timing = Timing::default();
    assert!(
        took <= timing.lease_duration + Duration::from_secs(1),
        "{took:?}"
    );
    assert!(
        took >= timing.lease_duration - timing.retry_period,
        "{took:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn disconnected_leader_stops_at_deadline_and_recovers() {
    let store = MemoryStore::default();
    let mut first = start(&store, "a");
    wait_until_leader(&mut first).await;
    let until = first.mandate.borrow().unwrap().until;
    store.0.lock().unwrap().unavailable = true;
    let seen = MandateSeen::new(first.mandate.clone());
    seen.ended().await;
    assert_eq!(
        Instant::now(),
        until,
        "the mandate expires exactly at its deadline"
    );
    tokio::time::sleep(Duration::from_secs(90)).await;
    assert!(seen.left().is_none());
    store.0.lock().unwrap().unavailable = false;
    let recovered_at = Instant::now();
    seen.begun().await;
    assert_eq!(seen.epoch(), Some(1), "the term continues");
    assert!(
        recovered_at.elapsed() < Duration::from_secs(8),
        "{:?}",
        recovered_at.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn leader_with_hung_reconciler_is_replaced() {
    let store = MemoryStore::default();
    let mut first = start(&store, "a");
    wait_until_leader(&mut first).await;
    let mut second = start(&store, "b");
    tokio::time::sleep(Duration::from_secs(7)).await;
    let before = Instant::now();
    first.reconciler.abort();
    assert_eq!(wait_until_leader(&mut second).await, 2);
    let bound = HUNG_AFTER + Timing::default().lease_duration + Duration::from_secs(1);
    assert!(before.elapsed() <= bound, "{:?}", before.elapsed());
    assert!(MandateSeen::new(first.mandate.clone()).left().is_none());
}

#[tokio::test(start_paused = true)]
async fn leadership_is_stable_under_slow_responses() {
    let store = MemoryStore::default();
    let mut first = start(&store, "a");
    wait_until_leader(&mut first).await;
    let second = start(&store, "b");
    tokio::time::sleep(Duration::from_secs(7)).await;
    store.0.lock().unwrap().latency = Duration::from_secs(3);
    let seen = MandateSeen::new(first.mandate.clone());
    let mut leaderless_ticks = 0;
    for _ in 0..600 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        leaderless_ticks += u32::from(seen.left().is_none());
    }
    assert!(second.mandate.borrow().is_none());
    assert_eq!(store.record().holder, "a");
    assert!(
        leaderless_ticks <= 60,
        "{leaderless_ticks} tenths of a second without a mandate"
    );
    store.0.lock().unwrap().latency = Duration::ZERO;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(store.record().duration_seconds, 3);
}

#[tokio::test(start_paused = true)]
async fn leader_recreates_deleted_lease_with_new_epoch() {
    let store = MemoryStore::default();
    let mut first = start(&store, "a");
    wait_until_leader(&mut first).await;
    let second = start(&store, "b");
    tokio::time::sleep(Duration::from_secs(1)).await;
    store.delete();
    let reelected = first
        .mandate
        .wait_for(|it| it.is_some_and(|it| it.epoch > 1))
        .await;
    assert_eq!(reelected.unwrap().unwrap().epoch, 2);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(second.mandate.borrow().is_none());
    assert_eq!(store.record().holder, "a");
}

#[tokio::test(start_paused = true)]
async fn higher_status_epoch_raises_leader_epoch() {
    let store = MemoryStore::default();
    let mut first = start(&store, "a");
    wait_until_leader(&mut first).await;
    first.needed.send_replace(9);
    let raised = first
        .mandate
        .wait_for(|it| it.is_some_and(|it| it.epoch > 1))
        .await;
    assert_eq!(raised.unwrap().unwrap().epoch, 9);
    assert_eq!(store.record().epoch, 9);
    // The candidacy ends once another process holds the Lease.
    let rival = Record {
        holder: "b".to_owned(),
        ..store.record()
    };
    store.put(&rival);
    first.needed.send_replace(10);
    assert_eq!(first.task.await.unwrap(), Loss::Taken("b".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn stable_election_writes_once_per_period() {
    let store = MemoryStore::default();
    let mut first = start(&store, "a");
    let _second = start(&store, "b");
    wait_until_leader(&mut first).await;
    let before = store.0.lock().unwrap().writes;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let writes = store.0.lock().unwrap().writes - before;
    assert!((58..=61).contains(&writes), "{writes} writes in a minute");
}
