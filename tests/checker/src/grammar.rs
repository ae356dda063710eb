//! An independent parser for pod and claim requests (docs/internals/design.md 2).
//!
//! It shares no code with the product's parser, so it can expose bugs there. Terse error messages
//! keep it small.

use serde_json::Value;

use super::request::Amount;
use super::version::{Kind, ObjectRef};

/// Maximum number of slots of one entry.
const WEIGHT_MAX: i64 = 1_000_000;

/// One entry of a request: the limit or lock that its key names, before families are resolved, and the amount.
pub type Mention = (ObjectRef, Amount);

/// Parses both annotations of a pod in this namespace. The error names the invalid entry.
pub(super) fn mentions(
    namespace: &str,
    slots: Option<&str>,
    locks: Option<&str>,
) -> Result<Vec<Mention>, String> {
    let slots = entries(slots).map(|it| limit(namespace, it).ok_or(("slots", it)));
    let locks = entries(locks).map(|it| lock(namespace, it).ok_or(("locks", it)));
    let mentions: Result<_, _> = slots.chain(locks).collect();
    mentions.map_err(|(list, entry)| format!("{list} entry {entry:?} cannot be parsed"))
}

fn entries(text: Option<&str>) -> impl Iterator<Item = &str> {
    let entries = text.into_iter().flat_map(|text| text.split(','));
    entries.map(str::trim)
}

/// Parses the request in the spec of a claim in this namespace. The error names the invalid entry.
pub(super) fn claim_mentions(namespace: &str, spec: &Value) -> Result<Vec<Mention>, String> {
    let entries = |list: &str| spec[list].as_array().into_iter().flatten();
    let slots = entries("slots").map(|it| claim_limit(namespace, it).ok_or(("slots", it)));
    let locks = entries("locks").map(|it| claim_lock(namespace, it).ok_or(("locks", it)));
    let mentions: Result<_, _> = slots.chain(locks).collect();
    mentions.map_err(|(list, entry)| format!("{list} entry {entry} cannot be parsed"))
}

fn claim_limit(namespace: &str, entry: &Value) -> Option<Mention> {
    let key = entry.get("limit")?.as_str()?;
    let slots = entry.get("slots").map_or(Some(1), Value::as_i64)?;
    let key = match entry
        .get("worker")
        .and_then(Value::as_str)
        .map(super::worker::segment)
    {
        Some(worker) => format!("{key}:{worker}"),
        None => key.to_owned(),
    };
    let legal = (1..=WEIGHT_MAX).contains(&slots);
    legal.then_some((
        object_ref(Kind::Limit, namespace, &key)?,
        Amount::Slots(slots),
    ))
}

fn claim_lock(namespace: &str, entry: &Value) -> Option<Mention> {
    let amount = match entry.get("mode").and_then(Value::as_str) {
        Some("Shared") => Amount::Shared,
        Some("Exclusive") | None => Amount::Exclusive,
        Some(_) => return None,
    };
    let key = entry.get("lock")?.as_str()?;
    Some((object_ref(Kind::Lock, namespace, key)?, amount))
}

fn limit(namespace: &str, entry: &str) -> Option<Mention> {
    let (key, weight) = match entry.split_once('=') {
        Some((key, weight)) => (key, weight.parse().ok()?),
        None => (entry, 1),
    };
    let weight_is_legal = (1..=WEIGHT_MAX).contains(&weight);
    let object_ref = object_ref(Kind::Limit, namespace, bare(key, "climit/"))?;
    weight_is_legal.then_some((object_ref, Amount::Slots(weight)))
}

fn lock(namespace: &str, entry: &str) -> Option<Mention> {
    let (key, amount) = match entry.rsplit_once(':') {
        Some((key, "shared")) => (key, Amount::Shared),
        Some((key, "exclusive")) => (key, Amount::Exclusive),
        _ => (entry, Amount::Exclusive),
    };
    Some((
        object_ref(Kind::Lock, namespace, bare(key, "lock/"))?,
        amount,
    ))
}

/// Strips the kind prefix from a key: in an annotation, `lock/deploy` means `deploy`.
fn bare<'a>(key: &'a str, kind: &str) -> &'a str {
    let rest = key.strip_prefix(kind).filter(|rest| !rest.contains('/'));
    rest.unwrap_or(key)
}

fn object_ref(kind: Kind, namespace: &str, key: &str) -> Option<ObjectRef> {
    let (namespace, key) = key.split_once('/').unwrap_or((namespace, key));
    let legal = !namespace.is_empty() && key.split(':').all(is_segment);
    legal.then(|| ObjectRef::new(kind, namespace, key.replace(':', "--")))
}

/// Returns `true` if `text` is a valid key segment, and thus a valid worker name.
pub(super) fn is_segment(text: &str) -> bool {
    let letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = text.as_bytes();
    bytes.first().is_some_and(|byte| letter(*byte))
        && bytes.last().is_some_and(|byte| letter(*byte))
        && bytes
            .iter()
            .all(|byte| letter(*byte) || matches!(byte, b'-' | b'.'))
        && !text.contains("--")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(slots: &str, locks: &str) -> Result<Vec<String>, String> {
        let some = |text: &'static str| Some(text).filter(|text| !text.is_empty());
        let slots = slots.to_owned().leak();
        let locks = locks.to_owned().leak();
        let mentions = mentions("ns", some(slots), some(locks))?;
        Ok(mentions
            .into_iter()
            .map(|(object_ref, amount)| format!("{object_ref} {amount}"))
            .collect())
    }

    #[test]
    fn requests_name_objects() {
        assert_eq!(
            read(
                " gpu=2,\tgpu:w-1 , licences/matlab, climit/db",
                "schema:shared, tag:etl, lock/door"
            )
            .unwrap(),
            [
                "limit ns/gpu 2 slots",
                "limit ns/gpu--w-1 1 slot",
                "limit licences/matlab 1 slot",
                "limit ns/db 1 slot",
                "lock ns/schema shared",
                "lock ns/tag--etl exclusive",
                "lock ns/door exclusive",
            ]
        );
    }

    #[test]
    fn claims_name_objects() {
        let spec = serde_json::json!({
            "slots": [{"limit": "gpu", "worker": "w1", "slots": 2}, {"limit": "licences/matlab"}],
            "locks": [{"lock": "db", "mode": "Shared"}, {"lock": "door"}],
        });
        let actual: Vec<String> = claim_mentions("ns", &spec)
            .unwrap()
            .into_iter()
            .map(|(object_ref, amount)| format!("{object_ref} {amount}"))
            .collect();
        assert_eq!(
            actual,
            [
                "limit ns/gpu--w1 2 slots",
                "limit licences/matlab 1 slot",
                "lock ns/db shared",
                "lock ns/door exclusive",
            ]
        );
        for slots in [
            serde_json::json!([{"limit": "G"}]),
            serde_json::json!([{"limit": "g", "slots": 0}]),
        ] {
            assert!(claim_mentions("ns", &serde_json::json!({"slots": slots})).is_err());
        }
    }

    #[test]
    fn invalid_entries_are_rejected() {
        for slots in [
            ",",
            "gpu=0",
            "gpu=1000001",
            "Gpu",
            "a--b",
            "-a",
            "a=b",
            "/a",
            "a:",
            "a b",
        ] {
            assert!(read(slots, "").is_err(), "{slots}");
        }
    }
}
