//! Charges one call to its rate limits: waits for the client's back-offs, pays its debts (`debt`),
//! takes the slots, and checks that the grant is still fresh when the caller proceeds.
//!
//! A take is counted at the moment of its grant. A caller that is polled much later, as in a
//! blocked event loop, would start its call in a window that was never charged for it, together
//! with all others granted in the meantime. Such a take is repeated. Tested by `tests/sdk-sim`,
//! `tests/sdk_shared/rates.rs` and `tests/embedded.rs`.
//!
//! If a debt arises while calls are queued, the first to be granted retains its grant until the
//! debt is paid. The others forfeit theirs as payments, and queue again.

mod debt;

use std::future::pending;
use std::time::Duration;

use futures::future::join_all;

use crate::acquire::{after_login, until_cancelled};
use crate::claim::Slots;
use crate::client::Client;
use crate::data::{AcquireError, Health, IfUnavailable, Stamp, locked, merged};
use crate::rate_account::KnownLimit;
use crate::request::Request;
use crate::store::Take;
use debt::GrantAfterDebts;

/// The timeout for reading a limit.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// How long after its grant a take may reach its caller. It doubles with each repetition, so that an event loop that
/// is always slow still makes progress.
const FRESH_FOR: Duration = Duration::from_millis(200);
/// The interval between the attempts of a request with `max_retries`.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The explanation of a timeout during a back-off.
const BACKING_OFF: &str = "this client's back-off has suspended the limit";
/// The explanation of a timeout of a large request.
const EXCEEDS_BURST: &str = "the request exceeds the limit's burst, so it must wait until the one-minute window has \
                             capacity for all of its slots";

/// One call's charge. Dropping it before the grant restores the client's balance.
struct RateCharge {
    /// The request, with the slots that the caller named.
    request: Request,
    /// The slots to take in total, in the order of the request's limits.
    takes: Vec<Take>,
    /// The limits whose debt cannot be paid now, such as missing ones.
    unpayable: Vec<String>,
    is_settled: bool,
    /// Whether a grant has been delayed in transit. That repeats the take only once, because a slow
    /// server would delay every repetition too.
    was_delayed: bool,
    started: Stamp,
}

/// The outcome of one attempt to take the slots. All but the first require another attempt.
enum Attempt {
    /// The caller can start its call.
    Usable,
    /// The caller was polled too long after the grant, as in a blocked event loop.
    Stale,
    /// A refund that lowered the take expired during the wait, so the take was too small.
    DiscountExpired,
    /// The grant paid a debt that another call reported during the wait.
    Forfeited,
    /// Another call started a back-off during the wait.
    BackedOff,
}

/// A granted take.
struct Taken {
    /// The time of the grant, if the caller had to wait for it.
    granted_at: Option<Stamp>,
    size: Size,
}

/// The size of a request, compared with the bursts of its limits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Size {
    WithinBurst,
    /// The request exceeds the burst of a per-minute limit. Only the burst is taken, and
    /// [`RateCharge::charge_remainder`] charges the rest. This occurs only with an embedded client,
    /// because no other store paces such requests ([`Client::pace`]).
    AboveBurst,
}

/// Whether a grant is recent enough to start a call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Freshness {
    Fresh,
    Stale,
}

/// The state of the discounts by which refunds have lowered a take.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Discounts {
    Valid,
    Revoked,
}

/// Takes the slots of a request from its rate limits.
pub(crate) async fn take(request: Request) -> Result<(), AcquireError> {
    match request.cancel.clone() {
        None => log_in_and_charge(request).await,
        Some(token) => Box::pin(until_cancelled(token, request, log_in_and_charge)).await,
    }
}

async fn log_in_and_charge(request: Request) -> Result<(), AcquireError> {
    if request.client.engine().needs_login() {
        return Box::pin(after_login(request, charge)).await;
    }
    charge(request).await
}

async fn charge(mut request: Request) -> Result<(), AcquireError> {
    if request.draft.slots.iter().any(|(_, slots)| *slots == 0) {
        // Validation rejects the request.
        return request.acquire().await.map(drop);
    }

    request.client.engine().check_process()?;
    request.client.resolve(&mut request.draft);
    request.draft.slots = merged(std::mem::take(&mut request.draft.slots));

    let mut charge = RateCharge::begin(request).await;
    let mut tolerance = FRESH_FOR;
    loop {
        match charge.attempt(tolerance).await? {
            Attempt::Usable => break,
            Attempt::Stale => tolerance = tolerance.saturating_mul(2),
            Attempt::DiscountExpired | Attempt::Forfeited | Attempt::BackedOff => {}
        }
    }
    charge.settle();
    Ok(())
}

/// Reads a limit into the client's account of it.
async fn read_limit(client: &Client, limit: &str, within: Duration) {
    let engine = client.engine();
    let status = engine.read_limit(limit, within.min(READ_TIMEOUT)).await;
    let known = status.found.as_ref().and_then(|found| {
        let slots = u32::try_from(found.slots?).ok()?;
        Some(KnownLimit {
            slots: client.pace(limit).map_or(slots, |pace| pace.most),
            decay: found.decay,
        })
    });

    let mut debt = locked(client.rate_debt());
    let is_unused = !debt.read(limit, known, engine.now()) && debt.has_credit(limit);
    drop(debt);
    if is_unused && !status.missing {
        tracing::warn!(
            target: "sluice::client",
            "failed to read limit {limit}; refunds reported through `spent` do not lower \
             requests until it can be read. Check that this account has get permission on the \
             limit"
        );
    }
}

impl RateCharge {
    async fn begin(request: Request) -> Self {
        let client = &request.client;
        let draft = &request.draft;
        let takes = draft.slots.iter().map(|(name, slots)| Take {
            limit: client.key(name, draft.worker.as_deref()),
            named: *slots,
            slots: *slots,
        });
        let mut charge = Self {
            takes: takes.collect(),
            unpayable: Vec::new(),
            is_settled: false,
            was_delayed: false,
            started: client.engine().now(),
            request,
        };

        if charge.needs_read() {
            Box::pin(charge.read_limits()).await;
        }

        let now = charge.now();
        let mut debt = locked(charge.request.client.rate_debt());
        for take in &mut charge.takes {
            take.slots = debt.take(&take.limit, take.named, now);
        }
        drop(debt);
        charge
    }

    /// Takes the slots once, and checks that nothing has invalidated the grant during the wait.
    async fn attempt(&mut self, tolerance: Duration) -> Result<Attempt, AcquireError> {
        self.wait_for_back_offs().await?;
        self.pay_debts().await?;

        let Taken { granted_at, size } = self.take_slots().await?;
        let mut freshness = self.check_freshness(granted_at, tolerance, size).await;
        if self.revoke_expired_discounts() == Discounts::Revoked {
            return Ok(Attempt::DiscountExpired);
        }

        if freshness == Freshness::Fresh && size == Size::AboveBurst {
            // The slots are consumed even if the caller gives up during the delay.
            self.settle();
            let due = self.charge_remainder().await?;
            freshness = self.check_freshness(Some(due), tolerance, size).await;
        }

        if freshness == Freshness::Fresh {
            match self.pay_debts_after_grant().await? {
                GrantAfterDebts::Retained => {}
                GrantAfterDebts::Forfeited => return Ok(Attempt::Forfeited),
            }
        }
        // A payment is another wait, during which a refund can expire.
        if self.revoke_expired_discounts() == Discounts::Revoked {
            return Ok(Attempt::DiscountExpired);
        }
        if !self.back_off_left().is_zero() {
            return Ok(Attempt::BackedOff);
        }

        Ok(match freshness {
            Freshness::Fresh => Attempt::Usable,
            Freshness::Stale => Attempt::Stale,
        })
    }

    fn client(&self) -> &Client {
        &self.request.client
    }

    fn now(&self) -> Stamp {
        self.client().engine().now()
    }

    /// Returns whether there is a refund to value on a limit that has not been read recently.
    fn needs_read(&self) -> bool {
        let debt = locked(self.client().rate_debt());
        self.takes
            .iter()
            .map(|take| &take.limit)
            .any(|limit| debt.has_credit(limit) && debt.is_unread(limit, self.started))
    }

    /// Reads the limits that have not been read recently.
    async fn read_limits(&self) {
        let timeout = match self.request.draft.if_unavailable {
            IfUnavailable::Fail => self
                .request
                .draft
                .timeout
                .filter(|timeout| *timeout >= FRESH_FOR),
            IfUnavailable::Proceed if self.client().health() != Health::Healthy => return,
            // The read must not delay the detection of an outage.
            IfUnavailable::Proceed => Some(FRESH_FOR),
        };
        let within = timeout.unwrap_or(READ_TIMEOUT);

        let now = self.now();
        let unread = self
            .takes
            .iter()
            .map(|take| &take.limit)
            .filter(|limit| locked(self.client().rate_debt()).is_unread(limit, now));
        join_all(unread.map(|limit| read_limit(self.client(), limit, within))).await;
    }

    /// Takes the slots, but no more than the burst of a per-minute limit.
    async fn take_slots(&mut self) -> Result<Taken, AcquireError> {
        let mut request = self.remaining_request();
        let mut size = Size::WithinBurst;
        for ((_, slots), take) in request.draft.slots.iter_mut().zip(&self.takes) {
            let pace = self
                .client()
                .pace(&take.limit)
                .filter(|pace| (pace.at_once..=pace.most).contains(&take.slots));
            *slots = pace.map_or(take.slots, |pace| pace.at_once);
            if *slots < take.slots {
                size = Size::AboveBurst;
            }
        }

        let wait = match self.client().engine().store().direct() {
            Some(direct) if size == Size::AboveBurst => Some(direct.least_wait(&self.takes)),
            Some(_) | None => None,
        };
        // A request that can meet its timeout waits in the queue instead, where later ones cannot
        // overtake it.
        if let Some(wait) = wait.filter(|wait| self.exceeds_timeout(*wait)) {
            self.sleep(wait, self.request.draft.timeout, EXCEEDS_BURST)
                .await?;
        }

        // The guard holds nothing, so dropping it does not return the slots.
        let slots = request.acquire().await?;
        Ok(Taken {
            granted_at: self.granted_at(&slots),
            size,
        })
    }

    /// Returns the time of a grant for which the caller had to wait.
    fn granted_at(&mut self, slots: &Slots) -> Option<Stamp> {
        let holder_state = slots.holder_state()?;
        let received_at = holder_state.grant(|grant| grant.granted_at)?;
        if self.was_delayed {
            return Some(received_at);
        }
        let transit = holder_state.grant(|grant| grant.transit);
        self.was_delayed = !transit.is_zero();
        Some(Stamp {
            monotonic: received_at.monotonic.saturating_sub(transit),
            wall: received_at.wall.saturating_sub(transit),
        })
    }

    /// Returns the request with the remainder of its timeout.
    fn remaining_request(&self) -> Request {
        let mut request = self.request.clone();
        // Whole milliseconds, so that the first attempt has exactly the caller's timeout.
        let waited = Duration::from_millis(self.waited().as_millis().try_into().unwrap_or(0));
        request.draft.deduct(waited);
        request
    }

    /// Returns how long the call may wait in this process.
    fn timeout(&self) -> Option<Duration> {
        let polls_for = self
            .request
            .max_retries
            .map(|retries| RETRY_INTERVAL * retries);
        self.request
            .draft
            .timeout
            .into_iter()
            .chain(polls_for)
            .min()
    }

    /// Returns the longest remaining back-off of this client on the request's limits.
    fn back_off_left(&self) -> Duration {
        let back_offs = locked(self.client().back_offs());
        if back_offs.is_empty() {
            return Duration::ZERO;
        }
        let now = self.now();
        self.takes
            .iter()
            .map(|take| back_offs.left(&take.limit, now))
            .max()
            .unwrap_or_default()
    }

    /// Waits until this client has no back-off on the request's limits.
    async fn wait_for_back_offs(&self) -> Result<(), AcquireError> {
        loop {
            let left = self.back_off_left();
            if left.is_zero() {
                return Ok(());
            }
            self.sleep(left, self.timeout(), BACKING_OFF).await?;
        }
    }

    /// Charges the rest of a large request, and waits until the one-minute window has capacity for
    /// it. Returns the end of that wait.
    async fn charge_remainder(&self) -> Result<Stamp, AcquireError> {
        let direct = self.client().engine().store().direct();
        let wait = direct.map_or(Duration::ZERO, |direct| direct.let_through(&self.takes));
        let now = self.now();
        self.sleep(wait, self.request.draft.timeout, EXCEEDS_BURST)
            .await?;
        Ok(Stamp {
            monotonic: now.monotonic + wait,
            wall: now.wall + wait,
        })
    }

    /// Checks whether the caller was polled soon enough after the grant. May read the limits.
    async fn check_freshness(
        &self,
        granted: Option<Stamp>,
        tolerance: Duration,
        size: Size,
    ) -> Freshness {
        let age = || granted.map_or(Duration::ZERO, |at| self.now().at_most_since(at));
        if age() <= tolerance {
            return Freshness::Fresh;
        }
        if size == Size::AboveBurst {
            return Freshness::Stale;
        }

        // A delay in which no slot refills cannot add one to any window.
        Box::pin(self.read_limits()).await;
        let debt = locked(self.client().rate_debt());
        let may_have_refilled = self
            .takes
            .iter()
            .map(|take| debt.slot_time(&take.limit))
            .any(|time| time.is_none_or(|time| age() > time));
        if may_have_refilled {
            Freshness::Stale
        } else {
            Freshness::Fresh
        }
    }

    /// Removes the discounts whose credit expired while the request was waiting.
    fn revoke_expired_discounts(&mut self) -> Discounts {
        // A request above the burst is settled before its delay, and has then used its discounts.
        if self.is_settled {
            return Discounts::Valid;
        }

        let client = &self.request.client;
        let mut discounts = Discounts::Valid;
        for take in self.takes.iter_mut().filter(|take| take.slots < take.named) {
            let discount = take.named - take.slots;
            let now = client.engine().now();
            if locked(client.rate_debt()).revoke_expired(&take.limit, discount, FRESH_FOR, now) {
                take.slots = take.named;
                discounts = Discounts::Revoked;
            }
        }
        discounts
    }

    /// Records the grant in the client's accounts, once.
    fn settle(&mut self) {
        if std::mem::replace(&mut self.is_settled, true) {
            return;
        }
        let now = self.now();
        let mut debt = locked(self.client().rate_debt());
        for take in &self.takes {
            debt.granted(&take.limit, take.named, take.slots, now);
        }
    }

    fn waited(&self) -> Duration {
        self.now().at_most_since(self.started)
    }

    fn exceeds_timeout(&self, wait: Duration) -> bool {
        self.request
            .draft
            .timeout
            .is_some_and(|timeout| self.waited().saturating_add(wait) > timeout)
    }

    /// Waits for this long, or fails with `cause` once the request has waited for `timeout`.
    async fn sleep(
        &self,
        wait: Duration,
        timeout: Option<Duration>,
        cause: &str,
    ) -> Result<(), AcquireError> {
        if wait.is_zero() {
            return Ok(());
        }

        let engine = self.client().engine();
        let time = timeout.map_or(wait, |timeout| {
            timeout.saturating_sub(self.waited()).min(wait)
        });
        let times_out = time < wait;

        let cancelled = async {
            match &self.request.cancel {
                Some(cancel) => cancel.cancelled().await,
                None => pending().await,
            }
        };
        let mut closing = engine.closing();
        let closed = async {
            // The channel closes when the client is dropped.
            let _ = closing.wait_for(|closed| *closed).await;
        };

        tokio::select! {
            biased;
            () = cancelled => Err(AcquireError::Cancelled { request: self.describe() }),
            () = closed => Err(AcquireError::Closed),
            () = engine.sleep(time) => {
                if !times_out {
                    return Ok(());
                }
                Err(AcquireError::Timeout {
                    request: self.describe(),
                    waited: self.waited(),
                    detail: cause.to_owned(),
                })
            }
        }
    }

    /// Formats the slots to take, as in `llm-calls=1, llm-tokens=1843`.
    fn describe(&self) -> String {
        self.takes
            .iter()
            .map(|take| format!("{}={}", take.limit, take.slots))
            .collect::<Vec<_>>()
            .join(", ")
    }
}

impl Drop for RateCharge {
    fn drop(&mut self) {
        if self.is_settled {
            return;
        }
        let now = self.now();
        let mut debt = locked(self.client().rate_debt());
        for take in self.takes.iter().filter(|take| take.named != take.slots) {
            debt.undo(&take.limit, take.named, take.slots, now);
        }
    }
}
