//! The synchronous fast path: a claim is granted during the call, or else handed to a task like any
//! other claim.

use std::sync::Arc;
use std::time::Duration;

use super::limits::ledger_key;
use super::requests::new_stored_claim;
use super::store::{Embedded, notify_losses};
use super::stored_claim::StoredClaim;
use crate::convert::claim_grant;
use crate::data::{GrantedNames, Token};
use crate::store::{
    ClaimOutcome, ClaimVersion, Holder, InProcessId, InProcessStore, NewClaim, Pace, StoreError,
    Take,
};
use sluice_core::{ClaimPhase, LimitKey, LimitKind};

impl InProcessStore for Embedded {
    fn claim(&self, claim: NewClaim, holder: Arc<dyn Holder>) -> Result<ClaimOutcome, StoreError> {
        self.shared.with_after(
            |server| {
                let mut stored = new_stored_claim(server, claim)?;
                stored.holder = Some(holder);
                let uid = stored.view.uid.clone();
                server.insert(stored);
                Ok(uid)
            },
            |server, uid| {
                let uid = uid?;
                let stored = server.stored(&uid);
                if stored.map(StoredClaim::phase) == Some(ClaimPhase::Granted) {
                    return Ok(ClaimOutcome::Granted(InProcessId(uid)));
                }

                let spec = stored.map(|stored| stored.spec.clone()).unwrap_or_default();
                Ok(ClaimOutcome::Waits(InProcessId(uid), spec))
            },
        )
    }

    fn tokens(&self, id: &InProcessId) -> Vec<Token> {
        self.shared.with(|server| {
            let leases = server.stored(&id.0).map_or(&[][..], StoredClaim::leases);
            leases
                .iter()
                .map(|lease| Token::from(&claim_grant(lease, 1)))
                .collect()
        })
    }

    fn slot_names(&self, id: &InProcessId) -> GrantedNames {
        self.shared.with(|server| {
            let leases = server.stored(&id.0).map_or(&[][..], StoredClaim::leases);
            leases.iter().map(|lease| claim_grant(lease, 1)).collect()
        })
    }

    fn release_claim(&self, id: &InProcessId) {
        let mut inner = self.shared.enter();
        inner.server.release(&id.0);
        inner.server.flush_soon();
        notify_losses(self.shared.leave(inner));
    }

    fn detach_claim(&self, id: &InProcessId) -> Option<ClaimVersion> {
        self.shared.with(|server| {
            server.detach(&id.0);
            server.stored(&id.0).map(StoredClaim::read)
        })
    }

    fn pace(&self, limit: &str) -> Option<Pace> {
        let inner = self.shared.lock();
        if !inner.server.has_per_minute_limits() {
            return None;
        }

        inner
            .server
            .pace(&ledger_key(LimitKind::Limit, limit).ok()?)
    }

    fn least_wait(&self, takes: &[Take]) -> Duration {
        let takes = with_keys(takes);
        let wait = self.shared.with(|server| server.least_wait(&takes));
        Duration::from_millis(wait.0)
    }

    fn let_through(&self, takes: &[Take]) -> Duration {
        let takes = with_keys(takes);
        let wait = self.shared.with(|server| server.let_through(&takes));
        Duration::from_millis(wait.0)
    }
}

fn with_keys(takes: &[Take]) -> Vec<(LimitKey, Take)> {
    let with_keys = |take: &Take| {
        Some((
            ledger_key(LimitKind::Limit, &take.limit).ok()?,
            take.clone(),
        ))
    };
    takes.iter().filter_map(with_keys).collect()
}
