//! The limits and locks that KEY and `--namespace` select.
//!
//! There is no current namespace without a kubeconfig, so a key without a namespace matches in all
//! of them. A key also matches the workers of a family, and a lock of the same name.

use crate::cli::args::{kind, target};
use crate::cli::error::CliError;
use crate::ledger::{LimitKey, LimitKind};

/// A filter for limits and locks. The default matches all of them.
#[derive(Clone, Default, Debug)]
pub(super) struct Selection {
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
            return Ok(Self {
                kind: is_lock.then_some(LimitKind::Lock),
                namespace: namespace.map(str::to_owned),
                name: None,
            });
        };
        let target = target::parse(key, is_lock, namespace.unwrap_or_default())?;
        let prefix = key.split_once('/').and_then(|it| kind::parse(it.0));
        Ok(Self {
            kind: (is_lock || prefix.is_some()).then_some(target.kind),
            namespace: Some(target.namespace.to_string()).filter(|it| !it.is_empty()),
            name: Some(target.name.to_string()),
        })
    }

    pub(super) fn contains(&self, key: &LimitKey) -> bool {
        let is_named = |name: &str| {
            let rest = key.name.as_str().strip_prefix(name);
            rest.is_some_and(|it| it.is_empty() || it.starts_with("--"))
        };
        let namespace = self.namespace.as_deref();
        self.kind.is_none_or(|it| it == key.kind)
            && namespace.is_none_or(|it| it == key.namespace.as_str())
            && self.name.as_deref().is_none_or(is_named)
    }
}
