//! The state of an object before and after a write.

use std::sync::Arc;

use super::claim::Claim;
use super::limit::Limit;
use super::pod::Pod;
use super::request::Entry;
use super::version::ObjectRef;

/// The change made by one write.
#[derive(Debug)]
pub(super) enum Change {
    Limit(LimitChange),
    Pod(HolderChange<Pod>),
    Claim(HolderChange<Claim>),
    Node,
}

impl Change {
    /// The UID of the pod or claim that was written.
    pub(super) fn holder(&self) -> Option<&str> {
        match self {
            Self::Pod(change) => Some(&change.uid),
            Self::Claim(change) => Some(&change.uid),
            Self::Limit(_) | Self::Node => None,
        }
    }
}

/// A write of a limit or lock.
#[derive(Debug)]
pub(super) struct LimitChange {
    pub(super) object_ref: ObjectRef,
    /// The previous version. A name gets a new UID only after a deletion, so both versions are of the same incarnation.
    pub(super) old: Option<Arc<Limit>>,
    pub(super) new: Option<Arc<Limit>>,
    /// Entries with a token that was never issued before.
    pub(super) fresh: Vec<Entry>,
    /// The highest token that was issued before.
    pub(super) highest_before: i64,
}

/// A write of a pod or a claim.
#[derive(Debug)]
pub(super) struct HolderChange<T> {
    pub(super) object_ref: ObjectRef,
    pub(super) uid: String,
    pub(super) old: Option<Arc<T>>,
    pub(super) new: Option<Arc<T>>,
}

impl<T> HolderChange<T> {
    /// Returns the new version if it satisfies `is` and the previous version, if any, did not.
    pub(super) fn became(&self, is: impl Fn(&T) -> bool) -> Option<&T> {
        let new = self.new.as_deref().filter(|it| is(it))?;
        let was = self.old.as_deref().is_some_and(is);
        (!was).then_some(new)
    }
}
