//! The balance of this client on each rate limit. A state machine without I/O.
//!
//! Callers report how much more or less a call used than its request took ([`Client::spent`](crate::Client::spent)),
//! and the next request for the limit settles the difference. A debt stays until it is paid, and the ledger decides how
//! much of it fits. A refund expires (`credit`), so valuing it needs the limit's rate.

use std::collections::HashMap;
use std::time::Duration;

use sluice_api::Decay;

use super::credit::Credit;
use crate::data::Stamp;

/// The maximum number of limits with an account.
const LIMITS_MAX: usize = 1_000;
/// How long the result of reading a limit is cached.
const READ_TTL: Duration = Duration::from_secs(60);
/// The delay before a failed read is retried.
const READ_RETRY_DELAY: Duration = Duration::from_secs(10);
/// Repeating a request wastes the slots of its first grant, so after that requests get no discount for this long.
const DISCOUNT_BACKOFF: Duration = Duration::from_secs(60);
/// After this time another call pays too, because the payer's thread may be blocked.
pub(crate) const PAYER_TURN: Duration = Duration::from_secs(10);

/// A role that one call has on a limit with a debt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Sends the payment.
    Payer(Payer),
    /// Retains its grant until the debt is paid.
    Next,
}

/// The call that sends a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Payer {
    pub(crate) priority: i32,
    pub(crate) since: Stamp,
}

impl Payer {
    fn yields_to(self, next: Self) -> bool {
        self.priority < next.priority || next.since.at_most_since(self.since) >= PAYER_TURN
    }
}

/// The accounts, by limit.
#[derive(Debug, Default)]
pub(crate) struct RateDebt(HashMap<String, Account>);

/// The cached result of reading a limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownLimit {
    /// The maximum size of one request.
    pub(crate) slots: u32,
    pub(crate) decay: Option<Decay>,
}

/// The result of [`RateDebt::spend`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Spend {
    Recorded,
    /// Recorded, but the client has never been granted slots of this limit, so the name may be misspelt.
    NewLimit,
    /// Not recorded, because too many limits have debts.
    TooManyLimits,
}

#[derive(Debug)]
struct Account {
    debt: u64,
    /// The total of all debts that were paid or refunded.
    paid: u64,
    payer: Option<Payer>,
    has_next: bool,
    credit: Credit,
    /// The part of the credit that requests in flight rely on.
    reserved: u64,
    /// Expired refunds and excess payments, up to one request. They offset later overuse, but never lower a request.
    allowance: u64,
    last_named: u32,
    /// When a discount last expired while its request was waiting.
    revoked_at: Option<Stamp>,
    limit: Option<KnownLimit>,
    read_at: Option<Stamp>,
}

impl RateDebt {
    /// Records that a call used this many slots more than were taken for it, or fewer if negative.
    pub(crate) fn spend(&mut self, limit: &str, slots: i64, now: Stamp) -> Spend {
        // A request that was denied also opens an account.
        let is_unused =
            |account: &Account| slots > 0 && account.last_named == 0 && account.debt == 0;
        let is_new = self.0.get(limit).is_none_or(is_unused);
        let Some(account) = self.open(limit, now) else {
            return Spend::TooManyLimits;
        };

        if slots > 0 {
            account.overuse(slots.unsigned_abs(), now)
        } else {
            account.refund(slots.unsigned_abs(), now)
        }
        if is_new {
            Spend::NewLimit
        } else {
            Spend::Recorded
        }
    }

    /// Returns whether the next request for this limit has a refund to use.
    pub(crate) fn has_credit(&self, limit: &str) -> bool {
        self.0
            .get(limit)
            .is_some_and(|account| account.credit.balance() > 0)
    }

    /// Returns whether the limit has to be read, because there is no recent result.
    pub(crate) fn is_unread(&self, limit: &str, now: Stamp) -> bool {
        self.0.get(limit).is_none_or(|account| {
            let valid_for = account.limit.map_or(READ_RETRY_DELAY, |_| READ_TTL);
            account
                .read_at
                .is_none_or(|at| now.at_most_since(at) >= valid_for)
        })
    }

    /// Records the result of reading a limit. After a failed read the previous result stays valid. Returns whether
    /// there is one.
    pub(crate) fn read(&mut self, limit: &str, known: Option<KnownLimit>, now: Stamp) -> bool {
        self.open(limit, now).is_some_and(|account| {
            account.limit = known.or(account.limit);
            account.read_at = Some(now);
            account.limit.is_some()
        })
    }

    /// Returns the time in which the limit refills one slot, if that is known.
    pub(crate) fn slot_time(&self, limit: &str) -> Option<Duration> {
        let decay = self.0.get(limit)?.limit?.decay?;
        Duration::from_secs(decay.per_seconds.unsigned_abs().into())
            .checked_div(decay.slots.unsigned_abs())
    }

    /// Returns how many slots a request for `named` slots requests: at least one, after its refunds.
    /// Follow it with [`RateDebt::granted`] or [`RateDebt::undo`].
    pub(crate) fn take(&mut self, limit: &str, named: u32, now: Stamp) -> u32 {
        let Some(account) = self.open(limit, now) else {
            return named;
        };
        let at_most = |slots: u64, most: u32| u32::try_from(slots).unwrap_or(most).min(most);
        // A request for more than the limit has gets no discount, so that it is still denied.
        let known = account
            .limit
            .filter(|rate| rate.decay.is_some() && named <= rate.slots);
        let backs_off = account
            .revoked_at
            .is_some_and(|at| now.at_most_since(at) < DISCOUNT_BACKOFF);
        if account.debt > 0 || known.is_none() || backs_off {
            return named;
        }

        let discount = at_most(account.unreserved(), named.saturating_sub(1));
        account.reserved += u64::from(discount);
        named - discount
    }

    /// Checks a request's discount after its grant. If the credit expired more than `tolerance` ago, revokes the
    /// discount and returns true: the request has to be repeated in full.
    pub(crate) fn revoke_expired(
        &mut self,
        limit: &str,
        discount: u32,
        tolerance: Duration,
        now: Stamp,
    ) -> bool {
        let slot_time = self.slot_time(limit).unwrap_or_default();
        let Some(account) = self.open(limit, now) else {
            return true;
        };
        let uncovered = account.reserved.saturating_sub(account.credit.balance());
        let uncovered = u32::try_from(uncovered).unwrap_or(u32::MAX);
        if uncovered <= 1 || slot_time.saturating_mul(uncovered) <= tolerance {
            return false;
        }

        account.reserved = account.reserved.saturating_sub(discount.into());
        account.revoked_at = Some(now);
        true
    }

    /// Records that a request was granted.
    pub(crate) fn granted(&mut self, limit: &str, named: u32, took: u32, now: Stamp) {
        if let Some(account) = self.open(limit, now) {
            let discount = named.saturating_sub(took).into();
            account.reserved = account.reserved.saturating_sub(discount);
            account.credit.take(named.into(), discount, now);
            account.last_named = named;
        }
    }

    /// Returns the total of payments at which the current debt is paid, or `None` without a debt.
    pub(crate) fn target(&self, limit: &str) -> Option<u64> {
        let account = self.0.get(limit).filter(|account| account.debt > 0)?;
        Some(account.paid + account.debt)
    }

    /// Returns the current debt, or 0 once the payments have reached `target`.
    pub(crate) fn owed(&self, limit: &str, target: u64) -> u32 {
        self.0
            .get(limit)
            .filter(|account| account.paid < target)
            .map_or(0, |account| u32::try_from(account.debt).unwrap_or(u32::MAX))
    }

    /// Records granted slots that no call uses.
    pub(crate) fn pay(&mut self, limit: &str, slots: u32) {
        if let Some(account) = self.0.get_mut(limit) {
            account.credit.pay(account.debt.min(slots.into()));
            let most = account.allowance.max(slots.into());
            account.allowance = (account.allowance + account.pay(slots.into())).min(most);
        }
    }

    /// Assigns a role, and returns false if another call has it. A higher priority replaces a payer.
    pub(crate) fn assign(&mut self, limit: &str, role: Role) -> bool {
        self.0.get_mut(limit).is_none_or(|account| match role {
            Role::Next => !std::mem::replace(&mut account.has_next, true),
            Role::Payer(next) => {
                let is_free = account.payer.is_none_or(|payer| payer.yields_to(next));
                if is_free {
                    account.payer = Some(next);
                }
                is_free
            }
        })
    }

    /// Undoes [`RateDebt::assign`].
    pub(crate) fn unassign(&mut self, limit: &str, role: Role) {
        if let Some(account) = self.0.get_mut(limit) {
            account.has_next &= role != Role::Next;
            account.payer.take_if(|payer| Role::Payer(*payer) == role);
        }
    }

    /// Undoes [`RateDebt::take`] for a request that was not granted.
    pub(crate) fn undo(&mut self, limit: &str, named: u32, took: u32, now: Stamp) {
        if let Some(account) = self.open(limit, now) {
            let discount = named.saturating_sub(took).into();
            account.reserved = account.reserved.saturating_sub(discount);
        }
    }

    /// Returns the up-to-date account of a limit, creating it if there is capacity.
    fn open(&mut self, limit: &str, now: Stamp) -> Option<&mut Account> {
        if !self.0.contains_key(limit) {
            if self.0.len() >= LIMITS_MAX {
                // Forgetting credit is safe. Forgetting a debt is not.
                self.0
                    .retain(|_, account| account.debt > 0 || account.reserved > 0);
            }
            if self.0.len() >= LIMITS_MAX {
                return None;
            }
            self.0.insert(limit.to_owned(), Account::new(now));
        }

        let account = self.0.get_mut(limit)?;
        if let Some(decay) = account.limit.and_then(|rate| rate.decay) {
            account.credit.refill(decay, now);
        }
        Some(account)
    }
}

impl Account {
    fn new(now: Stamp) -> Self {
        Self {
            debt: 0,
            paid: 0,
            payer: None,
            has_next: false,
            credit: Credit::new(now),
            reserved: 0,
            allowance: 0,
            last_named: 0,
            revoked_at: None,
            limit: None,
            read_at: None,
        }
    }

    fn unreserved(&self) -> u64 {
        self.credit.balance().saturating_sub(self.reserved)
    }

    fn overuse(&mut self, slots: u64, now: Stamp) {
        self.credit.report(0, now);
        let allowed = slots.min(self.allowance);
        self.allowance -= allowed;
        let covered = (slots - allowed).min(self.unreserved());
        self.credit.spend(covered);
        self.debt = self.debt.saturating_add(slots - allowed - covered);
    }

    /// Lowers the debt, and returns the slots that were not needed for that.
    fn pay(&mut self, slots: u64) -> u64 {
        let paid = slots.min(self.debt);
        self.debt -= paid;
        self.paid += paid;
        slots - paid
    }

    fn refund(&mut self, slots: u64, now: Stamp) {
        let unused = self.pay(slots);
        let expired = self.credit.report(unused, now);
        self.allowance = (self.allowance + expired).min(self.last_named.into());
    }
}

#[cfg(test)]
#[path = "rate_debt_tests.rs"]
mod tests;
