//! The gaps in a view of the cluster that are due to missing permissions.

use std::collections::BTreeMap;

use crate::ledger::Name;

/// The waiting requests that may be missing because the user cannot read them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum HiddenRequests {
    #[default]
    Nothing,
    /// Requests in other namespaces, for limits that serve those namespaces.
    OtherNamespaces,
    /// Requests in any namespace, including the queried ones.
    All,
}

/// The outcome of listing the limits and locks of one namespace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Listing {
    Read,
    Denied,
}

/// The namespaces whose limits and locks were listed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Coverage {
    /// All were read, so a missing name exists nowhere.
    Cluster,
    /// Only these were listed. Nothing is known about the others.
    Namespaces(BTreeMap<Name, Listing>),
}

impl Default for Coverage {
    fn default() -> Self {
        Self::Namespaces(BTreeMap::new())
    }
}

impl Coverage {
    /// Returns the outcome for a namespace, or `None` if it was not listed.
    pub(crate) fn of(&self, namespace: &Name) -> Option<Listing> {
        match self {
            Self::Cluster => Some(Listing::Read),
            Self::Namespaces(listings) => listings.get(namespace).copied(),
        }
    }

    /// Records the outcome for a namespace.
    pub(crate) fn record(&mut self, namespace: Name, listing: Listing) {
        if let Self::Namespaces(listings) = self {
            listings.insert(namespace, listing);
        }
    }
}

/// The parts of the cluster state that the user does not have permission to read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Visibility {
    /// Warnings that describe the missing data.
    pub(crate) notes: Vec<String>,
    /// The namespaces whose limits and locks were read.
    pub(crate) limits: Coverage,
    /// The waiting requests that may be missing.
    pub(crate) hidden: HiddenRequests,
    /// Whether the labels of a queried namespace are unreadable, so that namespace selectors cannot
    /// be evaluated for it.
    pub(crate) lacks_labels: bool,
}

/// The reads that were denied, which one note describes together.
#[derive(Clone, Debug, Default)]
pub(crate) struct Denials {
    /// Each location, such as `in namespace a`, with the kinds that could not be read there.
    by_location: Vec<(String, Vec<&'static str>)>,
}

impl Denials {
    pub(crate) fn record(&mut self, kind: &'static str, location: String) {
        let mut known = self.by_location.iter_mut();
        match known.find(|(other, _)| *other == location) {
            Some((_, denied)) => denied.push(kind),
            None => self.by_location.push((location, vec![kind])),
        }
    }

    /// Returns the note, if any read was denied.
    pub(crate) fn note(&self) -> Option<String> {
        let denied = self
            .by_location
            .iter()
            .map(|(location, kinds)| format!("{} {location}", join_with_and(kinds)))
            .reduce(|list, next| format!("{list}, or {next}"))?;
        Some(format!(
            "you do not have permission to read {denied}, so some waiting requests may not be \
             shown or counted"
        ))
    }
}

fn join_with_and(words: &[&str]) -> String {
    match words {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => words.concat(),
    }
}

impl Visibility {
    /// Records that some requests may be missing, with a note for the user.
    pub(crate) fn mark_hidden(&mut self, hidden: HiddenRequests, note: String) {
        self.hidden = self.hidden.max(hidden);
        self.notes.push(note);
    }
}
