//! Gives claims back immediately when their limit has no room for them any more.
//!
//! When a limit is paused or made smaller, or its rate changes, the controller first asks a program for one claim. The
//! program then reads the limit. It gives back all claims that the limit has no room for, and all parts of the old rate,
//! before the controller asks for each of them. Tested by `tests/it/sdk/reuse.rs` and `reuse_rate.rs`.

use std::sync::Arc;

use super::Kept;
use crate::data::{Found, Plan};

impl Kept {
    /// The controller asked for a claim of this pool. Reads the limit, to find out how many others have to go too.
    pub(super) fn look_for_surplus(self: &Arc<Self>, plan: &Plan) {
        let Some(pool) = plan.pool.clone() else {
            return self.look_for_old_parts(plan);
        };
        if !self.shelf().begin_look(&pool) {
            return;
        }
        let (kept, wanted) = (Arc::clone(self), plan.wanted());
        let each = plan.spec.slots.iter().map(|it| it.slots).max();
        self.engine.spawn(async move {
            let limits = kept.engine.store().limit_statuses(&wanted).await;
            let found = limits.iter().filter_map(|limit| limit.found.as_ref());
            let surplus = found.map(|limit| surplus(limit, each)).max();
            let idle = kept.shelf().end_look(&pool, surplus.unwrap_or(0));
            drop(idle);
        });
    }
}

/// How many claims of `each` slots the limit has no room for, counted over all programs. All of them if the limit grants
/// nothing, or if its slots come back with time: then each acquisition has to be counted, so no claim is reused.
fn surplus(limit: &Found, each: Option<i32>) -> usize {
    if !limit.idle.is_empty() || limit.decay.is_some() {
        return usize::MAX;
    }
    let slots = limit.slots.unwrap_or(i64::MAX);
    let excess = usize::try_from(limit.held.saturating_sub(slots)).unwrap_or(0);
    let each = each.and_then(|each| usize::try_from(each).ok());
    excess.div_ceil(each.unwrap_or(1).max(1))
}
