//! The slot names of a grant, and their lookup by key.
//!
//! Tested through the guard by `tests/sdk_shared/names.rs`.

use std::collections::BTreeMap;

use super::{Loss, Token, Wanted};
use sluice_api::claim::ClaimGrant;
use sluice_api::key::quoted;
use sluice_api::slot_names::{first_segment, group_names};

/// The error returned by [`Slots::name`](crate::Slots::name) and
/// [`Slots::names`](crate::Slots::names).
///
/// ```
/// use sluice::client::{Client, NameError, Wait as _};
///
/// let slots = Client::embedded([("matlab", 2)])?.concurrency("matlab").acquire().wait()?;
/// assert!(matches!(slots.name("matlab"), Err(NameError::Unnamed { .. })));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NameError {
    /// The request included no limit with this key.
    #[error("no slot name for {}: no such limit was requested; {}", quoted(.key), suggest(.held))]
    NotRequested {
        /// The key that was looked up.
        key: String,
        /// The keys of the limits that are held.
        held: Vec<String>,
    },
    /// The limit does not exist, and the request ignores missing limits.
    #[error(
        "no slot name for {}: the limit does not exist and was skipped; create it with slot names",
        quoted(.key)
    )]
    Missing {
        /// The key that was looked up.
        key: String,
    },
    /// The slots were granted without names.
    #[error(
        "no slot name for {}: its slots were granted without names; set spec.slotNames on the limit and acquire again",
        quoted(.key)
    )]
    Unnamed {
        /// The key that was looked up.
        key: String,
    },
    /// One name was expected, but several are held.
    #[error(
        "no single slot name for {}: {} names are held; use names() to get all of them",
        quoted(.key),
        .names.len()
    )]
    Several {
        /// The key that was looked up.
        key: String,
        /// The names.
        names: Vec<String>,
    },
    /// The slots were lost, so another holder may have their names.
    #[error("the slots were lost: {0}; another holder may have their names, so acquire them again")]
    Lost(Loss),
}

fn suggest(held: &[String]) -> String {
    match held {
        [] => "add it to the request".to_owned(),
        held => format!("add it to the request, or use one of: {}", held.join(", ")),
    }
}

/// The names that a claim was granted. They are fixed for the lifetime of the claim.
#[derive(Clone, Debug, Default)]
pub struct GrantedNames(Vec<ClaimGrant>);

impl<'a> FromIterator<&'a ClaimGrant> for GrantedNames {
    fn from_iter<I: IntoIterator<Item = &'a ClaimGrant>>(grants: I) -> Self {
        Self(
            grants
                .into_iter()
                .filter(|grant| !grant.slot_names.is_empty())
                .cloned()
                .collect(),
        )
    }
}

impl FromIterator<ClaimGrant> for GrantedNames {
    fn from_iter<I: IntoIterator<Item = ClaimGrant>>(grants: I) -> Self {
        Self(
            grants
                .into_iter()
                .filter(|grant| !grant.slot_names.is_empty())
                .collect(),
        )
    }
}

impl GrantedNames {
    /// Returns the names grouped by the first segment of their limit's key.
    pub(crate) fn by_segment(&self) -> BTreeMap<String, Vec<String>> {
        self.grouped(&|_| true)
    }

    /// Returns the names that a query selects: those of the limit with exactly that key if it has
    /// any, or else those of all limits below the key.
    pub(crate) fn find(&self, query: &NameQuery<'_>) -> Option<Vec<String>> {
        let exact = self.grouped(&|grant| query.is_exact(&grant.namespace, &grant.key));
        let groups = if exact.is_empty() {
            self.grouped(&|grant| query.covers(&grant.namespace, &grant.key))
        } else {
            exact
        };
        // All keys that a query selects have the same first segment.
        groups.into_values().next()
    }

    fn grouped(&self, select: &dyn Fn(&ClaimGrant) -> bool) -> BTreeMap<String, Vec<String>> {
        let grants = self
            .0
            .iter()
            .filter(|grant| select(grant))
            .map(|grant| (&*grant.namespace, &*grant.key, &*grant.slot_names));

        let mut groups = BTreeMap::new();
        for (segment, names) in group_names(grants, |key| first_segment(key).to_owned()) {
            groups.insert(segment, names.into_iter().map(str::to_owned).collect());
        }
        groups
    }
}

/// A key or its leading segments, optionally prefixed with a namespace.
pub(crate) struct NameQuery<'a> {
    text: &'a str,
    /// The namespace of the claim.
    own_namespace: &'a str,
}

impl<'a> NameQuery<'a> {
    pub(crate) fn new(text: &'a str, own_namespace: &'a str) -> Self {
        Self {
            text,
            own_namespace,
        }
    }

    /// Explains why the query selects no name of a grant with these tokens and skipped limits.
    pub(crate) fn error(&self, tokens: &[Token], missing: &[Wanted]) -> NameError {
        let key = self.text.to_owned();
        let limits = tokens.iter().filter(|token| !token.lock);
        let is_skipped = |wanted: &Wanted| {
            let (namespace, key) = self.qualify(&wanted.key);
            !wanted.lock && self.covers(namespace, key)
        };

        if limits
            .clone()
            .any(|token| self.covers(&token.namespace, &token.key))
        {
            NameError::Unnamed { key }
        } else if missing.iter().any(is_skipped) {
            NameError::Missing { key }
        } else {
            let held = limits.map(|token| token.key.clone()).collect();
            NameError::NotRequested { key, held }
        }
    }

    fn qualify(&self, key: &'a str) -> (&'a str, &'a str) {
        key.split_once('/').unwrap_or((self.own_namespace, key))
    }

    fn is_exact(&self, namespace: &str, key: &str) -> bool {
        self.qualify(self.text) == (namespace, key)
    }

    /// Returns whether the query is this key or its leading segments. A query without a namespace
    /// matches in every namespace, as the pod annotation does.
    fn covers(&self, namespace: &str, key: &str) -> bool {
        let (required, prefix) = self.text.split_once('/').unwrap_or((namespace, self.text));
        if required != namespace {
            return false;
        }

        key.strip_prefix(prefix)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn grant(namespace: &str, key: &str, names: &[&str]) -> ClaimGrant {
        let grant = json!({
            "kind": "ConcurrencyLimit", "namespace": namespace, "key": key, "uid": "u", "slots": 1, "token": 1,
            "slotNames": names,
        });
        serde_json::from_value(grant).unwrap()
    }

    #[test]
    fn exact_key_takes_precedence_over_leading_segments() {
        let granted = GrantedNames::from_iter([
            grant("own", "gpu:b:x", &["4"]),
            grant("own", "gpu:a", &["2", "3"]),
            grant("own", "gpu", &[]),
            grant("own", "gpus", &["9"]),
            grant("own", "env", &["amber"]),
            grant("shared", "env", &["birch"]),
            grant("shared", "db:eu", &["first"]),
        ]);
        for (key, expected) in [
            ("gpu", Some("2,3,4")),
            ("gpu:a", Some("2,3")),
            ("gpu:b", Some("4")),
            ("own/gpu:b:x", Some("4")),
            ("env", Some("amber")),
            ("shared/env", Some("birch")),
            ("db", Some("first")),
            ("shared/db", Some("first")),
            ("own/db", None),
            ("gp", None),
            ("gpu:", None),
            ("", None),
        ] {
            let found = granted.find(&NameQuery::new(key, "own"));
            assert_eq!(found.map(|it| it.join(",")).as_deref(), expected, "{key}");
        }
        assert_eq!(granted.by_segment()["env"], ["amber", "birch"]);
    }
}
