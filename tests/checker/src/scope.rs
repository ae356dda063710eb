//! The set of namespaces that a history covers.

use std::collections::BTreeSet;

/// The namespaces that a history covers. Nodes are always included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All namespaces.
    Everything,
    /// Only these namespaces, which isolates tests that share a control plane.
    Namespaces(BTreeSet<String>),
}

impl Scope {
    /// Covers one namespace.
    #[must_use]
    pub fn namespace(name: impl Into<String>) -> Self {
        Self::namespaces([name])
    }

    /// Covers several namespaces. They must include those of all limits, locks and their pods.
    #[must_use]
    pub fn namespaces(names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::Namespaces(names.into_iter().map(Into::into).collect())
    }

    /// Whether objects of this namespace are in the history.
    #[must_use]
    pub fn covers(&self, namespace: &str) -> bool {
        match self {
            Self::Everything => true,
            Self::Namespaces(names) => names.contains(namespace),
        }
    }
}
