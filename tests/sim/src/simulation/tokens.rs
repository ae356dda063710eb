//! Tracks the fencing tokens used by successive holders of one claim.

use std::collections::BTreeMap;

use sluice::ledger::Uid;

use super::processes::Holder;
use crate::server::SeenClaim;

/// For each claim that can be taken over, who held it with which token, in order.
#[derive(Clone, Debug, Default)]
pub struct Tokens(BTreeMap<Uid, Vec<(usize, i64)>>);

impl Tokens {
    /// A process begins to hold its claim. With `is_last`, it uses the last token of the grant, as the holder before it did.
    pub(super) fn begin(&mut self, holder: &Holder, is_last: bool) {
        let Some(seen) = holder.seen.as_ref().filter(|it| it.claim.spec.takeover) else {
            return;
        };
        let claim = &seen.claim;
        // A limit that counts nothing issues no tokens.
        let last = claim.status.grants.first().map_or(0, |grant| grant.token);
        if last == 0 {
            return;
        }
        let token = last.saturating_sub(if is_last { 0 } else { left(seen) });
        let held = self.0.entry(claim.uid.clone()).or_default();
        held.push((holder.original, token));
    }

    /// Returns the token with which `holder` last started to work, if an earlier holder of the claim
    /// had the same or a higher one. Clones count as one holder.
    pub fn repeated(&self, uid: &Uid, holder: &Holder) -> Option<i64> {
        let starts = self.0.get(uid)?;
        let own = starts.iter().rposition(|it| it.0 == holder.original)?;
        let ((_, token), earlier) = starts.get(..=own)?.split_last()?;

        let mut others = earlier.iter().filter(|it| it.0 != holder.original);
        others.any(|it| it.1 >= *token).then_some(*token)
    }
}

/// How many tokens of its grant are left for later holders of a claim.
pub(super) fn left(seen: &SeenClaim) -> i64 {
    let uses = i64::from(seen.claim.status.uses.unwrap_or(1));
    let used = seen.claim.spec.renew.seq.saturating_add(1);
    uses.saturating_sub(used).max(0)
}
