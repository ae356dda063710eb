//! Maps a key and a holder to a lock and a unique claim name.

use super::LockError;
use crate::data::{AcquireError, hash};

/// A key and a holder, with the lock and claim name derived from them.
pub(super) struct KeyHolder<'a> {
    pub(super) key: &'a str,
    pub(super) holder: &'a str,
    /// Key of the lock.
    pub(super) lock: String,
    /// Name of the claim.
    pub(super) id: String,
}

impl<'a> KeyHolder<'a> {
    pub(super) fn new(key: &'a str, lock: String, holder: &'a str) -> Self {
        // The length prefix distinguishes (`a`, `bc`) from (`ab`, `c`).
        let text = format!("{}:{lock}{holder}", lock.len());
        let id = format!("lock-{}", hash(&text));
        Self {
            key,
            holder,
            lock,
            id,
        }
    }

    pub(super) fn failed(&self, error: AcquireError) -> LockError {
        LockError::Acquire {
            key: self.key.to_owned(),
            error,
        }
    }

    pub(super) fn not_holder(&self, detail: &str, held_by: Option<String>) -> LockError {
        LockError::NotHolder {
            key: self.key.to_owned(),
            holder: self.holder.to_owned(),
            detail: detail.to_owned(),
            held_by,
        }
    }
}

#[cfg(test)]
mod tests {
    use sluice_api::key::QualifiedKey;

    use super::*;
    use crate::data::lock_of;

    #[test]
    fn valid_lock_keys_are_unchanged_and_others_are_hashed() {
        for key in ["a.b", "a.c", "tag:etl", "team/schema"] {
            assert_eq!(lock_of(key), key);
        }
        let odd = [
            "A",
            "",
            "a/b/c",
            "a:shared",
            "/tmp/x.lock",
            "sha256:00",
            "é",
        ];
        let mut locks: Vec<String> = odd.map(lock_of).to_vec();
        for lock in &locks {
            let key = QualifiedKey::parse(lock).unwrap();
            key.key.check_lock().unwrap();
            assert!(lock.starts_with("sha256:") && lock != "sha256:00");
        }
        locks.sort();
        locks.dedup();
        assert_eq!(locks.len(), odd.len());
    }

    #[test]
    fn each_pair_of_key_and_holder_has_its_own_claim() {
        let ids = [
            ("a", "bc"),
            ("ab", "c"),
            ("a", "b"),
            ("1:a", "b"),
            ("a", ""),
        ]
        .map(|(key, holder)| KeyHolder::new(key, lock_of(key), holder).id);
        let unique: std::collections::BTreeSet<&String> = ids.iter().collect();
        assert_eq!(unique.len(), ids.len());
        assert!(ids.iter().all(|id| id.len() <= 253));
        let id = || KeyHolder::new("a", lock_of("a"), "b").id;
        assert_eq!(id(), id());
    }
}
