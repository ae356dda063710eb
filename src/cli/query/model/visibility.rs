//! The gaps in a view of the cluster that are due to missing permissions.

use std::collections::BTreeSet;

/// The waiting requests that may be missing because the user cannot read them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(in crate::cli) enum HiddenRequests {
    #[default]
    Nothing,
    /// Requests in other namespaces, for limits that serve those namespaces.
    OtherNamespaces,
    /// Requests in any namespace, including the queried ones.
    All,
}

/// The parts of the cluster state that the user does not have permission to read.
#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct Visibility {
    /// Warnings that describe the missing data.
    pub(in crate::cli) notes: Vec<String>,
    /// The namespaces whose limits and locks were read. `None` means all.
    pub(in crate::cli) readable_namespaces: Option<BTreeSet<String>>,
    /// The waiting requests that may be missing.
    pub(in crate::cli) hidden: HiddenRequests,
    /// Whether the labels of a queried namespace are unreadable, so that namespace selectors cannot
    /// be evaluated for it.
    pub(in crate::cli) lacks_labels: bool,
}

impl Visibility {
    /// Records that some requests may be missing, with a note for the user.
    pub(in crate::cli) fn mark_hidden(&mut self, hidden: HiddenRequests, note: String) {
        self.hidden = self.hidden.max(hidden);
        self.notes.push(note);
    }
}
