//! The set of namespaces that a history covers.

use std::collections::BTreeSet;

/// Which namespaces a history covers; nodes are always in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All namespaces.
    Everything,
    /// These namespaces, so that tests on one control plane do not see each other.
    Namespaces(BTreeSet<String>),
}

impl Scope {
    /// Covers one namespace.
    #[must_use]
    pub fn namespace(name: impl Into<String>) -> Self {
        Self::namespaces([name])
    }

    /// Covers several namespaces: all that limits, locks and their pods are in.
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
