//! The names of locks that were created on demand, whose keys are hashes.
//!
//! Any user with permission to edit a lock can change its name, so a name is used only if its hash
//! is the lock's key.
//! A name is a user's text. Suggested commands therefore use the key, which needs no quoting.

use std::collections::BTreeMap;

use kube::ResourceExt as _;
use kube::api::DynamicObject;

use crate::api::key::quoted;
use crate::api::{names, worker};
use crate::cli::args::lock_name;
use crate::ledger::{LimitKey, LimitKind, SEGMENT_SEPARATOR};

/// The verified names of locks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct LockNames(BTreeMap<LimitKey, String>);

impl LockNames {
    /// Returns the name of one limit or lock, if it has any.
    pub(crate) fn of(key: &LimitKey, object: &DynamicObject) -> Self {
        let mut found = Self::default();
        found.record(key, object.annotations());
        found
    }

    /// Records the name in the annotations of a limit or lock, if its hash matches.
    pub(crate) fn record(&mut self, key: &LimitKey, annotations: &BTreeMap<String, String>) {
        if let Some(name) = annotations.get(names::LOCK_NAME) {
            self.record_name(key, name);
        }
    }

    /// Records a name, if its hash matches.
    pub(crate) fn record_name(&mut self, key: &LimitKey, name: &str) {
        if lock_name::hashed(name, key.namespace.as_str()).as_ref() == Some(key) {
            self.0.insert(key.clone(), name.to_owned());
        }
    }

    /// Adds the names of other locks.
    pub(crate) fn extend(&mut self, other: &Self) {
        self.0.extend(other.0.clone());
    }

    /// Returns the name of a lock, unescaped.
    pub(crate) fn get(&self, key: &LimitKey) -> Option<String> {
        self.0.get(key).cloned()
    }

    /// Returns the key as the user wrote it: with the name of a hashed lock or worker, unescaped.
    pub(crate) fn display_key(&self, key: &LimitKey) -> String {
        self.get(key)
            .unwrap_or_else(|| worker::with_names(&key.text()))
    }

    /// Returns the subject of a message about a limit or lock, with its name escaped and truncated.
    pub(crate) fn label(&self, key: &LimitKey) -> String {
        match self.0.get(key) {
            Some(name) => format!("lock {} in namespace {}", quoted(name), key.namespace),
            None => worker::with_names(&key.to_string()),
        }
    }

    /// Replaces the hashed locks and workers in one of the ledger's messages with their names.
    pub(crate) fn substitute(&self, message: &str) -> String {
        // Looking up the few locks of a message is faster than searching it for thousands.
        let mentioned = message.split("lock ").skip(1).filter_map(|rest| {
            let (namespace, rest) = rest.split_once('/')?;
            let text = rest
                .split(|character: char| !character.is_ascii_alphanumeric() && character != ':')
                .next()?;
            let name = text.trim_end_matches(':').replace(':', SEGMENT_SEPARATOR);
            Some(LimitKey::new(
                LimitKind::Lock,
                namespace.into(),
                name.into(),
            ))
        });
        mentioned.fold(worker::with_names(message), |text, key| {
            text.replace(&key.to_string(), &self.label(&key))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_displayed_only_if_its_hash_matches() {
        let name = "feature/\u{1b}[2J";
        let key = lock_name::hashed(name, "team").unwrap();
        let mut names = LockNames::default();
        for forged in ["production", "feature/other", "", &key.text()] {
            names.record_name(&key, forged);
        }
        names.record_name(&key.other_kind(), name);
        assert_eq!(names, LockNames::default());
        assert_eq!(names.label(&key), key.to_string());
        names.record_name(&key, name);
        assert_eq!(names.get(&key).as_deref(), Some(name));
        let command = format!("run `sluice resume {}`", key.short());
        assert_eq!(
            names.substitute(&format!("{key} is paused; {command}")),
            format!(r#"lock "feature/\u{{1b}}[2J" in namespace team is paused; {command}"#)
        );
    }
}
