//! Parser for Gateway API durations (GEP-2257), such as `1h30m`.
//!
//! A duration is up to four pairs of a number and a unit (`h`, `m`, `s`, `ms`). It must be longer
//! than 0s and at most [`MAX_DURATION`]. The parser never panics and reads a bounded number of
//! characters. `tests/data/cases/annotations.yaml` has more test cases.
//!
//! kube's `Duration` accepts signs and fractions, which the admission policies deny.

use std::time::Duration;

/// The maximum duration: 365 days.
pub const MAX_DURATION: Duration = Duration::from_secs(365 * 24 * 3600);

const MAX_PAIRS: usize = 4;
const MAX_DIGITS: usize = 5;

/// An error from parsing a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadDuration {
    /// A number has no unit.
    #[error("needs a unit, as in {number}s")]
    Unit {
        /// The number without a unit.
        number: u64,
    },
    /// The syntax is invalid.
    #[error(
        "expected up to four numbers of at most five digits, each with a unit h, m, s or ms, such as 1h30m"
    )]
    Form,
    /// The duration is zero.
    #[error("must be longer than 0s")]
    Zero,
    /// The duration exceeds [`MAX_DURATION`].
    #[error("must be at most 8760h (365 days)")]
    TooLong,
}

/// Parses a duration.
pub fn parse_duration(text: &str) -> Result<Duration, BadDuration> {
    let mut rest = text;
    let mut total = Duration::ZERO;
    for _ in 0..MAX_PAIRS {
        if rest.is_empty() {
            break;
        }

        let digits = rest
            .bytes()
            .take_while(u8::is_ascii_digit)
            .take(MAX_DIGITS + 1)
            .count();
        if digits == 0 || digits > MAX_DIGITS {
            return Err(BadDuration::Form);
        }

        let (number, suffix) = rest.split_at(digits);
        let number: u64 = number.parse().map_err(|_| BadDuration::Form)?;
        if suffix.is_empty() {
            return Err(BadDuration::Unit { number });
        }
        let (milliseconds, after) = parse_unit(suffix).ok_or(BadDuration::Form)?;

        // Cannot overflow: the sum is at most 4 * 99999 hours.
        total = total.saturating_add(Duration::from_millis(number.saturating_mul(milliseconds)));
        rest = after;
    }

    if text.is_empty() || !rest.is_empty() {
        return Err(BadDuration::Form);
    }
    match total {
        Duration::ZERO => Err(BadDuration::Zero),
        total if total > MAX_DURATION => Err(BadDuration::TooLong),
        total => Ok(total),
    }
}

/// Parses a timeout: a duration, or zero with or without a unit.
pub fn parse_timeout(text: &str) -> Result<Duration, BadDuration> {
    match parse_duration(text) {
        Err(BadDuration::Zero) => Ok(Duration::ZERO),
        Err(_) if text == "0" => Ok(Duration::ZERO),
        parsed => parsed,
    }
}

/// Parses a leading unit. Returns its length in milliseconds and the remaining input.
fn parse_unit(text: &str) -> Option<(u64, &str)> {
    const UNITS: [(&str, u64); 4] = [("ms", 1), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];
    UNITS
        .iter()
        .find_map(|(name, milliseconds)| Some((*milliseconds, text.strip_prefix(name)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn duration_components_add_up() {
        assert_eq!(parse_duration("1h30m"), Ok(Duration::from_secs(5400)));
        assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_duration("1m1ms"), Ok(Duration::from_millis(60_001)));
        assert_eq!(parse_duration("8760h"), Ok(MAX_DURATION));
        assert_eq!(parse_duration("8760h1ms"), Err(BadDuration::TooLong));
        assert_eq!(parse_duration("0h0s"), Err(BadDuration::Zero));
        let bare = parse_duration("10").unwrap_err().to_string();
        assert_eq!(bare, "needs a unit, as in 10s");
    }

    proptest! {
        #[test]
        fn parsing_a_duration_never_panics(text in any::<String>()) {
            let _ = parse_duration(&text);
        }

        #[test]
        fn random_duration_components_add_up(h in 0u64..99, m in 0u64..99, s in 1u64..99) {
            let parsed = parse_duration(&format!("{h}h{m}m{s}s"));
            prop_assert_eq!(parsed, Ok(Duration::from_secs(h * 3600 + m * 60 + s)));
        }
    }
}
