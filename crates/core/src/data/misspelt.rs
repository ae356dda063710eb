//! Typo detection for "did you mean" hints.

use super::limit_key::{LimitKey, LimitKind};

/// The first segment of the keys of Prefect's tag limits. A family of that name would limit every
/// tag.
const TAG_PREFIX: &str = "tag";
/// Maximum length of the part in which the names differ.
const DIFFERENT_MAX: usize = 2;
/// Minimum combined length of the common prefix and suffix.
const SHARED_MIN: usize = 3;

/// Returns `true` if `written` may be a typo of `meant`: the names differ in one run of at most two
/// characters. Names that differ only in digits, such as `gpu-1` and `gpu-2`, do not count.
///
/// Also returns `true` if `meant` only adds a prefix, such as `dev-`. Kustomize renames a limit in
/// that way, but not the annotations that request it.
pub fn is_misspelt(written: &str, meant: &str) -> bool {
    differs_slightly(written, meant) || adds_prefix(written, meant)
}

fn adds_prefix(written: &str, meant: &str) -> bool {
    // After `--`, the name would be a worker's.
    meant
        .strip_suffix(written)
        .is_some_and(|prefix| prefix.ends_with('-') && !prefix.contains("--"))
}

fn differs_slightly(written: &str, meant: &str) -> bool {
    let same = |pair: &(u8, u8)| pair.0 == pair.1;
    let left = written.as_bytes();
    let right = meant.as_bytes();
    let prefix_len = left
        .iter()
        .copied()
        .zip(right.iter().copied())
        .take_while(same)
        .count();

    let left = left.get(prefix_len..).unwrap_or_default();
    let right = right.get(prefix_len..).unwrap_or_default();
    let suffix_len = left
        .iter()
        .rev()
        .copied()
        .zip(right.iter().rev().copied())
        .take_while(same)
        .count();

    let middles = [left, right].map(|rest| {
        rest.get(..rest.len().saturating_sub(suffix_len))
            .unwrap_or_default()
    });
    let is_number = |middle: &[u8]| middle.iter().all(u8::is_ascii_digit);
    written != meant
        && prefix_len.saturating_add(suffix_len) >= SHARED_MIN
        && middles.iter().all(|middle| middle.len() <= DIFFERENT_MAX)
        && !middles.iter().all(|middle| is_number(middle))
}

impl LimitKey {
    /// Returns the family that the user probably intended, if this missing key looks like a
    /// worker's.
    pub fn intended_family(&self) -> Option<Self> {
        let (family, _) = self.parent()?;
        let can_be_family = self.kind == LimitKind::Limit && family.name.as_str() != TAG_PREFIX;
        can_be_family.then_some(family)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_without_its_prefix_counts_as_misspelt() {
        assert!(is_misspelt("gpu", "dev-gpu"));
        for (written, other) in [("dev-gpu", "gpu"), ("db", "mongodb"), ("gpu", "pool--gpu")] {
            assert!(!is_misspelt(written, other), "{written}");
        }
    }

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
