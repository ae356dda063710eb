//! Event times and names.
//!
//! `kubectl describe` lists events that have no `lastTimestamp` in the order of their names. Like
//! Kubernetes, Sluice therefore ends each name with the event's time in hexadecimal nanoseconds.
//!
//! A retry has the same name, so a 409 is success. The estimate of the server's clock is a lower
//! bound, so where clocks agree, `SlotsGranted` precedes the scheduler's events.

use std::collections::VecDeque;

use super::config::EVENTS_MAX;
use crate::client::convert;
use crate::ledger::{Epoch, Micros};

/// Maximum length of an object name, in bytes.
const NAME_BYTES_MAX: usize = 253;
/// Length of an event name's suffix: a dot and 16 hex digits.
const SUFFIX_BYTES: usize = 17;
const NANOS_PER_MICRO: u64 = 1_000;

/// The time at which an event occurred, which also identifies it among the events of its object.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EventTime {
    at: Micros,
    term: Epoch,
}

impl EventTime {
    /// Creates the time of an event whose writer is not a leader.
    pub(crate) fn new(at: Micros) -> Self {
        Self { at, term: Epoch(0) }
    }

    /// Returns the event's name, for which `object` is truncated to fit the API's limit.
    pub(crate) fn name(self, object: &str) -> String {
        let prefix = object
            .get(..NAME_BYTES_MAX - SUFFIX_BYTES)
            .unwrap_or(object);
        // The character before the dot must be alphanumeric.
        let prefix = prefix.trim_end_matches(['-', '.']);

        // The term fills the digits below a microsecond, so that two leaders never choose one name.
        let nanos = self
            .at
            .0
            .saturating_mul(NANOS_PER_MICRO)
            .saturating_add(self.term.0 % NANOS_PER_MICRO);
        format!("{prefix}.{nanos:016x}")
    }

    /// Returns the value of `eventTime`.
    pub(crate) fn timestamp(self) -> String {
        format!("{:.6}", convert::timestamp(self.at))
    }
}

/// The times of the latest events, which no further event may have.
///
/// A strictly increasing counter would not do, because a grant is reported with an earlier time.
#[derive(Default)]
pub(super) struct RecentTimes(VecDeque<Micros>);

impl RecentTimes {
    /// Allocates the first unused microsecond from `occurred`, so that the events of one instant
    /// retain their order.
    pub(super) fn allocate(&mut self, occurred: Micros, term: Epoch) -> EventTime {
        let mut at = occurred;
        while self.0.contains(&at) {
            at = Micros(at.0.wrapping_add(1));
        }

        if self.0.len() == EVENTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(at);
        EventTime { at, term }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-15T08:00:00Z.
    const MORNING: u64 = 1_800_000_000_000_000;

    #[test]
    fn name_ends_with_the_time_in_hexadecimal_nanoseconds() {
        let time = EventTime::new(Micros(MORNING));
        assert_eq!(time.name("web"), "web.18fae27693b40000");
        assert_eq!(time.timestamp(), "2027-01-15T08:00:00.000000Z");
    }

    #[test]
    fn names_are_valid_for_any_object_name() {
        let long = |length: usize| "a".repeat(length);
        for (object, retained) in [
            ("pod".to_owned(), 3),
            (long(236), 236),
            (long(253), 236),
            (format!("{}.-{}", long(234), long(17)), 234),
        ] {
            let name = EventTime::new(Micros(MORNING)).name(&object);
            assert_eq!(name.len(), retained + SUFFIX_BYTES, "{name}");
            assert!(
                name.starts_with(&format!("{}.", &object[..retained])),
                "{name}"
            );
        }
    }

    #[test]
    fn names_and_times_are_unique_and_in_the_order_of_occurrence() {
        let mut recent = RecentTimes::default();
        let [first, second, third, earlier, earlier_too] =
            [10, 10, 11, 5, 5].map(|offset| recent.allocate(Micros(MORNING + offset), Epoch(1)));

        let times = [earlier, earlier_too, first, second, third];
        assert!(times.is_sorted_by(|left, right| left.name("web") < right.name("web")));
        assert!(times.is_sorted_by(|left, right| left.timestamp() < right.timestamp()));
    }

    #[test]
    fn successive_leaders_choose_different_names_for_one_instant() {
        let name = |term| {
            RecentTimes::default()
                .allocate(Micros(MORNING), Epoch(term))
                .name("web")
        };
        assert_ne!(name(999), name(1_000));
    }

    #[test]
    fn only_the_latest_times_are_retained() {
        let mut recent = RecentTimes::default();
        for offset in 0..1_000 {
            recent.allocate(Micros(MORNING + offset), Epoch(1));
        }
        assert_eq!(recent.0.len(), EVENTS_MAX);
    }
}
