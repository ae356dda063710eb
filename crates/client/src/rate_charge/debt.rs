//! Pays a client's debts before a call starts.
//!
//! A debt is paid by separate takes that the ledger sizes, and remains until they are granted. One
//! call sends them, and the others wait.
//!
//! A debt can also arise while calls are queued ahead of its payment. The first of them retains its
//! grant until the debt is paid, so that it cannot starve. The others forfeit theirs as a payment
//! and queue again, because they would otherwise start together.

use sluice_api::claim::ClaimIfMissing;
use sluice_api::request::MAX_WEIGHT;
use sluice_core::Reason;

use super::{FRESH_FOR, RateCharge};
use crate::client::Client;
use crate::data::{AcquireError, Health, IfUnavailable, SeededBug, locked};
use crate::reuse::{PAYER_TURN, Role};

/// The explanation of a timeout while another call is paying.
const IN_DEBT: &str =
    "the limit has not refilled the usage that this client reported through `spent`";

/// A call's role on one limit, which ends when this is dropped.
struct RoleGuard(Client, String, Role);

impl RoleGuard {
    fn acquire(client: &Client, limit: &str, role: Role) -> Option<Self> {
        let is_assigned = locked(client.rate_debt()).assign(limit, role);
        is_assigned.then(|| Self(client.clone(), limit.to_owned(), role))
    }
}

impl Drop for RoleGuard {
    fn drop(&mut self) {
        locked(self.0.rate_debt()).unassign(&self.1, self.2);
        self.0.debt_changed().notify_waiters();
    }
}

impl RateCharge {
    /// Returns the index of each take whose limit has a debt, with the target of its payments.
    fn debts(&self) -> Vec<(usize, u64)> {
        let debt = locked(self.client().rate_debt());
        let debts = self.takes.iter().enumerate().filter_map(|(index, take)| {
            let target = debt.target(&take.limit)?;
            let is_dropped = self.client().engine().has_bug(SeededBug::DebtDropped);
            (!is_dropped && !self.unpayable.contains(&take.limit)).then_some((index, target))
        });
        debts.collect()
    }

    /// Waits until the debts that have been reported so far are paid.
    pub(super) async fn pay_debts(&mut self) -> Result<(), AcquireError> {
        for (index, target) in self.debts() {
            if !Box::pin(self.pay_until(index, target)).await? {
                self.unpayable.push(self.takes[index].limit.clone());
            }
        }
        Ok(())
    }

    /// Pays the debts that arose while the call was queued. Returns false if it forfeited its grant.
    pub(super) async fn pay_debts_after_grant(&mut self) -> Result<bool, AcquireError> {
        let debts = self.debts();
        if debts.is_empty() {
            return Ok(true);
        }
        let client = self.client().clone();
        let retain =
            |it: &(usize, u64)| RoleGuard::acquire(&client, &self.takes[it.0].limit, Role::Next);
        let roles: Option<Vec<RoleGuard>> = debts.iter().map(retain).collect();
        let pay_all = async {
            while !self.debts().is_empty() {
                self.pay_debts().await?;
            }
            Ok(true)
        };
        let is_paid = tokio::select! {
            biased;
            paid = pay_all => paid,
            () = client.engine().sleep(FRESH_FOR), if roles.is_none() => Ok(false),
        };
        if !matches!(is_paid, Ok(true)) {
            for take in &self.takes {
                locked(client.rate_debt()).pay(&take.limit, take.slots);
            }
            client.debt_changed().notify_waiters();
        }
        is_paid
    }

    /// Waits until the payments on a limit reach `target`. Returns false if the debt cannot be paid now.
    async fn pay_until(&self, index: usize, target: u64) -> Result<bool, AcquireError> {
        let (client, limit) = (self.client(), &self.takes[index].limit);
        let owed = || locked(client.rate_debt()).owed(limit, target);
        let paid_by_others = || async {
            while let (changed, 1..) = (client.debt_changed().notified(), owed()) {
                changed.await;
            }
        };
        let proceeds = self.request.draft.if_unavailable == IfUnavailable::Proceed;
        let mut most = client.pace(limit).map_or(MAX_WEIGHT, |pace| pace.at_once);
        while let (changed, slots @ 1..) = (client.debt_changed().notified(), owed().min(most)) {
            if proceeds && client.health() != Health::Healthy {
                return Ok(false);
            }
            let payer = Role::Payer(self.request.draft.priority.unwrap_or(0), self.now());
            let Some(_payer) = RoleGuard::acquire(client, limit, payer) else {
                let timeout = self.timeout().map(|it| it.max(FRESH_FOR));
                tokio::select! {
                    biased;
                    () = changed => {}
                    slept = self.sleep(PAYER_TURN, timeout, IN_DEBT) => slept?,
                }
                continue;
            };
            let paid = tokio::select! {
                biased;
                paid = self.pay(index, slots) => paid,
                () = paid_by_others() => break,
            };
            match paid {
                // A controller that ignores `minSlots` considers the total.
                Err(AcquireError::Denied { reason, .. })
                    if slots > 1 && Reason::parse(&reason) == Reason::ExceedsLimit =>
                {
                    most = slots / 2
                }
                // The call's own take applies the caller's policy.
                Err(AcquireError::Missing { .. } | AcquireError::Denied { .. }) => {
                    return Ok(false);
                }
                paid => paid?,
            }
        }
        Ok(true)
    }

    /// Takes as many of `slots` as fit beside the limit's holders, and records them as a payment.
    async fn pay(&self, index: usize, slots: u32) -> Result<(), AcquireError> {
        let mut request = self.remaining_request();
        let draft = &mut request.draft;
        let (key, _) = draft.slots.swap_remove(index);
        draft
            .min_slots
            .extend((slots > 1).then(|| (key.clone(), 1)));
        (draft.slots, draft.if_missing) = (vec![(key, slots)], ClaimIfMissing::Deny);
        let guard = request.acquire().await?;
        // A take from allotments has no token, and is granted in full.
        let granted = guard
            .hold()
            .and_then(|hold| hold.grant(|it| it.tokens.first().map(|it| it.slots)));
        locked(self.client().rate_debt()).pay(&self.takes[index].limit, granted.unwrap_or(slots));
        Ok(())
    }
}
