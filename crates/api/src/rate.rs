//! Rates such as `100/min`, shared by the CLI and the SDKs: their syntax, and the limit that each defines.
//!
//! A rate is a number, `/` and a period. The period is a unit with an optional count (`s`,
//! `minute`, `15s`, `2 days`) or a [duration](crate::duration) (`1h30m`).
//! `tests/data/cases/spellings.json` has the test cases.

use std::str::FromStr;
use std::time::Duration;

use serde::Serialize;

use crate::duration::parse_duration;
use crate::spec::{Decay, MAX_SECONDS, MAX_SLOTS};

/// The maximum length of a rate, in bytes.
pub const MAX_RATE_LENGTH: usize = 64;
/// The number of digits after the decimal point that count. Further digits are dropped.
const DECIMALS: usize = 18;
/// One slot, in the unit of [`Rate::parts`].
const SLOT: u128 = 10_u128.pow(DECIMALS as u32);
/// The shortest period, in seconds, whose number is a quota for any such period.
const QUOTA_SECONDS_MIN: u32 = 60;
/// The spellings of each unit, and its length in seconds.
const UNITS: [(&[&str], u64); 4] = [
    (&["s", "sec", "second", "seconds"], 1),
    (&["m", "min", "minute", "minutes"], 60),
    (&["h", "hr", "hour", "hours"], 3_600),
    (&["d", "day", "days"], 86_400),
];

/// A number of slots, which may be fractional, in a whole number of seconds.
///
/// ```
/// let rate: sluice_api::Rate = "100/min".parse()?;
/// assert_eq!((rate.slots(), rate.period().as_secs()), (100, 60));
/// # Ok::<(), sluice_api::BadRate>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// The number as it was written, times [`SLOT`]. At most `u32::MAX` slots.
    parts: u128,
    seconds: u32,
}

/// The size and refill rate of a rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Bucket {
    /// The burst, as in `spec.slots`.
    pub slots: i32,
    /// The refill rate, as in `spec.decay`.
    pub decay: Decay,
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
    /// Returns the number of slots, rounded up.
    pub fn slots(self) -> u32 {
        u32::try_from(self.parts.div_ceil(SLOT)).unwrap_or(u32::MAX)
    }

    /// Returns the time in which [`slots`](Self::slots) refill: two seconds for `0.5/s`.
    pub fn period(self) -> Duration {
        let rounding = (u128::from(self.slots()) * SLOT) as f64 / self.parts as f64;
        Duration::try_from_secs_f64(f64::from(self.seconds) * rounding).unwrap_or(Duration::MAX)
    }

    /// Returns the number of a rate such as `500/min` or `500/60s`, if it is whole.
    pub fn per_minute(self) -> Option<u32> {
        self.whole_slots().filter(|_| self.seconds == 60)
    }

    /// Converts the rate to a limit's `spec.decay`. It is reduced only if it would not fit
    /// otherwise, and rounded down if that is not enough.
    pub fn decay(self) -> Result<Decay, BadRate> {
        let divisor = gcd(self.parts, SLOT);
        let slots = self.parts / divisor;
        let seconds = u128::from(self.seconds) * (SLOT / divisor);

        let divisor = gcd(slots, seconds);
        exact_decay(slots, seconds)
            .or_else(|| exact_decay(slots / divisor, seconds / divisor))
            .or_else(|| rounded_decay(slots, seconds))
            .ok_or(BadRate::Range)
    }

    /// Returns the limit that admits what the rate says.
    ///
    /// For a period under a minute, the burst is the number, rounded up. For a longer one, exactly
    /// that many single calls can pass in any period, so the burst and the refill share it.
    pub fn bucket(self) -> Result<Bucket, BadRate> {
        let (burst, refill) = match self.whole_slots() {
            _ if self.seconds < QUOTA_SECONDS_MIN => (self.slots(), self),
            Some(quota) => {
                let burst = burst_of_quota(quota);
                // The last slot refills as the period ends, and so belongs to the next one.
                let parts = u128::from(quota - burst + 1) * SLOT;
                (burst, Self { parts, ..self })
            }
            None => (1, self),
        };

        Ok(Bucket {
            slots: within(burst.into(), MAX_SLOTS).ok_or(BadRate::Range)?,
            decay: refill.decay()?,
        })
    }

    fn whole_slots(self) -> Option<u32> {
        self.parts.is_multiple_of(SLOT).then(|| self.slots())
    }
}

/// Returns the burst of a limit that admits `quota` calls in any period.
#[doc(hidden)]
pub fn burst_of_quota(quota: u32) -> u32 {
    (quota / 10).max(1)
}

impl Bucket {
    /// Returns whether this limit admits more calls than `intended` stands for.
    pub fn admits_more_than(self, intended: Self) -> bool {
        let seconds = i64::from(intended.decay.per_seconds);
        if intended.is_quota() {
            return self.most_calls(seconds) > intended.most_calls(seconds);
        }

        let is_faster = i64::from(self.decay.slots) * seconds
            > i64::from(intended.decay.slots) * i64::from(self.decay.per_seconds);
        self.slots > intended.slots || is_faster
    }

    /// Returns whether [`Rate::bucket`] would divide the calls of one period in this way.
    fn is_quota(self) -> bool {
        let seconds = i64::from(self.decay.per_seconds);
        let burst = u32::try_from(self.most_calls(seconds)).map(burst_of_quota);
        seconds >= QUOTA_SECONDS_MIN.into() && burst == u32::try_from(self.slots)
    }

    /// Returns the most single calls that pass in less than `seconds`.
    fn most_calls(self, seconds: i64) -> i64 {
        let refilled = i64::from(self.decay.slots) * seconds - 1;
        i64::from(self.slots) + refilled / i64::from(self.decay.per_seconds.max(1))
    }
}

fn within(value: u128, most: i32) -> Option<i32> {
    i32::try_from(value)
        .ok()
        .filter(|value| (1..=most).contains(value))
}

fn exact_decay(slots: u128, seconds: u128) -> Option<Decay> {
    Some(Decay {
        slots: within(slots, MAX_SLOTS)?,
        per_seconds: within(seconds, MAX_SECONDS)?,
    })
}

/// Returns a slightly slower rate: the whole slots of the longest period that a limit can store,
/// in the whole seconds that they need.
fn rounded_decay(slots: u128, seconds: u128) -> Option<Decay> {
    let longest = (MAX_SLOTS as u128 * seconds / slots).min(MAX_SECONDS as u128);
    let whole = slots * longest / seconds;
    exact_decay(whole, (whole * seconds).div_ceil(slots))
}

impl FromStr for Rate {
    type Err = BadRate;

    fn from_str(text: &str) -> Result<Self, BadRate> {
        if text.len() > MAX_RATE_LENGTH {
            return Err(BadRate::Form);
        }

        let (number, period) = text.split_once('/').ok_or(BadRate::Form)?;
        let parts = parse_decimal(number.trim())?;
        let seconds = parse_period(period.trim())?;
        if parts == 0 || seconds == 0 {
            return Err(BadRate::Zero);
        }

        let seconds = u32::try_from(seconds).map_err(|_| BadRate::Range)?;
        Ok(Self { parts, seconds })
    }
}

/// Parses a number such as `2.5`, and multiplies it by [`SLOT`].
fn parse_decimal(text: &str) -> Result<u128, BadRate> {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, "0"));
    if !is_number(whole) || !is_number(decimals) {
        return Err(BadRate::Form);
    }

    format!("{whole}{decimals:0<DECIMALS$.DECIMALS$}")
        .parse()
        .ok()
        .filter(|parts| *parts <= u128::from(u32::MAX) * SLOT)
        .ok_or(BadRate::Range)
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

fn gcd(one: u128, other: u128) -> u128 {
    match other {
        0 => one,
        _ => gcd(other, one % other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn bucket(slots: i32, refill: i32, per_seconds: i32) -> Bucket {
        let decay = Decay {
            slots: refill,
            per_seconds,
        };
        Bucket { slots, decay }
    }

    fn bucket_of(text: &str) -> Result<Bucket, BadRate> {
        text.parse::<Rate>()?.bucket()
    }

    /// Returns when each call passes a token bucket, given the pause before it. Times are in units
    /// of 1 / `decay.slots` seconds, so that a slot refills in `per_seconds` units.
    fn admissions(bucket: Bucket, pauses: impl Iterator<Item = i64>) -> Vec<i64> {
        let refill = i64::from(bucket.decay.per_seconds);
        let (mut now, mut full_at) = (0, 0);
        let mut admitted = Vec::new();
        for pause in pauses {
            now = (now + pause).max(full_at - i64::from(bucket.slots - 1) * refill);
            full_at = full_at.max(now) + refill;
            admitted.push(now);
        }
        admitted
    }

    #[test]
    fn rate_defines_its_burst_and_refill() {
        for (text, expected) in [
            ("5/s", bucket(5, 5, 1)),
            ("2.5/s", bucket(3, 5, 2)),
            ("0.0333/s", bucket(1, 333, 10_000)),
            ("1.67/s", bucket(2, 167, 100)),
            ("100/59s", bucket(100, 100, 59)),
            ("100/min", bucket(10, 91, 60)),
            ("100.0/60s", bucket(10, 91, 60)),
            ("19/min", bucket(1, 19, 60)),
            ("1/d", bucket(1, 1, 86_400)),
            ("1000/hour", bucket(100, 901, 3_600)),
            ("99.5/min", bucket(1, 199, 120)),
        ] {
            assert_eq!(bucket_of(text), Ok(expected), "{text}");
        }
        for text in ["1000001/s", "20000000/min", "0.99/d"] {
            assert_eq!(bucket_of(text), Err(BadRate::Range), "{text}");
        }
    }

    #[test]
    fn only_a_limit_that_admits_more_differs_from_a_rate() {
        for (existing, text, admits_more) in [
            (bucket(10, 91, 60), "100/min", false),
            (bucket(10, 90, 60), "100/min", false),
            (bucket(1, 100, 60), "100/min", false),
            (bucket(20, 80, 60), "100/min", false),
            (bucket(10, 92, 60), "100/min", true),
            (bucket(100, 100, 60), "100/min", true),
            (bucket(20, 20, 1), "2/min", true),
            (bucket(5, 300, 60), "5/s", false),
            (bucket(2, 1, 1), "5/s", false),
            (bucket(1, 8, 1), "5/s", true),
            (bucket(6, 1, 1), "5/s", true),
            (bucket(300, 1, 86_400), "0.0333/s", true),
        ] {
            let found = existing.admits_more_than(bucket_of(text).unwrap());
            assert_eq!(found, admits_more, "{existing:?} and {text}");
        }
    }

    proptest! {
        #[test]
        fn quota_passes_in_any_period_and_no_more(
            quota in 1..400_usize,
            seconds in 60..=86_400_i64,
            pauses in prop::collection::vec(prop_oneof![9 => Just(0), 1 => 0..60_i64], 800),
        ) {
            let bucket = bucket_of(&format!("{quota}/{seconds}s")).unwrap();
            let period = seconds * i64::from(bucket.decay.slots);

            let saturated = admissions(bucket, std::iter::repeat_n(0, 2 * quota));
            prop_assert_eq!(saturated.iter().filter(|at| **at < period).count(), quota);

            let irregular = admissions(bucket, pauses.iter().map(|pause| pause * seconds / 4));
            for calls in irregular.windows(quota + 1).chain(saturated.windows(quota + 1)) {
                prop_assert!(calls[quota] - calls[0] >= period);
            }
        }

        #[test]
        fn any_decimal_within_the_bounds_is_accepted_and_never_rounded_up(
            number in "(0|[0-9]{1,7})\\.0{0,5}[0-9]{1,30}",
            seconds in prop_oneof![Just(1_u32), Just(60), 1..200_000_u32],
        ) {
            let written = number.parse::<f64>().unwrap() / f64::from(seconds);
            let decay = format!("{number}/{seconds}s").parse().and_then(Rate::decay);
            prop_assert_eq!(decay.is_ok(), (1.0 / 86_400.0..=1_000_000.0).contains(&written));

            if let Ok(decay) = decay {
                let ratio = f64::from(decay.slots) / f64::from(decay.per_seconds) / written;
                prop_assert!((0.9999..1.0 + 1e-12).contains(&ratio), "{decay:?}");
            }
        }

        #[test]
        fn extreme_input_does_not_overflow(text in "[0-9]{1,21}(\\.[0-9]{0,21})?/[0-9]{0,11}(s|min|d|ms|é)") {
            if let Ok(rate) = text.parse::<Rate>() && let Ok(bucket) = rate.bucket() {
                prop_assert!(u32::try_from(bucket.slots).unwrap() <= rate.slots());
                prop_assert!(!rate.period().is_zero());
                prop_assert!(!bucket.admits_more_than(bucket));
            }
        }
    }
}
