//! Reads the lock that a string identifies, either as a key or as the name of a lock that was
//! created on demand.

use sluice_api::key::QualifiedKey;
use tracing::warn;

use super::{Store, limit_state};
use crate::data::{Lookup, OnDemandLock, Wanted};

/// Returns the status of the lock with this key, or else with this name. The status is labelled
/// with `text` in both cases.
pub(crate) async fn find_lock(store: &dyn Store, text: &str) -> Lookup {
    let keys = std::iter::once(text.to_owned()).chain(OnDemandLock::new(text).hashed_key());
    let wanted: Vec<Wanted> = keys.map(|key| Wanted { lock: true, key }).collect();
    let mut lookups = limit_state::look_up(store, &wanted).await.into_iter();
    let by_key = lookups.next().unwrap_or_default();
    let Some(mut by_name) = lookups.next() else {
        return by_key;
    };

    let is_named = match (&by_key.status.found, &by_name.status.found) {
        (Some(_), Some(_)) => {
            warn!(
                target: "sluice::client", lock = text, other = by_name.status.key(),
                "string is the key of one lock and the name of another; reporting the first"
            );
            false
        }
        (Some(_), None) => false,
        (None, Some(_)) => true,
        (None, None) => by_key.status.missing || QualifiedKey::check(text).is_err(),
    };
    if !is_named {
        return by_key;
    }

    by_name.status.what = by_key.status.what;
    by_name
}
