//! The checker's view of `spec.slotNames` and `spec.pausedNames`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::limit::Limit;
use super::request::Entry;

/// The status format of a limit with named slots.
pub(super) const NAMED_FORMAT: i64 = 3;
/// The maximum number of names of one limit.
const NAMES_MAX: usize = 1000;

/// Reads a list of names. Returns an empty list if the field is absent.
pub(super) fn read_names(list: &Value) -> Vec<String> {
    let names = list.as_array().into_iter().flatten();
    names
        .filter_map(|name| name.as_str().map(ToOwned::to_owned))
        .collect()
}

/// Reads `spec.slotNames`, and expands it if it is an inclusive range such as `0..3`.
pub(super) fn read_spec_names(list: &Value) -> Vec<String> {
    let names = read_names(list);
    let range = match names.as_slice() {
        [only] => only.split_once(".."),
        _ => None,
    };
    match range.map(|(first, last)| (first.parse::<u64>(), last.parse::<u64>())) {
        Some((Ok(first), Ok(last))) => {
            let numbers = (first..=last).take(NAMES_MAX);
            numbers.map(|number| number.to_string()).collect()
        }
        _ => names,
    }
}

/// Returns `true` if there is exactly one name for each of `slots`. Any other list counts as
/// unnamed.
pub(super) fn is_complete(names: &[String], slots: i64) -> bool {
    i64::try_from(names.len()) == Ok(slots)
}

impl Entry {
    /// Returns `true` if every slot of this entry has a name.
    pub(super) fn is_named(&self) -> bool {
        is_complete(&self.slot_names, self.amount.slots())
    }
}

impl Limit {
    /// Returns `true` if the spec lists names.
    pub(super) fn is_named(&self) -> bool {
        !self.slot_names.is_empty()
    }

    /// Returns `true` if an older CRD has pruned the names from the spec.
    pub(super) fn has_lost_names(&self) -> bool {
        !self.is_named() && self.status.schema == NAMED_FORMAT
    }

    /// Returns the first `slots` names. The others are retired.
    pub(super) fn names_in_service(&self) -> impl Iterator<Item = &String> {
        let slots = usize::try_from(self.slots).unwrap_or(0);
        self.slot_names.iter().take(slots)
    }

    /// Returns the paused names that are in service. For a family, `worker` selects the pauses that
    /// apply in addition to those for all workers.
    pub(super) fn paused_in_service(&self, worker: Option<&str>) -> BTreeSet<&String> {
        let is_paused = |name: &&String| {
            let for_worker = |worker: &str| {
                let mut pauses = self.paused_names.iter().filter_map(|it| it.split_once(':'));
                pauses.any(|it| it.1 == *name && super::worker::segment(it.0) == worker)
            };
            self.paused_names.contains(*name) || worker.is_some_and(for_worker)
        };
        self.names_in_service().filter(is_paused).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn range_is_inclusive_and_bounded() {
        assert_eq!(read_spec_names(&json!(["9..11"])), ["9", "10", "11"]);
        assert_eq!(read_spec_names(&json!(["a.b", "c"])), ["a.b", "c"]);
        assert_eq!(read_spec_names(&json!(["0..99999999999"])).len(), NAMES_MAX);
        assert!(read_spec_names(&Value::Null).is_empty());
    }
}
