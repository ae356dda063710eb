//! Capped exponential backoff with deterministic jitter.
//!
//! The jitter is a hash of the object's name instead of a random number. This keeps the ledger
//! deterministic, and still prevents different objects from retrying in lockstep.

use super::bounds::{BACKOFF_MAX, BACKOFF_MIN, TIMEOUT_BACKOFF_MAX};
use super::time::Span;

/// Returns the delay before attempt `failures + 1` after a rejection. Doubles from [`BACKOFF_MIN`]
/// to [`BACKOFF_MAX`].
pub(crate) fn retry_delay(failures: u32, name: &str) -> Span {
    doubled(failures, name, BACKOFF_MAX)
}

/// Returns the delay after a timeout. Doubles from [`BACKOFF_MIN`] to [`TIMEOUT_BACKOFF_MAX`].
pub(crate) fn retry_delay_after_timeout(failures: u32, name: &str) -> Span {
    doubled(failures, name, TIMEOUT_BACKOFF_MAX)
}

/// Doubles the delay up to `max`, then adds up to 25% jitter from the FNV-1a hash of `name`.
fn doubled(failures: u32, name: &str, max: Span) -> Span {
    let doubled = BACKOFF_MIN
        .0
        .saturating_mul(1_u64.checked_shl(failures.min(20)).unwrap_or(u64::MAX));
    let base = doubled.min(max.0);

    let hash = name.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let jitter = hash.checked_rem(base / 4).unwrap_or(0);
    Span(base.saturating_add(jitter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_up_to_the_bound() {
        assert!(retry_delay(0, "a") < Span(BACKOFF_MIN.0 * 2));
        assert!(retry_delay(3, "a") >= Span(BACKOFF_MIN.0 * 8));
        assert!(retry_delay(u32::MAX, "a").0 <= BACKOFF_MAX.0 / 4 * 5);
        assert_ne!(retry_delay(9, "a"), retry_delay(9, "b"));
        assert!(retry_delay_after_timeout(u32::MAX, "a").0 <= TIMEOUT_BACKOFF_MAX.0 / 4 * 5);
    }
}
