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

use super::{FRESH_FOR, RateCharge};
use crate::claim::REPORT_TIMEOUT;
use crate::client::Client;
use crate::data::{AcquireError, Health, IfUnavailable, Wanted, locked};
use crate::rate_account::{PAYER_TURN, Payer, Role};

/// The explanation of a timeout while a debt is being paid.
const IN_DEBT: &str =
    "the limit has not refilled the usage that this client reported through `spent`";

/// A call's role on one limit, which ends when this is dropped.
struct RoleGuard {
    client: Client,
    limit: String,
    role: Role,
}

impl RoleGuard {
    fn acquire(client: &Client, limit: &str, role: Role) -> Option<Self> {
        let is_assigned = locked(client.rate_debt()).assign(limit, role);
        is_assigned.then(|| Self {
            client: client.clone(),
            limit: limit.to_owned(),
            role,
        })
    }
}

impl Drop for RoleGuard {
    fn drop(&mut self) {
        locked(self.client.rate_debt()).unassign(&self.limit, self.role);
        self.client.debt_changed().notify_waiters();
    }
}

/// The debt on one limit of a call.
#[derive(Clone, Copy)]
struct Debt {
    /// The index of the call's take.
    index: usize,
    /// The total that the client's payments on the limit must reach.
    target: u64,
}

/// What became of a grant, once the debts that arose during its wait were handled.
#[derive(Clone, Copy)]
pub(super) enum GrantAfterDebts {
    /// No debt remains, so the call can use the grant.
    Retained,
    /// The grant counts as a payment, and the call must queue again.
    Forfeited,
}

/// The result of waiting for a payment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Payment {
    Paid,
    /// The limit is missing or denies the payment, or the call proceeds without slots in an outage.
    Unpayable,
}

impl RateCharge {
    /// Returns the debts that this call must wait for.
    fn debts(&self) -> Vec<Debt> {
        let mut debts = Vec::new();
        let accounts = locked(self.client().rate_debt());
        for (index, take) in self.takes.iter().enumerate() {
            if let Some(target) = accounts.target(&take.limit)
                && !self.unpayable.contains(&take.limit)
            {
                debts.push(Debt { index, target });
            }
        }
        debts
    }

    /// Waits until the debts that have been reported so far are paid.
    pub(super) async fn pay_debts(&mut self) -> Result<(), AcquireError> {
        for Debt { index, target } in self.debts() {
            let payment = Box::pin(self.pay_until(index, target)).await?;
            if payment == Payment::Unpayable {
                self.unpayable.push(self.takes[index].limit.clone());
            }
        }
        Ok(())
    }

    /// Pays the debts that arose while the call was queued.
    pub(super) async fn pay_debts_after_grant(&mut self) -> Result<GrantAfterDebts, AcquireError> {
        let debts = self.debts();
        if debts.is_empty() {
            return Ok(GrantAfterDebts::Retained);
        }

        let client = self.client().clone();
        let retain =
            |debt: &Debt| RoleGuard::acquire(&client, &self.takes[debt.index].limit, Role::Next);
        let roles: Option<Vec<RoleGuard>> = debts.iter().map(retain).collect();

        let pay_all = async {
            while !self.debts().is_empty() {
                self.pay_debts().await?;
            }
            Ok(GrantAfterDebts::Retained)
        };
        let grant = tokio::select! {
            biased;
            paid = pay_all => paid,
            () = client.engine().sleep(FRESH_FOR), if roles.is_none() => Ok(GrantAfterDebts::Forfeited),
        };

        // After an error the call does not start either, so its slots are a payment too.
        if !matches!(grant, Ok(GrantAfterDebts::Retained)) {
            for take in &self.takes {
                locked(client.rate_debt()).pay(&take.limit, take.slots);
            }
            client.debt_changed().notify_waiters();
        }
        grant
    }

    /// Waits until the payments on a limit reach `target`.
    async fn pay_until(&self, index: usize, target: u64) -> Result<Payment, AcquireError> {
        let client = self.client();
        let limit = &self.takes[index].limit;
        let proceeds = self.request.draft.if_unavailable == IfUnavailable::Proceed;
        let most = client.pace(limit).map_or(MAX_WEIGHT, |pace| pace.at_once);
        let mut needs_decision = false;
        loop {
            // Subscribe before the check, so that no payment between the two is missed.
            let changed = client.debt_changed().notified();
            let slots = locked(client.rate_debt()).owed(limit, target).min(most);
            if slots == 0 {
                return Ok(Payment::Paid);
            }
            if proceeds && client.health() != Health::Healthy {
                return Ok(Payment::Unpayable);
            }

            let payer = Role::Payer(Payer {
                priority: self.request.draft.priority.unwrap_or(0),
                since: self.now(),
            });
            let role = RoleGuard::acquire(client, limit, payer);
            if role.is_none() && !needs_decision {
                let timeout = self.timeout().map(|timeout| timeout.max(FRESH_FOR));
                let waited = tokio::select! {
                    biased;
                    () = changed => Ok(()),
                    slept = self.sleep(PAYER_TURN, timeout, IN_DEBT) => slept,
                };
                if let Err(error) = waited {
                    self.check_payer(limit, error).await?;
                    needs_decision = true;
                }
                continue;
            }

            let paid = tokio::select! {
                biased;
                paid = self.pay(index, slots) => paid,
                () = wait_until_paid(client, limit, target) => return Ok(Payment::Paid),
            };
            match paid {
                // The call's own take applies the caller's policy.
                Err(AcquireError::Missing { .. } | AcquireError::Denied { .. }) => {
                    return Ok(Payment::Unpayable);
                }
                paid => paid?,
            }
        }
    }

    /// Returns the error of a call that has waited for another call's payment. Succeeds if a short
    /// timeout has expired without evidence that the payment is blocked, so that the call must
    /// attempt it too.
    async fn check_payer(&self, limit: &str, mut error: AcquireError) -> Result<(), AcquireError> {
        let engine = self.client().engine();
        let AcquireError::Timeout { waited, detail, .. } = &mut error else {
            return Err(error);
        };
        if engine.store().direct().is_some() || engine.is_rate_limited(limit) {
            return Err(error);
        }
        if *waited < REPORT_TIMEOUT {
            return Ok(());
        }

        let wanted = Wanted {
            lock: false,
            key: limit.to_owned(),
        };
        let cause = self.client().obstacles(vec![wanted], *waited).await;
        *detail = format!("{detail}: {cause}");
        Err(error)
    }

    /// Takes as many of `slots` as fit beside the limit's holders, and records them as a payment.
    async fn pay(&self, index: usize, slots: u32) -> Result<(), AcquireError> {
        let mut request = self.remaining_request();
        let draft = &mut request.draft;
        let (key, _) = draft.slots.swap_remove(index);
        if slots > 1 {
            draft.min_slots.push((key.clone(), 1));
        }
        draft.slots = vec![(key, slots)];
        draft.if_missing = ClaimIfMissing::Deny;

        let guard = match request.acquire().await {
            Err(AcquireError::Timeout {
                request, detail, ..
            }) => {
                return Err(AcquireError::Timeout {
                    request,
                    waited: self.waited(),
                    detail: format!("{IN_DEBT}: {detail}"),
                });
            }
            result => result?,
        };
        // A take from allotments has no token, and is granted in full.
        let granted = guard.holder_state().and_then(|holder_state| {
            holder_state.grant(|grant| grant.tokens.first().map(|token| token.slots))
        });
        locked(self.client().rate_debt()).pay(&self.takes[index].limit, granted.unwrap_or(slots));
        Ok(())
    }
}

/// Waits until other calls or refunds have brought the payments on a limit to `target`.
async fn wait_until_paid(client: &Client, limit: &str, target: u64) {
    loop {
        // Subscribe before the check, so that no payment between the two is missed.
        let changed = client.debt_changed().notified();
        if locked(client.rate_debt()).owed(limit, target) == 0 {
            return;
        }
        changed.await;
    }
}
