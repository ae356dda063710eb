//! The slot names of a limit as plain data: the list, the paused names, and their projection onto a
//! worker.
//!
//! `limit/names.rs` decides which names are available and assigns them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ids::{Name, SlotCount, Uid};

/// The names of the slots in one lease, in the order of the limit's list at grant time.
pub type LeaseSlotNames = Arc<[Name]>;

/// The separator in a family's key for one worker's paused name, as in `worker-1:2`.
const WORKER_SEPARATOR: char = ':';

/// `spec.slotNames`, with a range expanded, and `spec.pausedNames`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct NamedSlots {
    list: Arc<[Name]>,
    /// The index of each name in `list`. Shared by all workers of a family.
    positions: Arc<BTreeMap<Name, usize>>,
    paused: BTreeMap<Name, Arc<str>>,
}

impl NamedSlots {
    /// Creates the list, with no paused names. A repeated name is dropped, so that it can never be
    /// assigned twice.
    pub fn new(names: impl IntoIterator<Item = Name>) -> Self {
        let mut list = Vec::new();
        let mut positions = BTreeMap::new();
        for name in names {
            positions.entry(name.clone()).or_insert_with(|| {
                let position = list.len();
                list.push(name);
                position
            });
        }

        Self {
            list: list.into(),
            positions: Arc::new(positions),
            paused: BTreeMap::new(),
        }
    }

    /// Replaces the paused names. The keys are those of `spec.pausedNames`, and the values are the
    /// reasons. A key that matches no name has no effect.
    #[must_use]
    pub fn with_paused(mut self, paused: impl IntoIterator<Item = (Name, Arc<str>)>) -> Self {
        self.paused = paused.into_iter().collect();
        self
    }

    /// Returns all names, including those that are not in service.
    pub fn list(&self) -> &[Name] {
        &self.list
    }

    /// Returns the reason for each paused name. In a family, a key may be `WORKER:NAME`.
    pub fn paused(&self) -> &BTreeMap<Name, Arc<str>> {
        &self.paused
    }

    /// Returns the number of names, which is the highest valid capacity.
    pub(crate) fn count(&self) -> SlotCount {
        SlotCount::try_from(self.list.len()).unwrap_or(SlotCount::MAX)
    }

    /// Returns the index of a name in the list.
    pub(crate) fn position(&self, name: &Name) -> Option<usize> {
        self.positions.get(name).copied()
    }

    /// Returns the names that are in service in a limit with this capacity.
    pub fn in_service(&self, capacity: SlotCount) -> &[Name] {
        let end = usize::try_from(capacity).unwrap_or(usize::MAX);
        self.list.get(..end).unwrap_or(&self.list)
    }

    /// Returns `true` if the name is in service in a limit with this capacity.
    pub fn is_in_service(&self, name: &Name, capacity: SlotCount) -> bool {
        let in_service = self.in_service(capacity).len();
        self.position(name).is_some_and(|at| at < in_service)
    }

    /// Returns the names of a family's worker. A pause for that worker alone takes precedence over
    /// a pause for all workers.
    pub(super) fn for_worker(&self, worker: &Name) -> Self {
        let mut paused = BTreeMap::new();
        for (key, reason) in &self.paused {
            match key.as_str().rsplit_once(WORKER_SEPARATOR) {
                Some((owner, name)) if owner == worker.as_str() => {
                    paused.insert(Name::from(name), Arc::clone(reason));
                }
                Some(_) => {}
                None => {
                    paused.entry(key.clone()).or_insert(Arc::clone(reason));
                }
            }
        }
        paused.retain(|name, _| self.positions.contains_key(name));

        Self {
            list: Arc::clone(&self.list),
            positions: Arc::clone(&self.positions),
            paused,
        }
    }
}

/// The state of one slot name, for display.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamedSlot {
    /// The name.
    pub name: Name,
    /// Whether the name is among the first `spec.slots` names.
    pub in_service: bool,
    /// The reason, possibly empty, if the name is paused.
    pub paused: Option<Arc<str>>,
    /// The holders of the name. There are several only after a conflicting adoption.
    pub holders: Vec<Uid>,
}
