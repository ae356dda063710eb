//! Client-side validation, which gives clearer messages than the server's.

use std::ops::RangeInclusive;
use std::sync::Once;
use std::time::Duration;

use sluice_api::key::{BadKey, Key, MAX_NAME_LENGTH, is_subdomain, quoted};
use sluice_api::names;
use sluice_api::request::Problem;

use crate::data::{AcquireError, keys};

/// Suggests a valid key for a name such as `db_writes`.
fn suggestion(text: &str) -> String {
    let (name, slots) = text.split_at(text.find('=').unwrap_or(text.len()));
    let (namespace, key) = name.split_at(name.rfind('/').map_or(0, |at| at + 1));
    // The error already names the key of an object name, which `like` would turn into another key.
    if Key::from_object_name(&key.replace(':', "--")).is_ok() {
        return String::new();
    }

    match Key::like(key) {
        Some(like) if like.as_str() != key => {
            let namespace = namespace.escape_debug();
            let slots = slots.escape_debug();
            format!("; use {namespace}{like}{slots}")
        }
        _ => String::new(),
    }
}

/// Returns the error for an invalid limit.
pub(super) fn bad_limit(text: &str, slots: u32, why: &BadKey) -> AcquireError {
    match keys::parse(names::SLOTS, text) {
        Ok(_) if text.contains('=') => invalid(format!(
            "limit {} contradicts the requested {slots} slots; give the number only once",
            quoted(text)
        )),
        Err(Problem::Key { problem, .. }) => bad_key("limit", text, &problem),
        Ok(_) | Err(Problem::Empty { .. }) => bad_key("limit", text, why),
        Err(problem) => invalid(format!("limit {}: {problem}", quoted(text))),
    }
}

/// Returns the error for an invalid lock.
pub(super) fn bad_lock(text: &str, why: &BadKey) -> AcquireError {
    match keys::parse(names::LOCKS, text) {
        Err(Problem::Key {
            problem: BadKey::Namespace { namespace },
            ..
        }) => invalid(format!(
            "lock {}: {namespace} is not a valid namespace; for a lock with any name, create it on demand",
            quoted(text)
        )),
        Err(Problem::Key { problem, .. }) => bad_key("lock", text, &problem),
        Ok(_) | Err(Problem::Empty { .. }) => bad_key("lock", text, why),
        Err(problem) => invalid(format!("lock {}: {problem}", quoted(text))),
    }
}

fn bad_key(what: &str, text: &str, why: &BadKey) -> AcquireError {
    let suggestion = match why {
        BadKey::Character { .. } | BadKey::Punctuation { .. } if !text.contains(',') => {
            suggestion(text)
        }
        _ => String::new(),
    };
    invalid(format!("{what} {}: {why}{suggestion}", quoted(text)))
}

/// Rounds up to whole seconds.
pub(crate) fn whole_seconds(time: Duration) -> i32 {
    let partial = u64::from(time.subsec_nanos() > 0);
    i32::try_from(time.as_secs().saturating_add(partial)).unwrap_or(i32::MAX)
}

/// Rounds a duration up to whole seconds, and checks that it is in this range. `None` stays `None`.
pub(super) fn seconds_within(
    what: &str,
    time: Option<Duration>,
    range: RangeInclusive<i32>,
) -> Result<Option<i32>, AcquireError> {
    match time {
        Some(time) if !range.contains(&whole_seconds(time)) => Err(invalid(format!(
            "{what} of {} s: must be between {} s and {} s",
            time.as_secs(),
            range.start(),
            range.end()
        ))),
        time => Ok(time.map(whole_seconds)),
    }
}

/// Warns, once per process, about a duration that the API can only store rounded up.
pub(super) fn warn_if_rounded(what: &str, time: Option<Duration>) {
    static WARNED: Once = Once::new();
    if let Some(time) = time.filter(|time| time.subsec_nanos() > 0) {
        let seconds = whole_seconds(time);
        WARNED.call_once(|| {
            tracing::warn!(target: "sluice::client", "{what} of {time:?} is rounded up to \
                 {seconds} s; use whole seconds");
        });
    }
}

/// Checks that an id is a valid object name.
pub(super) fn check_id(id: &str) -> Result<(), AcquireError> {
    if id.len() <= MAX_NAME_LENGTH && is_subdomain(id) {
        Ok(())
    } else {
        Err(invalid(format!(
            "id {}: must be a valid object name: only a-z, 0-9, '-' and '.', starting and \
             ending with a letter or digit, at most {MAX_NAME_LENGTH} characters",
            quoted(id)
        )))
    }
}

pub(super) fn invalid(why: String) -> AcquireError {
    AcquireError::Invalid(why)
}
