//! Typo detection for "did you mean" hints.

/// Maximum length of the part in which the names differ.
const DIFFERENT_MAX: usize = 2;
/// Minimum combined length of the common prefix and suffix.
const SHARED_MIN: usize = 3;

/// Returns `true` if `written` may be a typo of `meant`: the names differ in one run of at most two
/// characters. Names that differ only in digits, such as `gpu-1` and `gpu-2`, do not count.
pub fn is_misspelt(written: &str, meant: &str) -> bool {
    let same = |pair: &(u8, u8)| pair.0 == pair.1;
    let (left, right) = (written.as_bytes(), meant.as_bytes());
    let pairs = left.iter().copied().zip(right.iter().copied());
    let prefix_len = pairs.take_while(same).count();
    let left = left.get(prefix_len..).unwrap_or_default();
    let right = right.get(prefix_len..).unwrap_or_default();
    let pairs = left.iter().rev().copied().zip(right.iter().rev().copied());
    let suffix_len = pairs.take_while(same).count();
    let middles = [left, right].map(|it| {
        it.get(..it.len().saturating_sub(suffix_len))
            .unwrap_or_default()
    });
    let is_number = |middle: &[u8]| middle.iter().all(u8::is_ascii_digit);
    written != meant
        && prefix_len.saturating_add(suffix_len) >= SHARED_MIN
        && middles.iter().all(|middle| middle.len() <= DIFFERENT_MAX)
        && !middles.iter().all(|middle| is_number(middle))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_one_edit_apart_count_as_misspelt() {
        for (written, meant) in [
            ("chekout-db", "checkout-db"),
            ("checkoutdb", "checkout-db"),
            ("licenses", "licences"),
            ("mtalab", "matlab"),
            ("postgres", "postgresql"),
        ] {
            assert!(is_misspelt(written, meant), "{written}");
            assert!(is_misspelt(meant, written), "{meant}");
        }
        for (written, other) in [
            ("db", "db"),
            ("db", "gpu"),
            ("gpu", "gpu-large"),
            ("gpu-1", "gpu-2"),
            ("gpu-1", "gpu-12"),
            ("mail", "matlab"),
        ] {
            assert!(!is_misspelt(written, other), "{written}");
        }
    }
}
