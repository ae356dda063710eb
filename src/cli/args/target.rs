//! Parses the KEY argument: a key as in annotations, with an optional kind prefix.
//!
//! | argument | meaning |
//! |---|---|
//! | `build`, `build:worker-1` | a limit in the current namespace |
//! | `build--worker-1` | the same limit by its object name, as printed by `kubectl get` |
//! | `exports:big_co` | the limit of a worker whose name is not a key segment |
//! | `licences/matlab` | a limit in another namespace |
//! | `lock/production`, `slock/production`, `climit/build` | a kind and a key, as in kubectl and `sluice quarantine` |
//! | `lock/licences/matlab` | a kind, a namespace and a key |
//! | `lock/feature/ABC_12` | a lock that was created on demand; see [`super::lock_name`] |
//!
//! A first segment that names a kind is always parsed as the kind. For a namespace called `lock`,
//! use `--namespace`.

use super::kind;
use crate::api::key::{Key, QualifiedKey};
use crate::api::worker;
use crate::cli::error::CliError;
use crate::cli::output::table::printable;
use crate::convert;
use crate::ledger::{LimitKey, LimitKind};

/// Parses a KEY argument. Does not check that the limit or lock exists.
pub(crate) fn parse(text: &str, is_lock: bool, namespace: &str) -> Result<LimitKey, CliError> {
    let bad = |cause: &dyn std::fmt::Display| {
        let text = printable(text);
        CliError::Usage(format!(
            "invalid limit or lock {text}: {cause}. Specify a key such as matlab, \
             build:worker-1, licences/ansys, or lock/production for a lock"
        ))
    };

    let kind_first = text
        .split_once('/')
        .and_then(|(kind, rest)| Some((kind::parse(kind)?, rest)));
    let (kind, rest) = match kind_first {
        Some((LimitKind::Limit, _)) if is_lock => {
            return Err(bad(&"--lock conflicts with the kind prefix"));
        }
        Some(parsed) => parsed,
        None if is_lock => (LimitKind::Lock, text),
        None => (LimitKind::Limit, text),
    };

    let QualifiedKey {
        namespace: own,
        key,
    } = qualified(rest).or_else(|cause| match worker::parse_key(rest) {
        Ok(key) if kind == LimitKind::Limit => Ok(key),
        _ => Err(bad(&cause)),
    })?;
    if kind == LimitKind::Lock {
        key.check_lock().map_err(|cause| bad(&cause))?;
    }

    let namespace = own.as_deref().unwrap_or(namespace);
    Ok(of(kind, namespace, &key))
}

/// Returns the limit or lock that serves `key`.
pub(crate) fn of(kind: LimitKind, namespace: &str, key: &Key) -> LimitKey {
    convert::limit_key(kind, namespace.into(), &key.object_name())
}

/// Formats arguments that identify a limit or lock regardless of the current namespace:
/// `matlab -n team`.
pub(crate) fn qualified_args(target: &LimitKey) -> String {
    format!("{} -n {}", target.short(), target.namespace)
}

/// Parses a key, or the name of the object that serves a key.
fn qualified(text: &str) -> Result<QualifiedKey, crate::api::BadKey> {
    QualifiedKey::parse(text).or_else(|error| {
        let (namespace, name) = match text.split_once('/') {
            Some((namespace, name)) => (format!("{namespace}/"), name),
            None => (String::new(), text),
        };
        let key = Key::from_object_name(name).map_err(|_| error)?;
        QualifiedKey::parse(&format!("{namespace}{key}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_annotation_keys_and_kubectl_kinds() {
        for (text, expected) in [
            ("gpu", "limit team/gpu"),
            ("gpu:worker-1", "limit team/gpu:worker-1"),
            ("gpu--worker-1", "limit team/gpu:worker-1"),
            ("ops/gpu:big_co", "limit ops/gpu:big_co"),
            ("licences/matlab", "limit licences/matlab"),
            ("licences/gpu--a", "limit licences/gpu:a"),
            ("climit/gpu", "limit team/gpu"),
            ("ConcurrencyLimits/gpu", "limit team/gpu"),
            ("climit/licences/matlab", "limit licences/matlab"),
            ("lock/deploy", "lock team/deploy"),
            ("locks/ops/tag:etl", "lock ops/tag:etl"),
            ("slock/deploy", "lock team/deploy"),
            ("slock.sluice.dev/ops/deploy", "lock ops/deploy"),
            ("lock.sluice.dev/deploy", "lock team/deploy"),
            (
                "concurrencylimits.v1alpha1.sluice.dev/gpu",
                "limit team/gpu",
            ),
        ] {
            let displayed = parse(text, false, "team").unwrap().to_string();
            assert_eq!(displayed, expected, "{text}");
        }
        let worker = parse("ops/gpu:big_co", false, "team").unwrap();
        assert_eq!(worker.name.as_str(), "gpu--big-co-4322f781");
        let lock = parse("ops/deploy", true, "team").unwrap();
        assert_eq!(lock.to_string(), "lock ops/deploy");
        assert_eq!(qualified_args(&lock), "lock/deploy -n ops");
        assert_eq!(lock.other_kind().to_string(), "limit ops/deploy");
    }

    #[test]
    fn crd_short_names_parse_as_kinds() {
        use kube::CustomResourceExt as _;

        for (short_names, kind) in [
            (crate::api::Lock::shortnames(), LimitKind::Lock),
            (crate::api::ConcurrencyLimit::shortnames(), LimitKind::Limit),
        ] {
            let parsed: Vec<_> = short_names.iter().map(|it| kind::parse(it)).collect();
            assert_eq!(parsed, [Some(kind)]);
        }
    }

    #[test]
    fn invalid_key_is_explained_with_examples() {
        for (text, is_lock, cause) in [
            ("GPU", false, "'G' is not allowed"),
            ("", false, "a segment of the key is empty"),
            ("a/b/c", false, "'/' is not allowed"),
            ("lock/schema:shared", false, "these are modes"),
            ("climit/gpu", true, "--lock conflicts"),
        ] {
            let error = parse(text, is_lock, "team").unwrap_err().to_string();
            assert!(
                error.contains(cause) && error.contains("lock/production"),
                "{error}"
            );
        }
    }
}
