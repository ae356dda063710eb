//! The limits and locks that KEY and `--namespace` select.
//!
//! There is no current namespace without a kubeconfig, so a key without a namespace matches in all
//! of them. A key also matches the workers of a family, a lock of the same name, and a
//! lock that was created on demand with KEY as its name.

use crate::cli::args::{kind, lock_name, target};
use crate::cli::error::CliError;
use crate::ledger::{LimitKey, LimitKind};

/// A filter for limits and locks. The default matches all of them.
#[derive(Clone, Default, Debug)]
pub(super) struct Selection {
    /// KEY as a key.
    by_key: Filter,
    /// KEY as the name of a hashed lock.
    by_name: Option<(String, Filter)>,
}

/// Conditions on a limit or lock. An absent one always holds.
#[derive(Clone, Default, Debug)]
struct Filter {
    kind: Option<LimitKind>,
    namespace: Option<String>,
    /// The object name.
    name: Option<String>,
}

impl Selection {
    pub(super) fn new(
        key: Option<&str>,
        is_lock: bool,
        namespace: Option<&str>,
    ) -> Result<Self, CliError> {
        let Some(key) = key else {
            let by_key = Filter {
                kind: is_lock.then_some(LimitKind::Lock),
                namespace: namespace.map(str::to_owned),
                name: None,
            };
            let by_name = None;
            return Ok(Self { by_key, by_name });
        };

        let namespace = namespace.unwrap_or_default();
        let by_name = lock_name::of(key, true).and_then(|name| {
            let lock = lock_name::hashed(name, namespace)?;
            Some((name.to_owned(), Filter::of(&lock, true)))
        });

        let has_kind = is_lock
            || key
                .split_once('/')
                .is_some_and(|(prefix, _)| kind::parse(prefix).is_some());
        let by_key = match (target::parse(key, is_lock, namespace), &by_name) {
            (Ok(target), _) => Filter::of(&target, has_kind),
            (Err(_), Some((_, filter))) if has_kind => filter.clone(),
            (Err(invalid), _) => return Err(invalid),
        };
        Ok(Self { by_key, by_name })
    }

    /// Returns KEY as the name of a lock, if that name is hashed.
    pub(super) fn lock_name(&self) -> Option<&str> {
        self.by_name.as_ref().map(|(name, _)| name.as_str())
    }

    pub(super) fn contains(&self, key: &LimitKey) -> bool {
        self.by_key.contains(key)
            || self
                .by_name
                .as_ref()
                .is_some_and(|(_, filter)| filter.contains(key))
    }
}

impl Filter {
    fn of(target: &LimitKey, has_kind: bool) -> Self {
        Self {
            kind: has_kind.then_some(target.kind),
            namespace: Some(target.namespace.to_string()).filter(|namespace| !namespace.is_empty()),
            name: Some(target.name.to_string()),
        }
    }

    fn contains(&self, key: &LimitKey) -> bool {
        let is_named = |name: &str| {
            key.name
                .as_str()
                .strip_prefix(name)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with("--"))
        };
        let namespace = self.namespace.as_deref();
        self.kind.is_none_or(|kind| kind == key.kind)
            && namespace.is_none_or(|namespace| namespace == key.namespace.as_str())
            && self.name.as_deref().is_none_or(is_named)
    }
}
