//! Parser for rates such as `100/min`, shared by the CLI and the SDKs.
//!
//! A rate is a number, `/` and a period. The period is a unit with an optional count (`s`,
//! `minute`, `15s`, `2 days`) or a [duration](crate::duration) (`1h30m`).
//! `tests/data/cases/spellings.json` has the test cases.

use std::str::FromStr;
use std::time::Duration;

use crate::duration::parse_duration;
use crate::spec::{Decay, MAX_SECONDS, MAX_SLOTS};

/// The maximum length of a rate, in bytes.
pub const MAX_RATE_LENGTH: usize = 64;
/// The maximum number of digits after the decimal point.
const MAX_DECIMALS: usize = 6;
/// The spellings of each unit, and its length in seconds.
const UNITS: [(&[&str], u64); 4] = [
    (&["s", "sec", "second", "seconds"], 1),
    (&["m", "min", "minute", "minutes"], 60),
    (&["h", "hr", "hour", "hours"], 3_600),
    (&["d", "day", "days"], 86_400),
];

/// A whole number of slots in a whole number of seconds. `0.5/s` is one slot in two seconds.
///
/// ```
/// let rate: sluice_api::Rate = "100/min".parse()?;
/// assert_eq!((rate.slots(), rate.period().as_secs()), (100, 60));
/// # Ok::<(), sluice_api::BadRate>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    slots: u32,
    seconds: u32,
}

/// An error from parsing a rate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadRate {
    /// The syntax is invalid.
    #[error("expected N/TIME, such as 5/s, 100/min, 0.5/s or 10/15s")]
    Form,
    /// The number or the period is zero.
    #[error("the number and the period must be greater than 0")]
    Zero,
    /// The period has a fraction of a second.
    #[error("the period must be in whole seconds; for one slot in 500ms, write 2/s")]
    Fraction,
    /// A limit cannot store the rate.
    #[error(
        "out of range: expected at most {MAX_SLOTS} slots in a period of at most one day, and at least one slot a day"
    )]
    Range,
}

impl Rate {
    /// Returns the number of slots in each period.
    pub fn slots(self) -> u32 {
        self.slots
    }

    /// Returns the period.
    pub fn period(self) -> Duration {
        Duration::from_secs(self.seconds.into())
    }

    /// Converts the rate to a limit's `spec.decay`. It is reduced only if it would not fit otherwise.
    pub fn decay(self) -> Result<Decay, BadRate> {
        let divided_by = |divisor: u64| {
            let part = |value: u32, most: i32| {
                i32::try_from(u64::from(value) / divisor)
                    .ok()
                    .filter(|value| *value <= most)
            };
            Some(Decay {
                slots: part(self.slots, MAX_SLOTS)?,
                per_seconds: part(self.seconds, MAX_SECONDS)?,
            })
        };

        let reduced = || divided_by(gcd(self.slots.into(), self.seconds.into()));
        divided_by(1).or_else(reduced).ok_or(BadRate::Range)
    }
}

impl FromStr for Rate {
    type Err = BadRate;

    fn from_str(text: &str) -> Result<Self, BadRate> {
        if text.len() > MAX_RATE_LENGTH {
            return Err(BadRate::Form);
        }

        let (number, period) = text.split_once('/').ok_or(BadRate::Form)?;
        let (numerator, denominator) = parse_decimal(number.trim())?;
        let seconds = parse_period(period.trim())?;
        if numerator == 0 || seconds == 0 {
            return Err(BadRate::Zero);
        }

        let divisor = gcd(numerator, denominator);
        let fit = |value: u64| u32::try_from(value).map_err(|_| BadRate::Range);
        Ok(Self {
            slots: fit(numerator / divisor)?,
            seconds: fit(seconds.saturating_mul(denominator / divisor))?,
        })
    }
}

/// Parses a number such as `2.5` into a numerator and a denominator.
fn parse_decimal(text: &str) -> Result<(u64, u64), BadRate> {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, "0"));
    if !is_number(whole) || !is_number(decimals) || decimals.len() > MAX_DECIMALS {
        return Err(BadRate::Form);
    }

    let numerator = format!("{whole}{decimals}").parse();
    let denominator = decimals.bytes().map(|_| 10).product();
    Ok((numerator.map_err(|_| BadRate::Range)?, denominator))
}

/// Parses a period into seconds.
fn parse_period(text: &str) -> Result<u64, BadRate> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (count, unit) = text.split_at(digits);
    if let Some((_, seconds)) = UNITS
        .iter()
        .find(|(spellings, _)| spellings.contains(&unit.trim_start()))
    {
        let count: u64 = match count {
            "" => 1,
            count => count.parse().map_err(|_| BadRate::Range)?,
        };
        return Ok(count.saturating_mul(*seconds));
    }

    let period = parse_duration(text).map_err(|_| BadRate::Form)?;
    match period.subsec_nanos() {
        0 => Ok(period.as_secs()),
        _ => Err(BadRate::Fraction),
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn gcd(one: u64, other: u64) -> u64 {
    match other {
        0 => one,
        _ => gcd(other, one % other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn conversion_to_decay_preserves_the_rate(text in "[0-9]{1,21}(\\.[0-9]{0,7})?/[0-9]{0,21}(s|min|d|ms|é)") {
            if let Ok(rate) = text.parse::<Rate>() && let Ok(decay) = rate.decay() {
                prop_assert_eq!(
                    i64::from(decay.slots) * i64::from(rate.seconds),
                    i64::from(rate.slots) * i64::from(decay.per_seconds)
                );
            }
        }
    }
}
