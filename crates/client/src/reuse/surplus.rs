//! Releases pooled claims immediately when they exceed their limit's capacity.
//!
//! When a limit is paused, shrinks or changes its rate, the controller first recalls a single
//! claim. The client then reads the limit and releases all excess claims, and all allotments with
//! the old rate, without waiting for individual recalls. Tested by `tests/it/sdk/reuse.rs` and
//! `reuse_rate.rs`.

use std::sync::Arc;

use super::ReuseCache;
use crate::data::{Found, Plan};

impl ReuseCache {
    /// Reads the limits of a recalled claim's pool, and releases any other claims that exceed their
    /// capacity.
    pub(super) fn release_surplus(self: &Arc<Self>, plan: &Plan) {
        let Some(pool) = plan.pool.clone() else {
            return self.release_stale_allotments(plan);
        };
        if !self.pools().begin_surplus_check(&pool) {
            return;
        }
        let (cache, wanted) = (Arc::clone(self), plan.wanted());
        let each = plan.spec.slots.iter().map(|it| it.slots).max();
        self.engine.spawn(async move {
            let limits = cache.engine.store().limit_statuses(&wanted).await;
            let found = limits.iter().filter_map(|limit| limit.found.as_ref());
            let surplus = found.map(|limit| surplus(limit, each)).max();
            let idle = cache.pools().end_surplus_check(&pool, surplus.unwrap_or(0));
            drop(idle);
        });
    }
}

/// Returns how many claims of `each` slots exceed the limit's capacity, across all clients.
///
/// All claims are surplus if the limit is granting nothing, or if it has `decay`: a rate limit must
/// count every acquisition, so no claim can be reused.
fn surplus(limit: &Found, each: Option<i32>) -> usize {
    if !limit.idle.is_empty() || limit.decay.is_some() {
        return usize::MAX;
    }
    let slots = limit.slots.unwrap_or(i64::MAX);
    let excess = usize::try_from(limit.held.saturating_sub(slots)).unwrap_or(0);
    let each = each.and_then(|each| usize::try_from(each).ok());
    excess.div_ceil(each.unwrap_or(1).max(1))
}
