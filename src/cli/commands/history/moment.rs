//! Parses the values of `--at` and `--since`.

use std::time::Duration;

use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};

use crate::api::duration::parse_duration;
use crate::ledger::Micros;

/// A time as the user wrote it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Moment {
    Exact(Timestamp),
    Local(DateTime),
    /// The last occurrence of a local time before the input ends.
    TimeOfDay(Time),
    Ago(Duration),
}

/// The reason why a time is invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum InvalidMoment {
    #[error(
        "expected a local time such as 03:00 or \"2026-12-24 03:00\", an RFC 3339 time such as 2026-12-24T03:00:00Z, or an age such as 2h"
    )]
    Syntax,
    #[error(
        "the local time {0} is skipped or repeated by a clock change; add its UTC offset, as in {0}+01:00"
    )]
    Ambiguous(DateTime),
    #[error("the time is out of range; specify a time after 1970")]
    Range,
}

impl std::str::FromStr for Moment {
    type Err = InvalidMoment;

    fn from_str(text: &str) -> Result<Self, InvalidMoment> {
        // The parsers for local times ignore an offset, and read `12` as a time of day.
        let is_clock = |it: &str| {
            it.contains(':')
                && it
                    .bytes()
                    .all(|it| it.is_ascii_digit() || b":.".contains(&it))
        };
        let padded = |it: &str| match it.find(':') {
            Some(1) => format!("0{it}"),
            _ => it.to_owned(),
        };
        let (date, clock) = text.split_once(['T', ' ']).unwrap_or((text, "00:00"));
        let moment = if let Ok(time) = text.parse() {
            Some(Self::Exact(time))
        } else if is_clock(text) {
            padded(text).parse().ok().map(Self::TimeOfDay)
        } else if date.contains('-') && is_clock(clock) {
            let local = format!("{date}T{}", padded(clock));
            local.parse().ok().map(Self::Local)
        } else if text.ends_with(|it: char| it.is_ascii_alphabetic()) {
            parse_duration(text).ok().map(Self::Ago)
        } else {
            None
        };
        moment.ok_or(InvalidMoment::Syntax)
    }
}

impl Moment {
    /// Returns the instant, given the time of the input's last line.
    pub(super) fn resolve(
        self,
        zone: &TimeZone,
        now: Timestamp,
        input_end: Micros,
    ) -> Result<Micros, InvalidMoment> {
        let in_zone = |local: DateTime| {
            let time = zone.to_ambiguous_timestamp(local).unambiguous();
            time.map_err(|_| InvalidMoment::Ambiguous(local))
        };
        let time = match self {
            Self::Exact(time) => time,
            Self::Local(local) => in_zone(local)?,
            Self::Ago(age) => now.checked_sub(age).map_err(|_| InvalidMoment::Range)?,
            Self::TimeOfDay(time) => {
                let end = zone.to_datetime(timestamp(input_end));
                let local = end.date().to_datetime(time);
                in_zone(local.saturating_sub(i64::from(local > end).days()))?
            }
        };
        let micros = u64::try_from(time.as_microsecond());
        micros.map(Micros).map_err(|_| InvalidMoment::Range)
    }
}

/// Converts a time of the ledger.
pub(super) fn timestamp(time: Micros) -> Timestamp {
    let micros = i64::try_from(time.0).unwrap_or(i64::MAX);
    Timestamp::from_microsecond(micros).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(text: &str) -> Result<String, InvalidMoment> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now: Timestamp = "2026-12-30T12:00:00Z".parse().unwrap();
        let end: Timestamp = "2026-12-26T08:00:00Z".parse().unwrap();
        let end = Micros(end.as_microsecond().try_into().unwrap());
        let time = text.parse::<Moment>()?.resolve(&zone, now, end)?;
        Ok(timestamp(time).to_string())
    }

    #[test]
    fn times_are_local_unless_they_have_an_offset() {
        for (text, expected) in [
            ("03:00", "2026-12-26T02:00:00Z"),
            ("3:00:15", "2026-12-26T02:00:15Z"),
            ("09:00", "2026-12-26T08:00:00Z"),
            ("09:01", "2026-12-25T08:01:00Z"),
            ("2026-07-01", "2026-06-30T22:00:00Z"),
            ("2026-12-24 3:00", "2026-12-24T02:00:00Z"),
            ("2026-12-24T03:00", "2026-12-24T02:00:00Z"),
            ("2026-12-24T03:00:00Z", "2026-12-24T03:00:00Z"),
            ("2026-10-25T02:30:00+01:00", "2026-10-25T01:30:00Z"),
            ("90m", "2026-12-30T10:30:00Z"),
        ] {
            assert_eq!(resolve(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_invalid_times_are_rejected() {
        for text in [
            "",
            "3",
            "0300",
            "25:00",
            "03:00-05",
            "03:00Z",
            "3pm",
            "12/01/2026",
        ] {
            assert_eq!(resolve(text), Err(InvalidMoment::Syntax), "{text}");
        }
        for text in ["2026-10-25 02:30", "2026-03-29 02:30"] {
            assert!(matches!(resolve(text), Err(InvalidMoment::Ambiguous(_))));
        }
        assert_eq!(resolve("1969-01-01"), Err(InvalidMoment::Range));
    }
}
