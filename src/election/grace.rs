//! The grace period that follows a gap in which no process had a mandate.
//!
//! An outage that blocks the leader's renewals may also block those of claims. Every replica derives
//! the gaps from the Lease, so a grace period survives a takeover.

use std::time::Duration;

use super::timing::Mono;

/// The longest grace period. Clients retry a renewal several times within it.
const GRACE_MAX: Duration = Duration::from_secs(30);

/// Tracks the gaps between versions of the Lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Grace {
    /// When the mandate of the latest version expires, at the latest.
    mandate_until: Option<Mono>,
    until: Mono,
}

impl Grace {
    /// Handles a new version of the Lease, whose mandate has this length.
    pub(super) fn on_version(&mut self, now: Mono, mandate: Duration) {
        if let Some(expired) = self.mandate_until
            && expired < now
        {
            let gap = now.0.saturating_sub(expired.0);
            self.until = self.until.max(now.after(gap.min(GRACE_MAX)));
        }
        self.mandate_until = Some(now.after(mandate));
    }

    /// Returns the end of the latest grace period.
    pub(super) fn until(&self) -> Mono {
        self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grace_lasts_as_long_as_the_gap_up_to_30_seconds() {
        let second = |second| Mono(Duration::from_secs(second));
        let mut grace = Grace::default();
        for (renewed, expected) in [(100, 0), (101, 0), (111, 119), (114, 119), (900, 930)] {
            grace.on_version(second(renewed), Duration::from_secs(2));
            assert_eq!(grace.until(), second(expected), "renewal at {renewed}");
        }
    }
}
