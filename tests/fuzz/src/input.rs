//! Fuzzes the parsers: any user input must either parse or be rejected with a message.

use std::collections::BTreeMap;

use kube::api::DynamicObject;
use serde::de::DeserializeOwned;
use sluice::api::granted::Granted;
use sluice::api::key::{Key, QualifiedKey};
use sluice::api::{duration, request};
use sluice::controller::translate;
use sluice::ledger::LimitKind;

const ANNOTATIONS: [&str; 8] = [
    "sluice.dev/slots",
    "sluice.dev/locks",
    "sluice.dev/rate-limits",
    "sluice.dev/timeout",
    "sluice.dev/on-timeout",
    "sluice.dev/priority",
    "sluice.dev/if-missing",
    "sluice.dev/only-latest",
];

/// Feeds the bytes to a parser. The first byte selects the parser.
pub fn input(data: &[u8]) {
    let Some((which, rest)) = data.split_first() else {
        return;
    };
    let text = String::from_utf8_lossy(rest);
    match which % 8 {
        0 => annotations(&text),
        1 => key(&text),
        2 => {
            if let Ok(record) = Granted::parse(&text) {
                let again = record.render().map(|it| Granted::parse(&it).is_ok());
                assert!(
                    matches!(again, Ok(true)),
                    "failed to parse a rendered record: {text}"
                );
            }
        }
        3 => {
            let _ = duration::parse_duration(&text);
        }
        4 => {
            if let Some(pod) = parsed(rest) {
                translate::pod(pod, None);
            }
        }
        5 => {
            if let Some(claim) = parsed::<DynamicObject>(rest) {
                translate::claim(claim, Some(0));
            }
        }
        kind => {
            let kind = if kind == 6 {
                LimitKind::Limit
            } else {
                LimitKind::Lock
            };
            if let Some(limit) = parsed::<DynamicObject>(rest) {
                translate::limit(kind, limit);
            }
        }
    }
}

fn parsed<T: DeserializeOwned>(json: &[u8]) -> Option<T> {
    serde_json::from_slice(json).ok()
}

/// Parses each line as an annotation. An error must have a message.
fn annotations(text: &str) {
    let lines = ANNOTATIONS.iter().zip(text.split('\n'));
    let written: BTreeMap<String, String> = lines
        .filter(|(_, line)| !line.is_empty())
        .map(|(name, line)| ((*name).to_owned(), line.to_owned()))
        .collect();
    if let Err(error) = request::parse(&written) {
        assert!(!error.to_string().is_empty());
    }
}

/// A key must round-trip through its object name.
fn key(text: &str) {
    let _ = QualifiedKey::parse(text);
    if let Ok(key) = Key::parse(text) {
        let name = key.object_name();
        assert_eq!(Key::from_object_name(&name), Ok(key), "{text}");
    }
}
