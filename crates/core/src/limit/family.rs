//! Results that the leader caches for a family. No grant depends on them.

use super::{FamilyTotals, Limit};
use crate::data::Tick;
use crate::data::bounds::FAMILY_TOTALS_INTERVAL;

/// Additional state of a family.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct FamilyState {
    /// The latest totals, and when they expire.
    totals: Option<(FamilyTotals, Tick)>,
    can_replace_workers: bool,
    /// The generation whose unmatched setting has been reported.
    reported_generation: Option<i64>,
}

impl Limit {
    /// Returns the totals and their expiry, unless they must be computed again.
    pub(crate) fn cached_totals(&self, now: Tick) -> Option<(FamilyTotals, Tick)> {
        self.family.totals.filter(|(_, expiry)| *expiry > now)
    }

    /// Caches the totals, which bounds the rate of their writes.
    pub(crate) fn record_totals(&mut self, totals: FamilyTotals, now: Tick) {
        self.family.totals = Some((totals, now.after(FAMILY_TOTALS_INTERVAL)));
    }

    /// Returns `true` if every waiting worker can replace an idle one, so its wait is transient.
    pub(super) fn can_replace_workers(&self) -> bool {
        self.family.can_replace_workers
    }

    /// Sets [`can_replace_workers`](Self::can_replace_workers). Returns `true` if it changed.
    pub(crate) fn set_can_replace_workers(&mut self, can_replace: bool) -> bool {
        std::mem::replace(&mut self.family.can_replace_workers, can_replace) != can_replace
    }

    /// Returns the warning about an unmatched setting, unless it has been reported.
    pub(crate) fn unreported_setting(&self) -> Option<&str> {
        let object = self.object()?;
        let is_new = self.family.reported_generation != Some(object.generation);
        if is_new {
            object.unmatched_setting.as_deref()
        } else {
            None
        }
    }

    /// Records that the unmatched setting of this generation has been reported.
    pub(crate) fn mark_setting_reported(&mut self) {
        self.family.reported_generation = self.object().map(|object| object.generation);
    }
}
