//! A compact map of labels.
//!
//! The ledger retains every label of every waiting pod, and reads few of them. One string needs a
//! fifth of the memory of a tree with a string per key and value.

use std::collections::BTreeMap;
use std::fmt;

use super::ids::Name;

/// Kubernetes allows neither separator in a label's key or value.
const AFTER_KEY: char = '=';
const AFTER_VALUE: char = ',';

/// Labels in the order of their keys. Lookups take linear time.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Labels(Box<str>);

impl Labels {
    /// Copies these labels. Of several values for one key, the last applies.
    pub fn new<'a>(labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut text = String::new();
        for (key, value) in BTreeMap::from_iter(labels) {
            text.push_str(key);
            text.push(AFTER_KEY);
            text.push_str(value);
            text.push(AFTER_VALUE);
        }
        // A copy, because an allocator may not reclaim the spare capacity of a shrunk string.
        Self(text.as_str().into())
    }

    /// Iterates over the keys and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .split_terminator(AFTER_VALUE)
            .filter_map(|entry| entry.split_once(AFTER_KEY))
    }

    /// Returns the value of a label.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0
            .split_terminator(AFTER_VALUE)
            .find_map(|entry| entry.strip_prefix(key)?.strip_prefix(AFTER_KEY))
    }

    /// Adds or replaces a label.
    pub fn insert(&mut self, key: Name, value: Name) {
        *self = Self::new(self.iter().chain([(key.as_str(), value.as_str())]));
    }

    /// Returns `true` if there are no labels.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the size of the stored text.
    pub(crate) fn len_bytes(&self) -> usize {
        self.0.len()
    }
}

impl<const N: usize> From<[(Name, Name); N]> for Labels {
    fn from(labels: [(Name, Name); N]) -> Self {
        Self::new(
            labels
                .iter()
                .map(|(key, value)| (key.as_str(), value.as_str())),
        )
    }
}

impl fmt::Debug for Labels {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_matches_whole_keys_and_the_last_value() {
        let mut labels = Labels::new([("app.io/b", "app"), ("empty", ""), ("a", "1")]);
        labels.insert("a".into(), "2".into());
        assert_eq!(labels.get("a"), Some("2"));
        assert_eq!(labels.get("empty"), Some(""));
        assert_eq!(labels.get("app"), None);
        assert!(
            labels
                .iter()
                .map(|(key, _)| key)
                .eq(["a", "app.io/b", "empty"])
        );
    }
}
