//! The consumed slots of a rate limit: "a limit with `spec.decay` is a token bucket"
//! (rate-limits.md).

use crate::manifests::Limit;
use crate::verdict::Estimate;

/// Absorbs the rounding errors of floating-point arithmetic, in slots.
const EPSILON: f64 = 1e-6;

/// Bounds on the slots that are consumed and not yet refilled.
#[derive(Clone, Copy, Default)]
pub(crate) struct Bucket {
    at_least: f64,
    at_most: f64,
}

impl Bucket {
    pub(crate) fn consume(&mut self, slots: u64, is_certain: bool) {
        self.at_most += slots as f64;
        if is_certain {
            self.at_least += slots as f64;
        }
    }

    /// Refills the bucket. A failover can delay the refill, so the upper bound falls half as fast.
    pub(crate) fn refill(&mut self, limit: Option<Limit<'_>>, seconds: u64) {
        let rate = limit.and_then(Limit::refill_rate);
        let refilled = rate.unwrap_or(0.0) * seconds as f64;
        self.at_most = (self.at_most - refilled / 2.0).max(0.0);

        // "While it is unset, they are remembered", except by a worker, whose limit may be deleted.
        let remembered = match limit {
            Some(limit) if rate.is_some() || limit.worker.is_none() => limit.slots as f64,
            _ => 0.0,
        };
        self.at_least = (self.at_least.min(remembered) - refilled).max(0.0);
    }

    /// Returns the slots that are not free.
    pub(crate) fn consumed(self, estimate: Estimate) -> u64 {
        let level = match estimate {
            Estimate::AtLeast => self.at_least - EPSILON,
            Estimate::AtMost => self.at_most,
        };
        level.ceil() as u64
    }
}
