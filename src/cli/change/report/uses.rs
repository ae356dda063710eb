//! Attributes uses to the holders of a limit, whose slots are already counted.

use std::collections::{BTreeMap, BTreeSet};

use super::host::{is_address, normalize_host};
use crate::ledger::SlotCount;

/// One line of the script's output.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Use {
    /// The consumer, normalized by [`normalize_host`].
    name: String,
    pub(super) number: SlotCount,
}

impl Use {
    pub(super) fn new(name: &str, number: SlotCount) -> Self {
        Self {
            name: normalize_host(name),
            number,
        }
    }
}

/// A holder of the limit.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct HolderHosts {
    pub(super) slots: SlotCount,
    /// Names and addresses under which the holder's uses may appear, normalized by
    /// [`normalize_host`].
    pub(super) names: BTreeSet<String>,
    /// Whether the holder is a process. A pod without names is not running, and so has no uses.
    pub(super) is_process: bool,
}

/// Returns the number of uses attributable to holders, capped at each holder's slots.
///
/// Matching is greedy, starting with the names shared by the fewest holders, so that one pod's use
/// does not displace that of another pod behind the same address.
pub(super) fn used_by_holders(uses: &[Use], holders: &[HolderHosts]) -> SlotCount {
    let mut by_name: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, holder) in holders.iter().enumerate() {
        for name in &holder.names {
            by_name.entry(name).or_default().push(index);
        }
    }

    let mut remaining: Vec<SlotCount> = holders.iter().map(|holder| holder.slots).collect();
    let mut matched: Vec<(&Vec<usize>, SlotCount)> = uses
        .iter()
        .filter_map(|usage| Some((by_name.get(usage.name.as_str())?, usage.number)))
        .collect();
    matched.sort_by_key(|(holders, _)| holders.len());

    let mut found: SlotCount = 0;
    for (holders, mut number) in matched {
        for index in holders {
            let Some(slots) = remaining.get_mut(*index) else {
                continue;
            };
            let own = number.min(*slots);
            *slots = slots.saturating_sub(own);
            number = number.saturating_sub(own);
            found = found.saturating_add(own);
            if number == 0 {
                break;
            }
        }
    }
    found
}

/// Returns the number of processes that no line matches, and that lack the kind of name by which
/// the script lists its uses.
pub(super) fn unidentified(uses: &[Use], holders: &[HolderHosts]) -> usize {
    let listed: BTreeSet<&String> = uses.iter().map(|usage| &usage.name).collect();
    let lists_addresses = listed.iter().any(|name| is_address(name));
    let is_unidentified = |holder: &&HolderHosts| {
        let mut names = holder.names.iter();
        let lacks_address = lists_addresses && !names.clone().any(|name| is_address(name));
        holder.is_process
            && (holder.names.is_empty() || lacks_address)
            && !names.any(|name| listed.contains(name))
    };
    holders.iter().filter(is_unidentified).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(slots: SlotCount, names: &[&str]) -> HolderHosts {
        HolderHosts {
            slots,
            names: names.iter().map(|name| normalize_host(name)).collect(),
            is_process: true,
        }
    }

    fn count(uses: &[(&str, SlotCount)], holders: &[HolderHosts]) -> SlotCount {
        let uses: Vec<Use> = uses
            .iter()
            .map(|(name, number)| Use::new(name, *number))
            .collect();
        used_by_holders(&uses, holders)
    }

    #[test]
    fn case_and_domain_do_not_matter() {
        let sim = holder(1, &["Sim-0"]);
        assert_eq!(count(&[("SIM-0.cluster.example.com", 1)], &[sim]), 1);
        assert_eq!(count(&[("10.1.2.3", 1)], &[holder(1, &["10.1.2.4"])]), 0);
        assert_eq!(count(&[("FD00::0001", 1)], &[holder(1, &["fd00::1"])]), 1);
        let long = "a".repeat(80);
        assert_eq!(count(&[(&long[..63], 1)], &[holder(1, &[&long])]), 1);
    }

    #[test]
    fn holder_usage_is_capped_at_its_slots() {
        let holders = [holder(2, &["sim"]), holder(5, &["idle"])];
        assert_eq!(count(&[("sim", 3), ("desk", 4)], &holders), 2);
        assert_eq!(count(&[("sim", 1), ("sim", 1), ("sim", 1)], &holders), 2);
    }

    #[test]
    fn holders_behind_one_address_add_up() {
        let holders = [holder(2, &["a", "10.0.0.1"]), holder(3, &["b", "10.0.0.1"])];
        assert_eq!(count(&[("10.0.0.1", 9)], &holders), 5);
        // The use under the pod's own name is matched first, although the script prints it last.
        assert_eq!(count(&[("10.0.0.1", 3), ("a", 2)], &holders), 5);
    }

    #[test]
    fn unidentified_process_is_reported() {
        let unscheduled_pod = HolderHosts::default();
        let holders = [
            holder(1, &[]),
            holder(1, &["old"]),
            holder(1, &["new", "10.0.0.1"]),
            unscheduled_pod,
        ];
        assert_eq!(unidentified(&[Use::new("desk", 1)], &holders), 1);
        assert_eq!(unidentified(&[Use::new("10.0.0.9", 1)], &holders), 2);
        let both = [Use::new("10.0.0.9", 1), Use::new("old", 1)];
        assert_eq!(unidentified(&both, &holders), 1);
    }

    #[test]
    fn matches_a_thousand_holders() {
        let holders: Vec<HolderHosts> = (0..1_000)
            .map(|number| holder(1, &[&format!("pod-{number}"), "10.0.0.1"]))
            .collect();
        let uses: Vec<Use> = (0..2_000)
            .map(|number| Use::new(&format!("pod-{number}"), 1))
            .collect();
        assert_eq!(used_by_holders(&uses, &holders), 1_000);
    }
}
