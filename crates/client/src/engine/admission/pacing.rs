//! Paces the claims of identical try-once requests, called *probes*, by the controller's last decision on one.
//!
//! A refusal answers every request that began before its probe was sent. On a full limit, a few probes per second
//! therefore serve any number of requests, and more would only load the API server when the application is overloaded.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::demand::Demand;

/// The interval between probes after a refusal. They may overlap.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(150);
/// The number of concurrent probes before the first decision.
pub(super) const FIRST_PROBES_MAX: usize = 6;
/// The number of demands whose last decision is remembered.
const DECISIONS_MAX: usize = 1_024;

/// When a demand may start a probe. Times are readings of the monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    /// While it has fewer than [`FIRST_PROBES_MAX`], because none has been decided.
    Undecided,
    /// Whenever its windows have a position, because the last one was granted.
    Unlimited,
    /// From this time on, because the last one was refused.
    NotBefore(Duration),
}

#[derive(Debug, Default)]
pub(super) struct Pacing(BTreeMap<Arc<Demand>, Pace>);

impl Pacing {
    pub(super) fn of(&self, demand: &Demand) -> Pace {
        self.0.get(demand).copied().unwrap_or(Pace::Undecided)
    }

    pub(super) fn on_probe(&mut self, demand: &Demand, now: Duration) {
        if let Some(Pace::NotBefore(next)) = self.0.get_mut(demand) {
            *next = now + PROBE_INTERVAL;
        }
    }

    pub(super) fn on_refusal(&mut self, demand: &Arc<Demand>, probed_at: Duration) {
        if !matches!(self.of(demand), Pace::NotBefore(_)) {
            self.set(demand, Pace::NotBefore(probed_at + PROBE_INTERVAL));
        }
    }

    pub(super) fn on_grant(&mut self, demand: &Arc<Demand>) {
        self.set(demand, Pace::Unlimited);
    }

    fn set(&mut self, demand: &Arc<Demand>, pace: Pace) {
        // A demand that is forgotten only starts a few more probes.
        if self.0.len() >= DECISIONS_MAX && !self.0.contains_key(demand) {
            self.0.pop_first();
        }
        self.0.insert(Arc::clone(demand), pace);
    }
}
