//! The download budget that periodic relists and sweeps share.
//!
//! All of them use one interval: the time in which the budget pays for one round, at the size that
//! each list had when it last ran.
//!
//! Safety does not depend on these lists, but a lost deletion blocks its slots for one interval.
//! They read the server's cache, so they repair its own losses only if they reach another server.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::info;

use crate::controller::config::{LIST_BYTES_PER_HOUR, RELIST_INTERVAL};
use crate::controller::transport::Kind;
use crate::ledger::Name;

const MILLISECONDS_PER_HOUR: u64 = 3_600_000;

/// A list that runs once per round.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::controller) enum BudgetedList {
    /// The relist of one kind, in one namespace or cluster-wide.
    Relist(Kind, Option<Name>),
    Sweep,
}

/// The latest size of each list, in bytes. Clones share one budget.
#[derive(Clone, Default)]
pub(in crate::controller) struct ListBudget(Arc<Mutex<BTreeMap<BudgetedList, u64>>>);

impl ListBudget {
    pub(in crate::controller) fn record(&self, list: BudgetedList, bytes: u64) {
        let previous_minutes = self.interval_minutes();
        self.sizes().insert(list, bytes);

        let interval_minutes = self.interval_minutes();
        if interval_minutes != previous_minutes {
            info!(
                interval_minutes,
                "adjusted the interval of relists and sweeps to their size"
            );
        }
    }

    fn interval_minutes(&self) -> u64 {
        self.interval().max(RELIST_INTERVAL).as_secs() / 60
    }

    /// Returns the shortest interval between rounds that fits the budget.
    pub(in crate::controller) fn interval(&self) -> Duration {
        time_to_afford(self.sizes().values().sum())
    }

    fn sizes(&self) -> MutexGuard<'_, BTreeMap<BudgetedList, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the time in which the budget pays for `bytes`.
pub(in crate::controller) fn time_to_afford(bytes: u64) -> Duration {
    Duration::from_millis(bytes.saturating_mul(MILLISECONDS_PER_HOUR) / LIST_BYTES_PER_HOUR)
}
