//! The gaps in a view of the cluster that are due to missing permissions.

use std::collections::BTreeMap;

use crate::ledger::{LimitKey, LimitKind, Name};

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

/// The limits or locks that are listed together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Part {
    /// All limits and locks of a namespace.
    Namespace(Name),
    /// One kind in a namespace.
    Kind(Name, LimitKind),
    Named(LimitKey),
}

impl Part {
    pub(crate) fn namespace(&self) -> &Name {
        match self {
            Self::Namespace(namespace) | Self::Kind(namespace, _) => namespace,
            Self::Named(key) => &key.namespace,
        }
    }

    pub(crate) fn kinds(&self) -> Vec<LimitKind> {
        match self {
            Self::Namespace(_) => vec![LimitKind::Limit, LimitKind::Lock],
            Self::Kind(_, kind) => vec![*kind],
            Self::Named(key) => vec![key.kind],
        }
    }
}

/// The outcome of listing a [`Part`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Listing {
    Read,
    Denied,
}

/// The limits and locks that were listed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Coverage {
    /// All were read, so a missing name exists nowhere.
    Cluster,
    /// Only these were listed. Nothing is known about the others.
    Parts(BTreeMap<Part, Listing>),
}

impl Default for Coverage {
    fn default() -> Self {
        Self::Parts(BTreeMap::new())
    }
}

impl Coverage {
    /// Returns the outcome for a limit or lock, or `None` if no list would have contained it.
    pub(crate) fn of(&self, key: &LimitKey) -> Option<Listing> {
        self.of_namespace(&key.namespace)
            .or_else(|| self.of_part(&Part::Kind(key.namespace.clone(), key.kind)))
            .or_else(|| self.of_part(&Part::Named(key.clone())))
    }

    /// Returns the outcome for a namespace, or `None` if it was not listed as a whole.
    pub(crate) fn of_namespace(&self, namespace: &Name) -> Option<Listing> {
        self.of_part(&Part::Namespace(namespace.clone()))
    }

    fn of_part(&self, part: &Part) -> Option<Listing> {
        match self {
            Self::Cluster => Some(Listing::Read),
            Self::Parts(listings) => listings.get(part).copied(),
        }
    }

    /// Records the outcome of a list.
    pub(crate) fn record(&mut self, part: Part, listing: Listing) {
        if let Self::Parts(listings) = self {
            listings.insert(part, listing);
        }
    }
}

/// The parts of the cluster state that the user does not have permission to read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Visibility {
    /// Warnings that describe the missing data.
    pub(crate) notes: Vec<String>,
    /// The limits and locks that were read.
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
            Some((_, denied)) if denied.contains(&kind) => {}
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
    /// Returns the visibility of a caller that has read every limit, lock and request that it needs.
    #[cfg(test)]
    pub(crate) fn complete() -> Self {
        Self {
            limits: Coverage::Cluster,
            ..Self::default()
        }
    }

    /// Records that some requests may be missing, with a note for the user.
    pub(crate) fn mark_hidden(&mut self, hidden: HiddenRequests, note: String) {
        self.hidden = self.hidden.max(hidden);
        self.notes.push(note);
    }
}
