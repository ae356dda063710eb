//! Message fragments about slot names: paused names, unused names and conflicts.

use std::fmt;

use super::text::quoted;
use crate::data::bounds::{PAUSE_REASON_BYTES_MAX, PAUSED_NAMES_LISTED_MAX};
use crate::data::{Lease, LimitSpec, Name, SlotCount};

/// The consequence of a holder without names, and when it ends.
pub(super) const UNNAMED_HOLDERS: &str = "has holders without slot names, which may be using \
     any of them; nothing is granted until they finish";

/// The consequence of pruned names, and both ways to recover.
pub(super) const NAMES_MISSING: &str = "has lost its spec.slotNames, probably in a rollback to \
     older CRDs, so nothing is granted; reapply its manifest, including spec.pausedNames, or \
     delete and recreate it to use it without names";

/// Two holders of one name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NameConflict {
    name: Name,
    holders: [String; 2],
}

impl NameConflict {
    pub(crate) fn new(name: &Name, first: &Lease, second: &Lease) -> Self {
        let holder =
            |lease: &Lease| format!("{} {}/{}", lease.kind.word(), lease.namespace, lease.name);
        Self {
            name: name.clone(),
            holders: [first, second].map(holder),
        }
    }
}

impl fmt::Display for NameConflict {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        let [first, second] = &self.holders;
        write!(
            formatter,
            "slot {name} is held by both {first} and {second}. Neither is evicted, and the slot \
             is not granted until both have finished; stop one of them if they cannot share it"
        )
    }
}

/// Returns the suffix of a waiting message that lists the paused names and counts the unused ones.
/// It is empty if there are neither. `listing` is the spec that lists the names: the family's for a
/// worker limit, because other workers may use the names that this one does not.
pub(crate) fn names_suffix(spec: &LimitSpec, listing: &LimitSpec) -> String {
    let mut suffix = String::new();
    let listed = spec.paused_names().take(PAUSED_NAMES_LISTED_MAX);
    let mut paused: Vec<String> = listed.map(|(name, why)| paused_name(name, why)).collect();
    let more = spec.paused_names().skip(PAUSED_NAMES_LISTED_MAX).count();
    if more > 0 {
        paused.push(format!("{more} more"));
    }
    if !paused.is_empty() {
        suffix.push_str(&format!("; paused: {}", paused.join(", ")));
    }

    let unused = listing.unused_names();
    if unused > 0 {
        let all: SlotCount = listing.names.as_ref().map_or(0, |names| names.count());
        let verb = if unused == 1 { "is" } else { "are" };
        suffix.push_str(&format!("; {unused} of its {all} names {verb} unused"));
    }
    suffix
}

/// Formats a paused name. The reason is user input, so it is quoted, escaped and truncated.
fn paused_name(name: &Name, reason: &str) -> String {
    if reason.is_empty() {
        return name.to_string();
    }
    format!("{name} ({})", quoted(reason, PAUSE_REASON_BYTES_MAX))
}
