//! The operations of the SDK and the lock manager, each with its expected results.

use std::error::Error;
use std::time::Duration;

use sluice::api::lock::LockSpec;
use sluice_client::{
    AcquireError, Client, IfUnavailable, LimitTemplate, LockError, LockManager as _, Request,
    Slots, TryAcquireError,
};
use tokio::time::{sleep, timeout};

use crate::workload::{LEASE, Limit};

pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(crate) const LIMIT: &str = "l0";
const LOCK: &str = "l1";
/// A rate limit that refills nothing during a run.
pub(super) const SLOW_RATE: &str = "l2";
const FAST_RATE: &str = "l3";

pub(crate) const LIMITS: [Limit; 4] = [
    Limit::Slots {
        slots: 1,
        lock_delay: Duration::ZERO,
        named: false,
    },
    Limit::Lock,
    Limit::Rate {
        slots: 100,
        refill: 1,
        period: Duration::from_secs(86_400),
    },
    Limit::Rate {
        slots: 10,
        refill: 2,
        period: SECOND,
    },
];

type Checked<T = ()> = Result<T, Box<dyn Error>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Acquire,
    TryOnce,
    ShortTimeout,
    MediumTimeout,
    Retries,
    Proceed,
    CreateLimit,
    CreateLock,
    LongWork,
    Loop,
    LoopWithId,
    Queue,
    Full,
    TimeOut,
    TimeOutWithProceed,
    Cancel,
    Hold,
    CancelHold,
    TimeOutHold,
    Resume,
    Close,
    Look,
    Take,
    TakeOnce,
    FastTake,
    PayDebt,
    BackOff,
    ManagedLock,
    ManagedNewLock,
    ManagedBusyLock,
    ManagedSharedHolder,
}

impl Operation {
    pub(super) const ALL: &[Self] = &[
        Self::Acquire,
        Self::TryOnce,
        Self::ShortTimeout,
        Self::MediumTimeout,
        Self::Retries,
        Self::Proceed,
        Self::CreateLimit,
        Self::CreateLock,
        Self::LongWork,
        Self::Loop,
        Self::LoopWithId,
        Self::Queue,
        Self::Full,
        Self::TimeOut,
        Self::TimeOutWithProceed,
        Self::Cancel,
        Self::Hold,
        Self::CancelHold,
        Self::TimeOutHold,
        Self::Resume,
        Self::Close,
        Self::Look,
        Self::Take,
        Self::TakeOnce,
        Self::FastTake,
        Self::PayDebt,
        Self::BackOff,
        Self::ManagedLock,
        Self::ManagedNewLock,
        Self::ManagedBusyLock,
        Self::ManagedSharedHolder,
    ];

    /// Returns the slots that the operation takes from [`SLOW_RATE`].
    pub(super) fn charge(self) -> u64 {
        match self {
            Self::Take | Self::TakeOnce => 1,
            Self::PayDebt => 6,
            _ => 0,
        }
    }
}

/// The client under test, and one whose requests do not fail.
pub(super) struct Clients {
    pub(super) client: Client,
    pub(super) other: Client,
}

fn expect(is_true: bool, expected: &str) -> Checked {
    if is_true {
        return Ok(());
    }
    Err(format!("expected {expected}").into())
}

impl Clients {
    pub(super) async fn run(&self, operation: Operation) -> Checked {
        match operation {
            Operation::Acquire => self.hold(self.limit()).await,
            Operation::TryOnce => self.hold(self.limit().timeout(Duration::ZERO)).await,
            Operation::ShortTimeout => self.hold(self.lock().timeout(SECOND / 10)).await,
            Operation::MediumTimeout => self.hold(self.lock().timeout(6 * SECOND)).await,
            Operation::Retries => self.hold(self.limit().max_retries(1)).await,
            Operation::Proceed => {
                self.hold(self.limit().if_unavailable(IfUnavailable::Proceed))
                    .await
            }
            Operation::CreateLimit => self.create_limit().await,
            Operation::CreateLock => {
                self.hold(
                    self.client
                        .request()
                        .lock_on_demand("feature/ABC_12")
                        .timeout(Duration::ZERO),
                )
                .await
            }
            Operation::LongWork => self.work_for_two_leases().await,
            Operation::Loop => self.repeat(self.limit()).await,
            Operation::LoopWithId => {
                self.repeat(self.lock().id("job").timeout(Duration::ZERO))
                    .await
            }
            Operation::Queue => self.queue().await,
            Operation::Full => self.time_out(self.lock().timeout(Duration::ZERO)).await,
            Operation::TimeOut => self.time_out(self.lock().timeout(2 * SECOND)).await,
            Operation::TimeOutWithProceed => {
                self.time_out(
                    self.lock()
                        .timeout(20 * SECOND)
                        .if_unavailable(IfUnavailable::Proceed),
                )
                .await
            }
            Operation::Cancel => self.cancel(|| self.lock().acquire()).await,
            Operation::Hold => self.leave_hold_unconfirmed().await,
            Operation::CancelHold => self.cancel(|| self.lock().hold("hold")).await,
            Operation::TimeOutHold => self.time_out_hold().await,
            Operation::Resume => self.resume().await,
            Operation::Close => self.close().await,
            Operation::Look => self.look().await,
            Operation::Take => Ok(self.client.rate_limit(SLOW_RATE).acquire().await?),
            Operation::TakeOnce => Ok(self.client.rate_limit(SLOW_RATE).try_acquire().await?),
            Operation::FastTake => Ok(self.client.rate_limit(FAST_RATE).acquire().await?),
            Operation::PayDebt => self.pay_debt().await,
            Operation::BackOff => self.back_off().await,
            Operation::ManagedLock => self.manage(LOCK, None).await,
            Operation::ManagedNewLock => self.manage("cache/Key_1", Some(Duration::ZERO)).await,
            Operation::ManagedBusyLock => self.wait_for_managed_lock().await,
            Operation::ManagedSharedHolder => self.share_managed_lock().await,
        }
    }

    fn limit(&self) -> Request {
        self.client.concurrency(LIMIT)
    }

    fn lock(&self) -> Request {
        self.client.request().lock(LOCK)
    }

    async fn block_lock(&self) -> Checked<Slots> {
        Ok(self.other.request().lock(LOCK).acquire().await?)
    }

    async fn hold(&self, request: Request) -> Checked {
        let slots = request.acquire().await?;
        expect(slots.tokens().len() == 1, "a token")?;
        Ok(slots.release().await?)
    }

    async fn create_limit(&self) -> Checked {
        let request = self.client.concurrency("new").timeout(Duration::ZERO);
        self.hold(request.create_if_missing(LimitTemplate::with_slots(1)))
            .await
    }

    async fn work_for_two_leases(&self) -> Checked {
        let work = async |slots: &Slots| {
            sleep(2 * LEASE).await;
            slots.check()
        };
        Ok(self.limit().run(work).await?)
    }

    async fn repeat(&self, request: Request) -> Checked {
        for _ in 0..4 {
            self.hold(request.clone()).await?;
        }
        Ok(())
    }

    async fn queue(&self) -> Checked {
        let blocker = self.block_lock().await?;
        let unblock = async {
            sleep(LEASE).await;
            blocker.release().await
        };
        let (held, unblocked) = futures::join!(self.hold(self.lock()), unblock);
        unblocked?;
        held
    }

    async fn time_out(&self, request: Request) -> Checked {
        let blocker = self.block_lock().await?;
        let result = request.acquire().await;
        expect(
            matches!(result, Err(AcquireError::Timeout { .. })),
            &format!("a timeout, not {result:?}"),
        )?;
        Ok(blocker.release().await?)
    }

    async fn cancel<F: Future>(&self, wait: impl Fn() -> F) -> Checked {
        let blocker = self.block_lock().await?;
        for delay in [SECOND / 1_000, 5 * SECOND] {
            expect(timeout(delay, wait()).await.is_err(), "a wait")?;
        }
        Ok(blocker.release().await?)
    }

    /// The manual: the slots of a hold are free within 15 s of its end, and this one has none.
    async fn leave_hold_unconfirmed(&self) -> Checked {
        let blocker = self.block_lock().await?;
        let unblock = async {
            sleep(LEASE).await;
            blocker.release().await
        };
        let (held, unblocked) = futures::join!(self.lock().hold("hold"), unblock);
        unblocked?;
        held?;
        Ok(timeout(45 * SECOND, self.block_lock())
            .await??
            .release()
            .await?)
    }

    async fn time_out_hold(&self) -> Checked {
        let blocker = self.block_lock().await?;
        let result = self.lock().timeout(20 * SECOND).hold("hold").await;
        expect(
            matches!(
                result,
                Err(TryAcquireError::Acquire(AcquireError::Timeout { .. }))
            ),
            &format!("a timeout, not {result:?}"),
        )?;
        Ok(blocker.release().await?)
    }

    async fn resume(&self) -> Checked {
        let slots = self.other.concurrency(LIMIT).own_claim().acquire().await?;
        let claim = slots.detach().map_err(|_| "failed to detach")?;
        Ok(self.client.resume(claim).await?.release().await?)
    }

    async fn close(&self) -> Checked {
        drop(self.limit().acquire().await?);
        expect(
            self.client.clone().close(10 * SECOND).await.is_clean(),
            "a clean shutdown",
        )
    }

    async fn look(&self) -> Checked {
        let statuses = [
            self.client.look(LIMIT).await,
            self.client.look_locks(LOCK).await,
        ]
        .concat();
        expect(
            statuses.iter().filter(|it| it.found.is_some()).count() == 2,
            "two statuses",
        )
    }

    async fn pay_debt(&self) -> Checked {
        self.client.spent(SLOW_RATE, 5);
        Ok(self.client.rate_limit(SLOW_RATE).acquire().await?)
    }

    async fn back_off(&self) -> Checked {
        self.client.back_off(FAST_RATE, 40 * SECOND);
        sleep(15 * SECOND).await;
        let mut take = std::pin::pin!(self.other.rate_limit(FAST_RATE).acquire());
        expect(
            timeout(24 * SECOND, &mut take).await.is_err(),
            "a suspended limit",
        )?;
        Ok(take.await?)
    }

    async fn manage(&self, key: &str, timeout: Option<Duration>) -> Checked {
        let locks = self
            .client
            .lock_manager()
            .create_missing(LockSpec::default());
        expect(locks.acquire(key, "a", timeout, None).await?, "the lock")?;
        expect(
            locks.acquire(key, "a", timeout, None).await?,
            "the lock again",
        )?;
        expect(locks.is_locked(key).await?, "a held lock")?;
        expect(locks.is_lock_holder(key, "a").await?, "to be the holder")?;
        locks.release(key, "a").await?;
        expect(!locks.is_locked(key).await?, "a free lock")?;
        expect(locks.holder(key).await?.is_none(), "no holder")
    }

    async fn wait_for_managed_lock(&self) -> Checked {
        let locks = self.client.lock_manager();
        let blocker = self.block_lock().await?;
        expect(
            !locks.acquire(LOCK, "a", Some(SECOND), None).await?,
            "a busy lock",
        )?;
        expect(!locks.is_lock_holder(LOCK, "a").await?, "another holder")?;
        expect(!locks.wait_for(LOCK, Some(SECOND)).await?, "a timeout")?;
        let released = locks.release(LOCK, "a").await;
        expect(
            matches!(released, Err(LockError::NotHolder { .. })),
            "NotHolder",
        )?;
        drop(blocker);
        expect(locks.wait_for(LOCK, None).await?, "a free lock")
    }

    async fn share_managed_lock(&self) -> Checked {
        let creator = self.other.lock_manager();
        let locks = self.client.lock_manager();
        expect(creator.acquire(LOCK, "a", None, None).await?, "the lock")?;
        expect(
            locks.acquire(LOCK, "a", None, None).await?,
            "to join the holder",
        )?;
        sleep(2 * LEASE).await;
        expect(
            locks.is_lock_holder(LOCK, "a").await?,
            "to remain the holder",
        )?;
        expect(
            creator.is_lock_holder(LOCK, "a").await?,
            "the creator to remain the holder",
        )?;
        Ok(locks.release(LOCK, "a").await?)
    }
}
