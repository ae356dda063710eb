//! Formats user input and timestamps for messages.

use crate::data::{Micros, Span};

const SECONDS_PER_DAY: u64 = 86_400;
/// The last second that RFC 3339 can represent: the end of the year 9999.
const SECONDS_MAX: u64 = 253_402_300_799;

/// Returns user input in double quotes, escaped, and truncated once it has reached `bytes_max`.
pub(super) fn quoted(input: &str, bytes_max: usize) -> String {
    let mut text = String::new();
    for character in input.chars() {
        if text.len() >= bytes_max {
            text.push_str("...");
            break;
        }
        match character {
            '\'' => text.push(character),
            _ => text.extend(character.escape_debug()),
        }
    }
    format!("\"{text}\"")
}

/// Formats a time as RFC 3339, in UTC and whole seconds.
pub(super) fn timestamp(at: Micros) -> String {
    let seconds = (at.0 / 1_000_000).min(SECONDS_MAX);

    let mut year = 1970_u64;
    let mut days = seconds / SECONDS_PER_DAY;
    while let Some(rest) = days.checked_sub(if is_leap(year) { 366 } else { 365 }) {
        year = year.saturating_add(1);
        days = rest;
    }

    let february = if is_leap(year) { 29 } else { 28 };
    let mut month = 1_u8;
    for length in [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30] {
        let Some(rest) = days.checked_sub(length) else {
            break;
        };
        month = month.saturating_add(1);
        days = rest;
    }

    let day = days.saturating_add(1);
    let hour = seconds / 3600 % 24;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
}

/// Formats whole seconds in the largest unit that is exact, such as `90s`, `10m` or `2h`.
pub(super) fn duration(span: Span) -> String {
    match span.0 / 1000 {
        seconds if seconds > 0 && seconds % 3600 == 0 => format!("{}h", seconds / 3600),
        seconds if seconds > 0 && seconds % 60 == 0 => format!("{}m", seconds / 60),
        seconds => format!("{seconds}s"),
    }
}

fn is_leap(year: u64) -> bool {
    (year.is_multiple_of(4) && !year.is_multiple_of(100)) || year.is_multiple_of(400)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_follow_the_calendar() {
        for (seconds, expected) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_868_799, "2000-02-29T23:59:59Z"),
            (1_735_689_599, "2024-12-31T23:59:59Z"),
            (1_735_689_600, "2025-01-01T00:00:00Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
            (u64::MAX, "9999-12-31T23:59:59Z"),
        ] {
            let at = Micros(seconds.saturating_mul(1_000_000));
            assert_eq!(timestamp(at), expected);
        }
    }
}
