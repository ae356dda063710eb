//! Converts API specs to the ledger's plain data, for the operator and for embedded clients.
//!
//! No I/O and no panics: an invalid value becomes an error message. Covered by the round-trip tests
//! of `controller/translate` and by the tests of embedded clients.

mod claim;
mod limit;

use std::borrow::Cow;

use jiff::Timestamp;
use sluice_api::worker;
use sluice_core::{LimitKey, LimitKind, Micros, Name};

use crate::data::OnDemandLock;

pub use claim::{
    api_via, claim_grant, claim_mentions, claim_view, claim_wants, limit_reference, seconds,
    wants_of,
};
pub use limit::{api_decay, api_slot_names, decay, limit_spec, lock_spec, slot_names};

/// Returns the key of the object `name`. Messages display a mapped worker by its name.
pub fn limit_key(kind: LimitKind, namespace: Name, name: &str) -> LimitKey {
    let key = LimitKey::new(kind, namespace, name.into());
    match key.parent() {
        Some((family, segment))
            if kind == LimitKind::Limit
                && let Cow::Owned(worker) = worker::name(segment.as_str()) =>
        {
            key.with_alias(&format!("{}:{worker}", family.text()))
        }
        _ => key,
    }
}

/// Returns `key`, which messages display as the name that its lock was created with. Any user with permission to
/// edit a lock can change that name, so it is used only if its hash is the key.
pub fn named_lock(key: LimitKey, name: Option<&str>) -> LimitKey {
    let has_key = |name: &&str| OnDemandLock::new(*name).hashed_key() == Some(key.text());
    match name.filter(has_key) {
        Some(name) if key.kind == LimitKind::Lock => key.with_alias(name),
        _ => key,
    }
}

/// Converts a time for the ledger. Returns `None` for one before 1970.
pub fn micros(time: Timestamp) -> Option<Micros> {
    u64::try_from(time.as_microsecond()).ok().map(Micros)
}

/// Converts a time of the ledger. One after the year 9999 becomes the last valid time.
pub fn timestamp(time: Micros) -> Timestamp {
    let micros = i64::try_from(time.0).unwrap_or(i64::MAX);
    Timestamp::from_microsecond(micros).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_displayed_only_if_its_hash_matches() {
        let name = "feature/\u{1b}[2J";
        let hash = OnDemandLock::new(name).key().unwrap().replace(':', "--");
        let key = limit_key(LimitKind::Lock, "team".into(), &hash);
        for forged in ["production", "feature/other", "", &key.text()] {
            assert_eq!(named_lock(key.clone(), Some(forged)).alias(), None);
        }
        assert_eq!(named_lock(key.other_kind(), Some(name)).alias(), None);
        assert_eq!(
            named_lock(key, Some(name)).to_string(),
            r#"lock "feature/\u{1b}[2J" in namespace team"#
        );
    }
}
