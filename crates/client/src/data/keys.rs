//! Conversion of a string or a list of strings into keys, in the grammar that annotations and the
//! CLI use. `tests/data/cases/spellings.json` has the test cases.

use std::collections::BTreeMap;

use sluice_api::names;
use sluice_api::request::{self, Amount, Mention, Problem};
use sluice_api::status::LockMode;
use sluice_api::worker::with_segments;

/// Parses limits such as `db`, `db=2` or `licences/matlab=2, gpu`. A limit without a number gets
/// `slots`.
///
/// Text that is invalid, or whose number contradicts `slots`, is returned unchanged, and is
/// rejected when the request is validated.
pub fn limit_entries(text: String, slots: u32) -> Vec<(String, u32)> {
    let entry = |(mention, written): (&Mention, &str)| match mention.amount {
        Amount::Slots(own) if written.contains('=') => {
            (slots == 1 || slots == own).then(|| (key_of(mention), own))
        }
        _ => Some((key_of(mention), slots)),
    };

    let parsed = needs_parsing(&text).then(|| parse(names::SLOTS, &with_segments(&text)).ok());
    let entries = parsed.flatten().and_then(|mentions| {
        mentions
            .iter()
            .zip(text.split(','))
            .map(entry)
            .collect::<Option<Vec<_>>>()
    });
    entries.unwrap_or_else(|| vec![(text, slots)])
}

/// Like [`limit_entries`], for locks such as `deploy`, `lock/deploy` or `schema:shared`. A lock
/// without a mode gets `mode`.
pub fn lock_entries(text: String, mode: LockMode) -> Vec<(String, LockMode)> {
    let entry = |(mention, written): (&Mention, &str)| match mention.amount {
        Amount::Shared => (key_of(mention), LockMode::Shared),
        _ if written.trim_end().ends_with(":exclusive") => (key_of(mention), LockMode::Exclusive),
        _ => (key_of(mention), mode),
    };

    let parsed = needs_parsing(&text).then(|| parse(names::LOCKS, &text).ok());
    match parsed.flatten() {
        Some(mentions) => mentions.iter().zip(text.split(',')).map(entry).collect(),
        None => vec![(text, mode)],
    }
}

/// Returns the keys in a list of locks, or none if the list is invalid.
pub(super) fn lock_references(text: &str) -> Vec<String> {
    parse(names::LOCKS, text)
        .unwrap_or_default()
        .iter()
        .map(key_of)
        .collect()
}

/// Returns false for a bare name, which keeps the common case free of allocations for parsing.
fn needs_parsing(text: &str) -> bool {
    let is_bare = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.';
    !text.bytes().all(is_bare)
}

/// Parses `text` as the value of this annotation.
pub(super) fn parse(annotation: &str, text: &str) -> Result<Vec<Mention>, Problem> {
    let annotations = BTreeMap::from([(annotation.to_owned(), text.to_owned())]);
    let spec = request::parse(&annotations).map_err(|error| error.problem)?;
    Ok(spec.map(|spec| spec.mentions).unwrap_or_default())
}

fn key_of(mention: &Mention) -> String {
    match &mention.namespace {
        Some(namespace) => format!("{namespace}/{}", mention.key),
        None => mention.key.to_string(),
    }
}

/// One or more limit keys: a string or a list of strings.
///
/// ```
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// client.concurrency("matlab");
/// client.concurrency(["matlab", "db"]);
/// client.concurrency(vec!["matlab".to_owned()]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait Keys {
    /// Returns the keys unmodified.
    fn keys(self) -> Vec<String>;
}

impl Keys for &str {
    fn keys(self) -> Vec<String> {
        vec![self.to_owned()]
    }
}

impl Keys for String {
    fn keys(self) -> Vec<String> {
        vec![self]
    }
}

impl Keys for &String {
    fn keys(self) -> Vec<String> {
        vec![self.clone()]
    }
}

impl<T: AsRef<str>, const N: usize> Keys for [T; N] {
    fn keys(self) -> Vec<String> {
        self.iter().map(|key| key.as_ref().to_owned()).collect()
    }
}

impl<T: AsRef<str>> Keys for &[T] {
    fn keys(self) -> Vec<String> {
        self.iter().map(|key| key.as_ref().to_owned()).collect()
    }
}

impl<T: AsRef<str>> Keys for &Vec<T> {
    fn keys(self) -> Vec<String> {
        self.as_slice().keys()
    }
}

impl<T: AsRef<str>> Keys for Vec<T> {
    fn keys(self) -> Vec<String> {
        self.as_slice().keys()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use sluice_api::Rate;
    use sluice_api::duration::parse_timeout;

    use super::*;
    use crate::data::{Draft, OnDemandLock};

    /// Returns the entries of the claim for this request, as a JSON object.
    fn claimed(draft: Draft) -> Option<Value> {
        let spec = draft.plan().ok()??.spec;
        let slots = spec.slots.iter().map(|it| (&it.limit, json!(it.slots)));
        let locks = spec.locks.iter().map(|it| (&it.lock, json!(it.mode)));
        Some(slots.chain(locks).collect())
    }

    fn parsed(kind: &str, text: &str) -> Option<Value> {
        match kind {
            "rates" => {
                let decay = text.parse().and_then(Rate::decay).ok()?;
                Some(json!([decay.slots, decay.per_seconds]))
            }
            "durations" => Some(json!(parse_timeout(text).ok()?.as_millis())),
            "limits" => claimed(Draft {
                slots: limit_entries(text.to_owned(), 1),
                ..Draft::default()
            }),
            "locks" => claimed(Draft {
                locks: lock_entries(text.to_owned(), LockMode::Exclusive),
                ..Draft::default()
            }),
            "onDemand" => OnDemandLock::new(text).key().ok().map(Value::from),
            "onDemandReferences" => Some(json!(OnDemandLock::new(text).references())),
            other => panic!("unknown kind {other}"),
        }
    }

    #[test]
    fn spellings_match_the_cli_and_python() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../tests/data/cases/spellings.json"
        );
        let table: BTreeMap<String, Vec<(String, Option<Value>)>> =
            serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
        for (kind, rows) in table {
            for (text, expected) in rows {
                assert_eq!(parsed(&kind, &text), expected, "{kind}: {text:?}");
            }
        }
    }

    #[test]
    fn invalid_spelling_suggests_a_fix() {
        for (text, slots, advice) in [
            ("db=2", 3, "give the number only once"),
            ("Orders_DB=2", 1, "; use orders-db=2"),
            ("db=two", 1, "expected a whole number"),
        ] {
            let draft = Draft {
                slots: limit_entries(text.to_owned(), slots),
                ..Draft::default()
            };
            let error = draft.plan().unwrap_err().to_string();
            assert!(error.contains(advice), "{error}");
        }
    }
}
