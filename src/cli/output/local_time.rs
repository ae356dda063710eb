//! Formats times in the user's time zone (`TZ`, or that of the system).

use jiff::Zoned;
use jiff::tz::TimeZone;

use super::format::timestamp;
use crate::ledger::{Micros, Span};

/// The distance from now within which a time is displayed with seconds.
const SECONDS_WITHIN: Span = Span::seconds(600);

/// Formats a time for a reader at `now`: `18:04 CET`, with the date if that is not today, and with
/// seconds if the time is less than ten minutes away.
pub(crate) fn format(at: Micros, now: Micros) -> String {
    format_in(&TimeZone::system(), at, now)
}

fn format_in(zone: &TimeZone, at: Micros, now: Micros) -> String {
    let local = zoned(zone, at);
    let date = if local.date() == zoned(zone, now).date() {
        ""
    } else {
        "%Y-%m-%d "
    };
    let seconds = if at.since(now).max(now.since(at)) < SECONDS_WITHIN {
        ":%S"
    } else {
        ""
    };

    let pattern = format!("{date}%H:%M{seconds} %Z");
    local.strftime(&pattern).to_string()
}

fn zoned(zone: &TimeZone, at: Micros) -> Zoned {
    timestamp(at).to_zoned(zone.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::fixtures::NOW;

    #[test]
    fn time_precision_depends_on_distance_from_now() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        for (seconds, expected) in [
            (45, "11:10:45 CET"),
            (-45, "11:09:15 CET"),
            (4 * 3_600, "15:10 CET"),
            // In UTC, this is still the same day.
            (13 * 3_600, "2026-11-22 00:10 CET"),
            (-40 * 86_400, "2026-10-12 12:10 CEST"),
        ] {
            let at = Micros(NOW.0.saturating_add_signed(seconds * 1_000_000));
            assert_eq!(format_in(&zone, at, NOW), expected);
        }
    }
}
