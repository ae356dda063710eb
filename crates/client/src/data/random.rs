//! Unique names and ids.
//!
//! Each one is drawn from the kernel at the time of use. An in-process generator would repeat
//! itself in a forked child or a cloned VM, and a time-seeded one in two processes that read the
//! same time.

use std::time::Duration;

/// Number of letters in a random name.
const NAME_LETTERS: usize = 20;
/// The lowercase base32 alphabet.
const LETTERS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
/// Delay before retrying `getrandom`.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// Returns 128 random bits from the kernel.
pub fn bits() -> u128 {
    let mut bytes = [0; 16];
    // This fails only during early boot, before the kernel has gathered enough entropy.
    while getrandom::fill(&mut bytes).is_err() {
        std::thread::sleep(RETRY_DELAY);
    }
    u128::from_ne_bytes(bytes)
}

/// Returns a unique name with 100 random bits.
pub(crate) fn name(prefix: &str) -> String {
    format!("{prefix}{}", letters(bits(), NAME_LETTERS))
}

/// Encodes the lowest bits in base32, five per letter. 128 bits are enough for 25 letters.
pub(crate) fn letters(mut bits: u128, count: usize) -> String {
    let mut text = String::with_capacity(count);
    for _ in 0..count {
        let letter = LETTERS.get((bits & 31) as usize).copied();
        text.push(char::from(letter.unwrap_or(b'a')));
        bits >>= 5;
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn names_differ_despite_a_reseeded_global_rng() {
        let mut names = HashSet::new();
        for _ in 0..100 {
            fastrand::seed(7);
            assert!(names.insert(name("claim-")));
        }
    }

    #[test]
    fn each_letter_has_five_bits() {
        assert_eq!(letters(0b00001_11111_00000, 4), "a7ba");
    }
}
