//! The deadlines of a client's back-offs. A state machine without I/O.
//!
//! The client's own takes wait for them, because the ledger learns of a back-off only a round trip
//! later.

use std::collections::HashMap;
use std::time::Duration;

use crate::data::Stamp;

/// The maximum number of limits with a back-off in progress.
const LIMITS_MAX: usize = 1_000;

/// The start and length of each limit's back-off.
#[derive(Debug, Default)]
pub(crate) struct BackOffs(HashMap<String, (Stamp, Duration)>);

/// The result of [`BackOffs::extend`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Extended {
    /// The back-off is new. The caller must hold its claim until [`BackOffs::remove_if_over`]
    /// succeeds.
    New,
    Existing,
    TooManyLimits,
}

impl BackOffs {
    /// Makes the back-off of a limit last for at least `time` from now.
    pub(crate) fn extend(&mut self, limit: &str, time: Duration, now: Stamp) -> Extended {
        if self.0.len() >= LIMITS_MAX && !self.0.contains_key(limit) {
            return Extended::TooManyLimits;
        }

        let time = time.max(self.left(limit, now));
        match self.0.insert(limit.to_owned(), (now, time)) {
            Some(_) => Extended::Existing,
            None => Extended::New,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the remaining time of a limit's back-off, or zero.
    pub(crate) fn left(&self, limit: &str, now: Stamp) -> Duration {
        self.0.get(limit).map_or(Duration::ZERO, |(since, time)| {
            time.saturating_sub(now.at_most_since(*since))
        })
    }

    /// Removes the back-off of a limit if it is over. Otherwise returns its remaining time.
    pub(crate) fn remove_if_over(&mut self, limit: &str, now: Stamp) -> Option<Duration> {
        let left = self.left(limit, now);
        if left.is_zero() {
            self.0.remove(limit);
            return None;
        }
        Some(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_back_offs_overlap() {
        let seconds = Duration::from_secs;
        let at = |time| Stamp {
            monotonic: seconds(time),
            wall: seconds(time),
        };
        let mut back_offs = BackOffs::default();
        assert_eq!(back_offs.extend("a", seconds(10), at(0)), Extended::New);
        assert_eq!(back_offs.extend("a", seconds(1), at(2)), Extended::Existing);
        assert_eq!(back_offs.remove_if_over("a", at(4)), Some(seconds(6)));
        assert_eq!(
            back_offs.extend("a", seconds(10), at(5)),
            Extended::Existing
        );
        assert_eq!(back_offs.left("a", at(10)), seconds(5));
        assert_eq!(back_offs.left("b", at(10)), Duration::ZERO);
        assert_eq!(back_offs.remove_if_over("a", at(15)), None);
        assert_eq!(back_offs.extend("a", seconds(1), at(15)), Extended::New);
    }
}
