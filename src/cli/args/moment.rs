//! Parses points in time: the values of `--at`, `--since` and `--until`.

use std::time::Duration;

use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};

use crate::api::duration::parse_duration;
use crate::cli::error::CliError;
use crate::cli::output::format::timestamp;
use crate::client::convert;
use crate::ledger::Micros;

/// A time as the user wrote it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    Exact(Timestamp),
    /// A local time, with the abbreviation of its zone if one was given.
    Local(DateTime, Option<String>),
    TimeOfDay(Time),
    Ago(Duration),
}

/// The day that a time without a date refers to.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Occurrence {
    LastUntil(Micros),
    Next,
}

/// The reason why a time is invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum InvalidMoment {
    #[error(
        "expected a local time such as 03:00 or \"2026-12-24 03:00\", an RFC 3339 time such as \
         2026-12-24T03:00:00Z, or an age such as 2h or 1d"
    )]
    Syntax,
    #[error(
        "the local time {0} is skipped or repeated by a clock change; add its UTC offset, as in {1} or {2}"
    )]
    Ambiguous(DateTime, String, String),
    #[error("{0} is not the local time zone at that time; set TZ, or use an RFC 3339 time")]
    Zone(String),
    #[error("the time is out of range; specify a time after 1970")]
    Range,
}

impl From<InvalidMoment> for CliError {
    fn from(error: InvalidMoment) -> Self {
        Self::Usage(format!("invalid time: {error}"))
    }
}

impl std::str::FromStr for Moment {
    type Err = InvalidMoment;

    fn from_str(text: &str) -> Result<Self, InvalidMoment> {
        // The parsers for local times ignore an offset, and read `12` as a time of day.
        let is_clock = |part: &str| {
            part.contains(':')
                && part
                    .bytes()
                    .all(|byte| byte.is_ascii_digit() || b":.".contains(&byte))
        };
        let padded = |clock: &str| match clock.find(':') {
            Some(1) => format!("0{clock}"),
            _ => clock.to_owned(),
        };

        let (date, rest) = text.split_once(['T', ' ']).unwrap_or((text, "00:00"));
        let (clock, zone) = match rest.split_once(' ') {
            Some((clock, zone)) => (clock, Some(zone.to_owned())),
            None => (rest, None),
        };

        let moment = if let Ok(time) = text.parse() {
            Some(Self::Exact(time))
        } else if is_clock(text) {
            padded(text).parse().ok().map(Self::TimeOfDay)
        } else if date.contains('-') && is_clock(clock) {
            format!("{date}T{}", padded(clock))
                .parse()
                .ok()
                .map(|local| Self::Local(local, zone))
        } else if text.ends_with(|last: char| last.is_ascii_alphabetic()) {
            parse_age(text).map(Self::Ago)
        } else {
            None
        };
        moment.ok_or(InvalidMoment::Syntax)
    }
}

/// Parses a duration that may start with a number of days.
fn parse_age(text: &str) -> Option<Duration> {
    let Some((days, rest)) = text.split_once('d') else {
        return parse_duration(text).ok();
    };

    let days = Duration::from_secs(u64::from(days.parse::<u16>().ok()?) * 86_400);
    match rest {
        "" => Some(days),
        rest => Some(days + parse_duration(rest).ok()?),
    }
}

impl Moment {
    /// Returns the instant in the user's time zone.
    pub(crate) fn resolve(
        &self,
        zone: &TimeZone,
        now: Timestamp,
        occurrence: Occurrence,
    ) -> Result<Micros, InvalidMoment> {
        let time = match (self, occurrence) {
            (Self::Exact(time), _) => *time,
            (Self::Local(local, abbreviation), _) => {
                in_zone(*local, abbreviation.as_deref(), zone)?
            }
            (Self::Ago(age), _) => now.checked_sub(*age).map_err(|_| InvalidMoment::Range)?,
            (Self::TimeOfDay(time), Occurrence::LastUntil(end)) => {
                let end = zone.to_datetime(timestamp(end));
                let local = end.date().to_datetime(*time);
                let local = local.saturating_sub(i64::from(local > end).days());
                in_zone(local, None, zone)?
            }
            (Self::TimeOfDay(time), Occurrence::Next) => {
                let now = zone.to_datetime(now);
                let local = now.date().to_datetime(*time);
                let local = local.saturating_add(i64::from(local <= now).days());
                in_zone(local, None, zone)?
            }
        };

        convert::micros(time).ok_or(InvalidMoment::Range)
    }
}

fn in_zone(
    local: DateTime,
    abbreviation: Option<&str>,
    zone: &TimeZone,
) -> Result<Timestamp, InvalidMoment> {
    let zone = match abbreviation {
        Some("UTC") => &TimeZone::UTC,
        _ => zone,
    };
    let ambiguous = zone.to_ambiguous_zoned(local);
    let (Ok(earlier), Ok(later)) = (ambiguous.clone().earlier(), ambiguous.later()) else {
        return Err(InvalidMoment::Range);
    };

    match abbreviation {
        Some(name) => {
            let found = [earlier, later]
                .into_iter()
                .find(|time| time.strftime("%Z").to_string() == name)
                .ok_or_else(|| InvalidMoment::Zone(name.to_owned()))?;
            Ok(found.timestamp())
        }
        None if earlier == later => Ok(earlier.timestamp()),
        None => {
            let [earlier, later] =
                [earlier, later].map(|time| format!("{local}{}", time.strftime("%:z")));
            Err(InvalidMoment::Ambiguous(local, earlier, later))
        }
    }
}

/// Returns the user's time zone. An unknown `TZ` is an error, because every time would be wrong.
pub(crate) fn local_zone() -> Result<TimeZone, CliError> {
    match (TimeZone::try_system(), std::env::var_os("TZ")) {
        (Ok(zone), _) => Ok(zone),
        (Err(_), None) => Ok(TimeZone::UTC),
        (Err(_), Some(name)) => Err(CliError::Usage(format!(
            "unknown time zone TZ={}; set TZ to a zone that this system knows, such as Europe/Berlin or UTC",
            name.display()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(text: &str) -> Result<String, InvalidMoment> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now: Timestamp = "2026-12-30T12:00:00Z".parse().unwrap();
        let end: Timestamp = "2026-12-26T08:00:00Z".parse().unwrap();
        let end = Micros(end.as_microsecond().try_into().unwrap());
        let time = text
            .parse::<Moment>()?
            .resolve(&zone, now, Occurrence::LastUntil(end))?;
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
            ("2026-10-25 02:30:00 CEST", "2026-10-25T00:30:00Z"),
            ("2026-10-25 02:30:00 CET", "2026-10-25T01:30:00Z"),
            ("2026-10-25 02:30:00 UTC", "2026-10-25T02:30:00Z"),
            ("90m", "2026-12-30T10:30:00Z"),
            ("1d", "2026-12-29T12:00:00Z"),
            ("2d6h", "2026-12-28T06:00:00Z"),
        ] {
            assert_eq!(resolve(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn next_occurrence_is_in_the_future() {
        let now: Timestamp = "2026-12-30T12:00:00Z".parse().unwrap();
        for (text, expected) in [
            ("18:00", "2026-12-30T18:00:00Z"),
            ("12:00", "2026-12-31T12:00:00Z"),
        ] {
            let moment: Moment = text.parse().unwrap();
            let time = moment.resolve(&TimeZone::UTC, now, Occurrence::Next);
            assert_eq!(timestamp(time.unwrap()).to_string(), expected);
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
            let Err(InvalidMoment::Ambiguous(_, first, second)) = resolve(text) else {
                panic!("{text} is accepted");
            };
            let mut offsets = [first, second].map(|it| it[19..].to_owned());
            offsets.sort();
            assert_eq!(offsets, ["+01:00", "+02:00"]);
        }
        let other_zone = resolve("2026-12-24 03:00 EST");
        assert_eq!(other_zone, Err(InvalidMoment::Zone("EST".to_owned())));
        assert_eq!(resolve("1969-01-01"), Err(InvalidMoment::Range));
    }
}
