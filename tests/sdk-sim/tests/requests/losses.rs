//! The Rust rows of "When a holder loses its slots" in docs/failures.md, each with a second holder.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use sluice::client::{Client, LeaseState, LockManager as _, Loss, ReleaseError, RunError, Slots};
use sluice_client::Retention;
use sluice_sdk_sim::workload::Limit;
use sluice_sdk_sim::{Cluster, Connection};
use tokio::time::{sleep, timeout};

use super::{ONE_SLOT, connect, start};

const LEASE: Duration = Duration::from_secs(60);
/// Much less than a lease, so that an expiry cannot explain a grant within it.
const PROMPTLY: Duration = Duration::from_secs(5);

/// A cluster with the limits `l0` and `l2` of one slot and the lock `l1`, and two clients.
struct Holders {
    cluster: Cluster,
    /// The connection of the first client.
    connection: Arc<Connection>,
    first: Client,
    second: Client,
}

impl Holders {
    fn start() -> Self {
        let cluster = start(&[ONE_SLOT, Limit::Lock, ONE_SLOT]);
        let connection = connect(&cluster);
        Self {
            first: connection.builder(None).lease(LEASE).build().unwrap(),
            second: connect(&cluster).builder(None).build().unwrap(),
            cluster,
            connection,
        }
    }

    /// Acquires `l0` with the first client. A client that acquires often gets a pooled claim.
    async fn acquire(&self, is_pooled: bool) -> Slots {
        if is_pooled {
            drop(self.first.concurrency("l0").acquire().await.unwrap());
        }
        let slots = self.first.concurrency("l0").acquire().await.unwrap();
        let name = slots.claim().unwrap();
        let is_reusable = self.cluster.with(|server| {
            server
                .claims()
                .any(|seen| seen.claim.name.as_str() == name && seen.claim.spec.reusable)
        });
        assert_eq!(is_reusable, is_pooled);
        slots
    }

    /// Disconnects the first client just after its grant, until its lease has expired. The controller
    /// waits longer, so the claim still exists, as it does after an outage of the API server.
    async fn expire_lease(&self) {
        self.connection.set_refused(true);
        sleep(LEASE.mul_f64(0.92)).await;
        self.connection.set_refused(false);
    }

    async fn is_second_granted(&self, within: Duration) -> bool {
        let acquired = timeout(within, self.second.concurrency("l0").acquire()).await;
        acquired.map(Result::unwrap).is_ok()
    }
}

#[tokio::test(start_paused = true)]
async fn run_drops_its_future_before_the_second_holder_starts() {
    let holders = Holders::start();
    let steps = Cell::new(0);
    let first = holders.first.concurrency("l0").run(async |_| {
        holders.connection.set_refused(true);
        while steps.get() < 1_000 {
            steps.set(steps.get() + 1);
            sleep(Duration::from_secs(1)).await;
        }
        Ok::<(), Loss>(())
    });
    let second = async {
        sleep(PROMPTLY).await;
        let _slots = holders.second.concurrency("l0").acquire().await.unwrap();
        let before = steps.get();
        sleep(LEASE).await;
        assert_eq!(steps.get(), before, "the work overlapped");
    };

    let (result, ()) = tokio::join!(first, second);
    assert!(matches!(result, Err(RunError::Lost(Loss::Expired))));
}

#[tokio::test(start_paused = true)]
async fn disconnected_guard_reports_its_loss_and_is_not_queued_again() {
    let holders = Holders::start();
    let slots = holders.acquire(false).await;
    holders.connection.set_refused(true);
    assert!(holders.is_second_granted(2 * LEASE).await);

    holders.connection.set_refused(false);
    sleep(LEASE).await;
    let requests = holders.connection.plan().requests.len();
    sleep(LEASE).await;
    assert_eq!(holders.connection.plan().requests.len(), requests);
    assert!(holders.is_second_granted(PROMPTLY).await);

    assert_eq!(slots.check(), Err(Loss::Expired));
    assert_eq!(slots.lost().await, Loss::Expired);
}

#[tokio::test(start_paused = true)]
async fn guard_excludes_the_second_holder_until_it_reports_its_loss() {
    for is_pooled in [false, true] {
        for report in ["check", "state", "lease", "lost"] {
            let holders = Holders::start();
            let slots = holders.acquire(is_pooled).await;
            let lost = slots.lost();
            holders.expire_lease().await;

            assert!(format!("{slots:?}").contains("Lost"));
            assert!(!holders.is_second_granted(10 * LEASE).await, "{report}");
            match report {
                "check" => assert_eq!(slots.check(), Err(Loss::Expired)),
                "state" => assert_eq!(slots.state(), LeaseState::Lost),
                "lease" => assert_eq!(slots.lease(), Some((Duration::ZERO, LEASE))),
                _ => assert_eq!(lost.await, Loss::Expired),
            }
            assert!(holders.is_second_granted(LEASE + PROMPTLY).await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn open_block_excludes_every_other_holder_until_it_ends() {
    for is_pooled in [false, true] {
        let holders = Holders::start();
        let slots = holders.acquire(is_pooled).await;
        slots.set_retention(Retention::UntilReleased);
        slots.release_if_lost();
        holders.expire_lease().await;

        assert_eq!(slots.check(), Err(Loss::Expired));
        let other_task = holders.first.concurrency("l0").acquire();
        assert!(timeout(2 * LEASE, other_task).await.is_err());
        assert!(!holders.is_second_granted(10 * LEASE).await);

        let released = slots.release().await;
        assert!(matches!(released, Err(ReleaseError::Lost { .. })));
        assert!(holders.is_second_granted(PROMPTLY).await);
    }
}

#[tokio::test(start_paused = true)]
async fn claim_expires_if_its_guard_needs_no_protection() {
    for retention in [Retention::Never, Retention::UntilReported] {
        let holders = Holders::start();
        let slots = holders.acquire(false).await;
        slots.set_retention(retention);
        // As `sluice run` does.
        if retention == Retention::UntilReported {
            tokio::spawn(slots.lost());
        }

        holders.expire_lease().await;
        assert!(holders.is_second_granted(LEASE / 4).await, "{retention:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn holder_that_acquires_again_does_not_wait_behind_its_own_claim() {
    for is_pooled in [false, true] {
        for ending in ["check", "drop", "release_if_lost", "listener"] {
            let mut holders = Holders::start();
            if ending == "listener" {
                let builder = holders.connection.builder(None).lease(LEASE);
                holders.first = builder.on_event(|_| {}).build().unwrap();
            }
            let slots = holders.acquire(is_pooled).await;
            holders.expire_lease().await;

            drop(holders.first.concurrency("l2").acquire().await.unwrap());
            assert!(!holders.is_second_granted(2 * LEASE).await, "{ending}");
            match ending {
                "check" => assert!(slots.check().is_err()),
                "drop" => drop(slots),
                "release_if_lost" => {
                    slots.set_retention(Retention::UntilReleased);
                    slots.release_if_lost();
                }
                _ => {}
            }

            let again = holders.first.concurrency("l0").try_acquire().await;
            assert!(again.is_ok(), "{ending}, pooled: {is_pooled}: {again:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn retained_claim_ends_with_its_client() {
    let holders = Holders::start();
    let _slots = holders.acquire(false).await;
    holders.expire_lease().await;
    assert!(!holders.is_second_granted(2 * LEASE).await);

    holders.first.clone().close(Duration::ZERO).await;
    assert!(holders.is_second_granted(LEASE + PROMPTLY).await);
}

#[tokio::test(start_paused = true)]
async fn lock_manager_is_no_longer_the_holder_and_cannot_release() {
    let holders = Holders::start();
    let [first, second] = [&holders.first, &holders.second].map(Client::lock_manager);
    assert!(first.acquire("l1", "a", None, None).await.unwrap());
    holders.expire_lease().await;

    let acquired = second.acquire("l1", "b", Some(LEASE / 4), None).await;
    assert!(acquired.unwrap());
    assert!(!first.is_lock_holder("l1", "a").await.unwrap());
    assert!(first.release("l1", "a").await.is_err());
    assert!(second.is_lock_holder("l1", "b").await.unwrap());
}
