//! Worker names, and their mapping to the last segment of a key.
//!
//! A name that is a valid segment maps to itself. Any other label value maps to a readable stem, a
//! hash, and the bits that the stem omits: the case of its letters, and its punctuation. The bits
//! make the mapping reversible, so two such values never collide, and a key is enough to display
//! the name. The hash distinguishes a mapped segment from an ordinary one.
//!
//! Object names and grant records store the result, so the mapping must never change.
//!
//! The suffix is a bit string in base 32, least significant bit first, without trailing zeros. It
//! has the low 30 bits of the value's FNV-1a hash, and then one bit per letter and run of
//! punctuation, which is set if the stem differs there.

use std::borrow::Cow;

use crate::key::{BadKey, Key, QualifiedKey, is_segment, is_subdomain, quoted};

/// The maximum length of a label value, and of a label key without its prefix.
pub const MAX_LABEL_LENGTH: usize = 63;
/// The maximum length of the prefix of a label key.
const MAX_PREFIX_LENGTH: usize = 253;
/// The maximum length of the segment for a label value.
pub const MAX_MAPPED_LENGTH: usize = 108;
const DIGIT_BITS: usize = 5;
const RADIX: u32 = 1 << DIGIT_BITS;
const HASH_BITS: usize = 30;
/// The code of each punctuation character. Two zero bits terminate a run.
const PUNCTUATION: [(char, [bool; 2]); 3] = [
    ('-', [true, false]),
    ('_', [false, true]),
    ('.', [true, true]),
];
/// Prefixes of labels that nodes have. A pod has no node while it is waiting.
const NODE_LABELS: [&str; 3] = [
    "kubernetes.io/hostname",
    "node.kubernetes.io/",
    "topology.kubernetes.io/",
];

/// The error for a worker name that is neither a label value nor a key segment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected 1 to {MAX_LABEL_LENGTH} letters, digits, '-', '_' and '.', starting and ending with a letter or digit"
)]
#[non_exhaustive]
pub struct BadWorker;

/// Returns the key segment for a worker name. The result is borrowed if it equals the name.
///
/// # Examples
///
/// ```
/// use sluice_api::worker;
///
/// assert_eq!(worker::segment("worker-1")?, "worker-1");
/// assert_eq!(worker::segment("big_co")?, "big-co-4322f781");
/// assert_eq!(worker::name("big-co-4322f781"), "big_co");
/// # Ok::<(), worker::BadWorker>(())
/// ```
pub fn segment(name: &str) -> Result<Cow<'_, str>, BadWorker> {
    if is_segment(name) {
        return Ok(name.into());
    }
    is_label_value(name)
        .then(|| encode(name).into())
        .ok_or(BadWorker)
}

/// Returns the worker name for a key segment: the inverse of [`segment`].
pub fn name(mapped: &str) -> Cow<'_, str> {
    let is_original = |name: &String| segment(name).is_ok_and(|encoded| encoded == mapped);
    decode(mapped)
        .filter(is_original)
        .map_or(mapped.into(), Cow::Owned)
}

/// Returns a key as messages display it: with the worker name for its last segment.
#[doc(hidden)]
pub fn label(key: &str) -> Cow<'_, str> {
    match key.rsplit_once(':') {
        Some((family, mapped)) if let Cow::Owned(name) = name(mapped) => {
            format!("{family}:{name}").into()
        }
        _ => key.into(),
    }
}

/// Parses the key of a limit as a client writes it: its last segment may be any worker name.
#[doc(hidden)]
pub fn parse_key(text: &str) -> Result<QualifiedKey, BadKey> {
    QualifiedKey::parse(&with_segments(text))
}

/// Returns advice for a missing limit whose key has a mapped segment, which only a family can serve.
/// `key` has no namespace.
#[doc(hidden)]
pub fn advice_without_family(key: &str) -> Option<String> {
    let (family, mapped) = key.rsplit_once(':')?;
    let worker = name(mapped);
    if worker == mapped {
        return None;
    }

    let closest = Key::like(&format!("{family}:{worker}"))?;
    Some(format!(
        "{worker} is valid only as the name of a worker, and {family} is not a per-worker limit; \
         did you mean {closest}?"
    ))
}

/// Replaces the worker name that ends each key in a list such as `gpu:GPU_small=2, db` with its
/// [`segment`]. Valid keys and all other text are unchanged.
#[doc(hidden)]
pub fn with_segments(list: &str) -> Cow<'_, str> {
    if !list.contains(':') {
        return list.into();
    }

    let map_entry = |entry: &str| {
        let key = entry.split('=').next()?.trim_end();
        let amount = entry.strip_prefix(key)?;
        let (family, name) = key.rsplit_once(':')?;
        Some(format!("{family}:{}{amount}", segment(name).ok()?))
    };

    list.split(',')
        .map(|entry| map_entry(entry).unwrap_or_else(|| entry.to_owned()))
        .collect::<Vec<_>>()
        .join(",")
        .into()
}

/// Returns a warning about the first setting of a family that matches no pod. `family` is its
/// object name. The `limit-hint` admission policy has the same rules.
#[doc(hidden)]
pub fn unmatched_setting<'a>(
    family: &str,
    pod_label: &str,
    overrides: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let label = quoted(pod_label);
    if !is_label_key(pod_label) {
        return Some(format!(
            "spec.perWorker.podLabel {label} is not a valid label key, so no pod has it; use a \
             key such as customer or example.com/worker"
        ));
    }
    if NODE_LABELS
        .iter()
        .any(|prefix| pod_label.starts_with(prefix))
    {
        return Some(format!(
            "spec.perWorker.podLabel {label} is a node label, but Sluice reads a pod's labels \
             before the pod has a node; use a label that you set on the pod"
        ));
    }

    let object_prefix = format!("{family}--");
    let mut workers = overrides.into_iter().map(name);
    let worker =
        workers.find(|worker| segment(worker).is_err() || worker.starts_with(&object_prefix))?;
    Some(format!(
        "spec.perWorker.overrides key {} is not a worker's name; use only the value of the pod label, such as worker-1",
        quoted(&worker)
    ))
}

/// Returns whether `text` is a label value other than the empty one, or a label key without a prefix.
#[doc(hidden)]
pub fn is_label_value(text: &str) -> bool {
    let is_alphanumeric = |character: char| character.is_ascii_alphanumeric();
    text.len() <= MAX_LABEL_LENGTH
        && text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text
            .chars()
            .all(|character| is_alphanumeric(character) || code_of(character).is_some())
}

fn is_label_key(text: &str) -> bool {
    let Some((prefix, name)) = text.split_once('/') else {
        return is_label_value(text);
    };
    prefix.len() <= MAX_PREFIX_LENGTH && is_subdomain(prefix) && is_label_value(name)
}

fn code_of(punctuation: char) -> Option<[bool; 2]> {
    PUNCTUATION
        .iter()
        .find(|(known, _)| *known == punctuation)
        .map(|(_, code)| *code)
}

/// Encodes a label value. After the hash, each letter and separator of the stem has a bit that is
/// set if the original differs. For a separator, the codes of the original run follow.
fn encode(name: &str) -> String {
    // FNV-1a. Uniqueness does not depend on the hash, so it need not resist collisions.
    let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    let mut bits: Vec<bool> = (0..HASH_BITS).map(|at| hash >> at & 1 == 1).collect();

    let mut stem = String::new();
    let mut run = String::new();
    for character in name.chars() {
        if !character.is_ascii_alphanumeric() {
            run.push(character);
            continue;
        }

        if matches!(run.as_str(), "-" | ".") {
            stem.push_str(&run);
            bits.push(false);
        } else if !run.is_empty() {
            stem.push('-');
            bits.push(true);
            bits.extend(run.chars().filter_map(code_of).flatten().chain([false; 2]));
        }

        run.clear();
        stem.push(character.to_ascii_lowercase());
        if character.is_ascii_alphabetic() {
            bits.push(character.is_ascii_uppercase());
        }
    }

    let value = |bits: &[bool]| bits.iter().rfold(0, |sum, bit| sum << 1 | u32::from(*bit));
    let suffix: String = bits
        .chunks(DIGIT_BITS)
        .map(value)
        .filter_map(|digit| char::from_digit(digit, RADIX))
        .collect();
    format!("{stem}-{}", suffix.trim_end_matches('0'))
}

/// Decodes a segment as if it were mapped. Does not verify the hash.
fn decode(mapped: &str) -> Option<String> {
    let (stem, suffix) = mapped.rsplit_once('-')?;
    let mut bits = suffix
        .chars()
        .filter_map(|digit| digit.to_digit(RADIX))
        .flat_map(|digit| (0..DIGIT_BITS).map(move |at| digit >> at & 1 == 1))
        .skip(HASH_BITS);
    let mut next = || bits.next().unwrap_or(false);

    let mut name = String::new();
    for character in stem.chars() {
        if character.is_ascii_digit() || !next() {
            name.push(character);
        } else if character.is_ascii_alphabetic() {
            name.push(character.to_ascii_uppercase());
        } else {
            name.extend(std::iter::from_fn(|| {
                let code = [next(), next()];
                PUNCTUATION
                    .iter()
                    .find(|(_, known)| *known == code)
                    .map(|(punctuation, _)| *punctuation)
            }));
        }
    }
    Some(name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_worker_names_in_a_list_are_mapped() {
        assert_eq!(
            with_segments("db, team/api:big_co =2"),
            "db, team/api:big-co-4322f781 =2"
        );
        for unchanged in ["Big_co", "gpu:worker-1=2", "gpu:a b", "gpu:", "GPU:a"] {
            assert_eq!(with_segments(unchanged), unchanged);
        }
    }

    #[test]
    fn stored_segments_never_change() {
        for (worker, expected) in [
            ("worker-1", "worker-1"),
            ("10.0.0.1", "10.0.0.1"),
            ("big_co", "big-co-4322f781"),
            ("Worker-3", "worker-3-716j0c1"),
            ("gke-prod-pool--1a2b.x", "gke-prod-pool-1a2b.x-72rsjr00o2"),
        ] {
            assert_eq!(segment(worker).unwrap(), expected);
            assert_eq!(name(expected), worker);
        }
    }

    #[test]
    fn name_must_be_a_label_value_or_a_segment() {
        for worker in ["", "a:b", "a/b", "a b", "_a", "a-", "é", &"A".repeat(64)] {
            assert_eq!(segment(worker), Err(BadWorker), "{worker}");
        }
        assert_eq!(segment(&"a".repeat(200)).unwrap().len(), 200);
        let longest = format!("{}A", "A_".repeat(31));
        assert_eq!(segment(&longest).unwrap().len(), MAX_MAPPED_LENGTH);
    }

    #[test]
    fn label_has_the_name_in_a_key_but_not_in_an_object_name() {
        assert_eq!(label("ops/gpu:big-co-4322f781"), "ops/gpu:big_co");
        assert_eq!(label("gpu--big-co-4322f781"), "gpu--big-co-4322f781");
    }

    proptest! {
        #[test]
        fn every_label_value_round_trips(value in "[aZ0]([-_.abAZ09]{0,61}[aZ0])?") {
            let mapped = segment(&value).unwrap();
            prop_assert!(is_segment(&mapped) && mapped.len() <= MAX_MAPPED_LENGTH);
            prop_assert_eq!(name(&mapped), value.as_str());
        }

        #[test]
        fn other_strings_are_displayed_unchanged(text in "[a-z:.é ]{0,9}-[0-9a-v]{0,12}") {
            prop_assert_eq!(name(&text), text.as_str());
            prop_assert_eq!(label(&text), text.as_str());
        }
    }
}
