//! Detection of misspelt annotation keys, which have no effect.
//!
//! It must match `sluice.isUnknownKey` in `charts/sluice/templates/_grammar.tpl`.

use std::collections::BTreeMap;
use std::fmt;

use crate::key::quoted;
use crate::names;

/// The advice for the key `sluice`, which remains when `helm --set` splits a key at its dot.
const ESCAPED_KEY: &str =
    r"a key such as sluice.dev/slots, which `helm --set` needs as 'sluice\.dev/slots'";

/// An annotation key that resembles one of Sluice's, but has no effect on a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownAnnotation {
    /// The key, quoted.
    key: String,
    /// The request annotation or label that was probably intended.
    intended: Option<&'static str>,
}

/// Returns a pod's first annotation key that resembles one of Sluice's, but has no effect.
///
/// That is an unknown key with the prefix `sluice.dev/`, or a request with a similar prefix, such
/// as `sluice.io/slots`.
pub fn unknown_annotation(annotations: &BTreeMap<String, String>) -> Option<UnknownAnnotation> {
    annotations.keys().find_map(|key| {
        let intended = match key.strip_prefix(names::PREFIX) {
            Some(_) if is_known(key) => return None,
            Some(_) if key == names::WORKER => Some("a label with that key"),
            Some(name) => with_name_like(&names::REQUEST_ANNOTATIONS, name),
            None if key == "sluice" => Some(ESCAPED_KEY),
            None => Some(with_similar_prefix(key)?),
        };
        Some(UnknownAnnotation {
            key: quoted(key),
            intended,
        })
    })
}

impl fmt::Display for UnknownAnnotation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "annotation {} is unknown and has no effect; ", self.key)?;
        match self.intended {
            Some(intended) => write!(f, "use {intended}"),
            None => {
                let supported = names::REQUEST_ANNOTATIONS.join(", ");
                write!(f, "supported annotations are {supported}")
            }
        }
    }
}

fn is_known(key: &str) -> bool {
    names::REQUEST_ANNOTATIONS.contains(&key)
        || names::CONTROLLER_ANNOTATIONS.contains(&key)
        || key == names::RULES
        || key.starts_with(names::SLOT_NAMES_PREFIX)
}

/// Finds the key whose name differs from `name` only in case, punctuation or a plural.
fn with_name_like(keys: &[&'static str], name: &str) -> Option<&'static str> {
    let letters = |name: &str| -> String {
        let lowercase = name.to_ascii_lowercase();
        let singular = lowercase.trim_end_matches('s');
        singular.replace(['-', '_', '.'], "")
    };

    let name = letters(name);
    keys.iter()
        .copied()
        .find(|key| letters(key.trim_start_matches(names::PREFIX)) == name)
}

/// Finds the request that a key such as `sluice.io/slots`, `sluice/lock` or `sluice.dev.slots`
/// resembles.
fn with_similar_prefix(key: &str) -> Option<&'static str> {
    let (domain, name) = key.strip_prefix("sluice")?.rsplit_once(['/', '.'])?;
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_lowercase());
    if !domain.is_empty() && !domain.strip_prefix(['.', '-']).is_some_and(is_word) {
        return None;
    }

    names::ASKING_ANNOTATIONS.into_iter().find(|key| {
        let plural = key.trim_start_matches(names::PREFIX);
        plural == name || plural.strip_suffix('s') == Some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(key: &str) -> Option<String> {
        let annotations = BTreeMap::from([(key.to_owned(), "gpu".to_owned())]);
        unknown_annotation(&annotations).map(|unknown| unknown.to_string())
    }

    #[test]
    fn misspelt_key_suggests_the_intended_one() {
        for (key, advice) in [
            ("sluice.dev/slot", "use sluice.dev/slots"),
            ("sluice.dev/onTimeout", "use sluice.dev/on-timeout"),
            ("sluice.dev/rate_limit", "use sluice.dev/rate-limits"),
            ("sluice.io/slots", "use sluice.dev/slots"),
            ("sluice/lock", "use sluice.dev/locks"),
            ("sluice.dev.slots", "use sluice.dev/slots"),
            ("sluice", "use a key such as sluice.dev/slots"),
            ("sluice.dev/gpu", "supported annotations are sluice.dev/"),
        ] {
            let expected = format!("annotation \"{key}\" is unknown and has no effect; {advice}");
            let message = message(key).unwrap();
            assert!(message.starts_with(&expected), "{message}");
        }
    }

    #[test]
    fn valid_and_foreign_keys_are_not_reported() {
        let others = [
            "sluice.dev/slot-names.gpu",
            "sluice.dev/rules",
            "example.com/slots",
            "sluice.example.com/slots",
            "sluicebox.io/slots",
            "sluice.io/owner",
            "testenv.sluice.dev/run-for",
        ];
        let ours = names::REQUEST_ANNOTATIONS.into_iter();
        for key in ours.chain(names::CONTROLLER_ANNOTATIONS).chain(others) {
            assert_eq!(message(key), None, "{key}");
        }
    }
}
