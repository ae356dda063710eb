//! The synchronous fast path: a claim is granted during the call, or else handed to a task like any
//! other claim.

use std::sync::Arc;
use std::time::Duration;

use super::limits::place;
use super::requests::row;
use super::row::Row;
use super::store::{Embedded, tell};
use crate::convert::claim_grant;
use crate::data::Token;
use crate::store::{
    AtOnce, ClaimVersion, Direct, DirectId, Holder, NewClaim, Pace, StoreError, Take,
};
use sluice_core::{ClaimPhase, LimitKey, LimitKind};

impl Direct for Embedded {
    fn claim(&self, claim: NewClaim, holder: Arc<dyn Holder>) -> Result<AtOnce, StoreError> {
        self.shared.with_after(
            |world| {
                let mut row = row(world, claim)?;
                row.holder = Some(holder);
                let uid = row.view.uid.clone();
                world.insert(row);
                Ok(uid)
            },
            |world, uid| {
                let uid = uid?;
                let row = world.row(&uid);
                if row.map(Row::phase) == Some(ClaimPhase::Granted) {
                    return Ok(AtOnce::Granted(DirectId(uid)));
                }
                let spec = row.map(|row| row.spec.clone()).unwrap_or_default();
                Ok(AtOnce::Waits(DirectId(uid), spec))
            },
        )
    }

    fn tokens(&self, id: &DirectId) -> Vec<Token> {
        self.shared.with(|world| {
            let row = world.row(&id.0);
            let leases = row.map_or(&[][..], Row::leases);
            leases
                .iter()
                .map(|lease| Token::from(&claim_grant(lease, 1)))
                .collect()
        })
    }

    fn give_back(&self, id: &DirectId) {
        let mut inner = self.shared.enter();
        inner.world.give_back(&id.0);
        inner.world.settle_soon();
        tell(self.shared.leave(inner));
    }

    fn let_go(&self, id: &DirectId) -> Option<ClaimVersion> {
        self.shared.with(|world| {
            world.let_go(&id.0);
            let row = world.row(&id.0)?;
            let (read, over) = (row.read(), refused(row));
            if over {
                // No other caller can read this claim.
                world.discard(&id.0);
            }
            Some(read)
        })
    }

    fn pace(&self, limit: &str) -> Option<Pace> {
        let inner = self.shared.lock();
        if !inner.world.has_minutes() {
            return None;
        }
        inner.world.pace(&place(LimitKind::Limit, limit).ok()?)
    }

    fn least_wait(&self, takes: &[Take]) -> Duration {
        let takes = placed(takes);
        let wait = self.shared.with(|world| world.least_wait(&takes));
        Duration::from_millis(wait.0)
    }

    fn let_through(&self, takes: &[Take]) -> Duration {
        let takes = placed(takes);
        let wait = self.shared.with(|world| world.let_through(&takes));
        Duration::from_millis(wait.0)
    }
}

fn placed(takes: &[Take]) -> Vec<(LimitKey, Take)> {
    let placed = |take: &Take| Some((place(LimitKind::Limit, &take.limit).ok()?, take.clone()));
    takes.iter().filter_map(placed).collect()
}

/// Returns whether the claim was denied or timed out, and so holds nothing.
pub(super) fn refused(row: &Row) -> bool {
    matches!(row.phase(), ClaimPhase::Denied | ClaimPhase::TimedOut)
}
