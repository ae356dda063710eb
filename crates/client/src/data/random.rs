//! Names and ids that no other process has.
//!
//! Each one comes from the kernel's randomness at the moment when it is made. A generator in the process would repeat itself in a
//! forked child and in a copied machine, and one that is seeded from a clock in two processes that read the same time.

use std::time::Duration;

/// Number of letters in a random name.
const NAME_LETTERS: usize = 20;
/// The letters of base32, in lower case.
const LETTERS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
/// Pause before the kernel is asked again.
const PAUSE: Duration = Duration::from_millis(10);

/// Random bits from the kernel.
pub fn bits() -> u128 {
    let mut bytes = [0; 16];
    // The kernel refuses only while it starts, before it has collected randomness.
    while getrandom::fill(&mut bytes).is_err() {
        std::thread::sleep(PAUSE);
    }
    u128::from_ne_bytes(bytes)
}

/// A unique name, with a hundred random bits.
pub(crate) fn name(prefix: &str) -> String {
    format!("{prefix}{}", letters(bits(), NAME_LETTERS))
}

/// The lowest bits as text, five for each letter. A number of 128 bits has 25 letters.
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
    fn names_differ_even_if_the_generator_of_the_process_repeats_itself() {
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
