//! Display of slot names: the listed, paused, unused and held names of a limit.

use schemars::JsonSchema;
use serde::Serialize;

use crate::api::slot_names::{compact, split_paused_key};
use crate::api::text::truncated_list;
use crate::cli::command_line::changes;
use crate::cli::output::format;
use crate::cli::output::table::{Cell, Columns, Tone};
use crate::cli::query::model::leases;
use crate::ledger::{Lease, LimitObject, Name, NamedSlot, NamedSlots};

/// The maximum number of names that one message or cell lists.
const LISTED_MAX: usize = 12;

/// A paused slot name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
pub(crate) struct PausedName {
    /// Slot name.
    pub(crate) name: String,
    /// Worker that the name is paused for. Absent if it is paused for all workers, or if the limit
    /// is not a family.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) worker: Option<String>,
    /// Reason for the pause. May be empty.
    pub(crate) reason: String,
}

impl PausedName {
    /// Returns `birch`, or `worker-1:2` for one worker's name.
    fn label(&self) -> String {
        paused_key(self.worker.as_deref(), &self.name)
    }

    /// Returns the name followed by the reason, such as `birch (disk full)`.
    pub(crate) fn describe(&self) -> String {
        match self.reason.as_str() {
            "" => self.label(),
            reason => format!("{} ({reason})", self.label()),
        }
    }
}

/// Returns the key in `spec.pausedNames` that pauses `name`, for one worker or for all.
pub(crate) fn paused_key(worker: Option<&str>, name: &str) -> String {
    match worker {
        Some(worker) => format!("{worker}:{name}"),
        None => name.to_owned(),
    }
}

/// Returns the names in the spec, if this is a named limit.
pub(crate) fn of(limit: &LimitObject) -> Option<&NamedSlots> {
    limit.spec.read()?.names.as_deref()
}

/// Returns all names in the spec, with a range expanded.
pub(crate) fn listed(limit: &LimitObject) -> Vec<String> {
    strings(of(limit).map(NamedSlots::list).unwrap_or_default())
}

/// Returns the names of a lease.
pub(crate) fn held(lease: &Lease) -> Vec<String> {
    strings(lease.names())
}

fn strings(names: &[Name]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}

/// Returns the names that are not in service. For a family, these are the names that no override
/// puts in service either.
pub(crate) fn unused(limit: &LimitObject) -> Vec<String> {
    let count = limit.spec.read().map_or(0, |spec| spec.unused_names());
    let list = of(limit).map(NamedSlots::list).unwrap_or_default();
    let first = list
        .len()
        .saturating_sub(usize::try_from(count).unwrap_or(usize::MAX));
    strings(list.get(first..).unwrap_or_default())
}

/// Returns the listed names that are paused.
pub(crate) fn paused(limit: &LimitObject) -> Vec<PausedName> {
    partition_paused(limit).0
}

/// Splits `spec.pausedNames` into the entries that match a listed name and those that do not.
fn partition_paused(limit: &LimitObject) -> (Vec<PausedName>, Vec<PausedName>) {
    let Some(names) = of(limit) else {
        return Default::default();
    };

    let entries = names.paused().iter().map(|(key, reason)| {
        let (worker, name) = split_paused_key(key.as_str());
        PausedName {
            name: name.to_owned(),
            worker: worker.map(|segment| crate::api::worker::name(segment).into_owned()),
            reason: reason.to_string(),
        }
    });
    entries.partition(|paused| names.is_in_service(&paused.name.as_str().into(), u64::MAX))
}

/// Formats names for a message: `amber, birch`, or `0..7`. A long list is truncated.
pub(crate) fn summary(names: &[String]) -> String {
    match names.len() {
        ..=2 => names.join(", "),
        _ => truncated_list(compact(names), LISTED_MAX),
    }
}

/// Returns the notes about names that are never granted, and about pauses that have no effect.
pub(crate) fn spec_notes(limit: &LimitObject) -> Vec<String> {
    let unlisted = partition_paused(limit).1.into_iter().take(LISTED_MAX);
    let unlisted = unlisted.map(|pause| {
        let key = &limit.key;
        format!(
            "{key} pauses {}, which is not one of its names; to remove the entry, run `{}`",
            pause.label(),
            changes::resume_name(key, pause.worker.as_deref(), &pause.name)
        )
    });
    unused_note(limit).into_iter().chain(unlisted).collect()
}

/// Returns a note about the names that are not in service. A worker's limit has none, because its
/// family may list more names for larger workers.
pub(crate) fn unused_note(limit: &LimitObject) -> Option<String> {
    if limit.owner.is_some() {
        return None;
    }

    let spec = limit.spec.read()?;
    let count = of(limit)?.list().len();
    let unused = unused(limit);
    let verb = match unused.len() {
        0 => return None,
        1 => "is",
        _ => "are",
    };

    Some(format!(
        "{} has {} but {}, so {} {verb} unused",
        limit.key,
        format::counted(count, "name"),
        format::counted(spec.capacity, "slot"),
        summary(&unused)
    ))
}

/// Returns a note that lists the paused names with their reasons.
pub(crate) fn paused_note(limit: &LimitObject) -> Option<String> {
    let paused: Vec<String> = paused(limit).iter().map(PausedName::describe).collect();
    (!paused.is_empty()).then(|| format!("{} has paused names: {}", limit.key, summary(&paused)))
}

/// Returns [`spec_notes`] and [`paused_note`].
pub(crate) fn notes(limit: &LimitObject) -> Vec<String> {
    let mut notes = spec_notes(limit);
    notes.extend(paused_note(limit));
    notes
}

/// Returns the leases of a named limit that have no names. They block all grants.
fn unnamed_holders(limit: &LimitObject) -> usize {
    let leases = leases::entries(limit).filter(|(lease, _)| lease.names().is_empty());
    of(limit).map_or(0, |_| leases.count())
}

/// Renders a table of paused names, preceded by an empty line. Empty if there are none.
pub(crate) fn paused_table(paused: &[PausedName]) -> String {
    if paused.is_empty() {
        return String::new();
    }

    let has_workers = paused.iter().any(|pause| pause.worker.is_some());
    let table = Columns::new(paused)
        .column("PAUSED", |row| {
            Cell::toned(row.name.as_str(), Tone::Notable)
        })
        .column_if(has_workers, "WORKER", |row| {
            row.worker.as_deref().unwrap_or("(all)")
        })
        .column("REASON", |row| row.reason.as_str());
    format!("\n{}", table.render())
}

/// Renders the state of every name, preceded by an empty line. Adjacent names in the same state
/// share a row. A family has no holders, so only its paused names are listed.
pub(crate) fn state_table(limit: &LimitObject) -> String {
    let parts = limit.spec.read().zip(limit.status.read());
    let Some((spec, status)) = parts.filter(|(spec, _)| spec.family.is_none()) else {
        return paused_table(&paused(limit));
    };
    let slots = spec.named_slots(status);
    if slots.is_empty() {
        return String::new();
    }

    let is_unknown = unnamed_holders(limit) > 0;
    let is_alike = |a: &NamedSlot, b: &NamedSlot| {
        (a.in_service, &a.paused, &a.holders) == (b.in_service, &b.paused, &b.holders)
    };
    let mut rows = Vec::new();
    for run in slots.chunk_by(is_alike) {
        let [slot, ..] = run else { continue };
        let names: Vec<String> = run.iter().map(|other| other.name.to_string()).collect();
        rows.push((names, slot));
    }

    let holders = |slot: &NamedSlot| {
        leases::entries(limit)
            .filter(|(lease, _)| slot.holders.contains(&lease.uid))
            .map(|(lease, _)| holder(lease))
            .collect::<Vec<_>>()
    };
    let table = Columns::new(&rows)
        .column("SLOT", |(names, _)| summary(names))
        .column("STATE", |(_, slot)| state_cell(slot, is_unknown))
        .column("HOLDER", |(_, slot)| holders(slot).join(", "))
        .optional_column("REASON", |(_, slot)| slot.paused.as_deref());
    format!("\n{}", table.render())
}

/// Returns the holder of a lease, such as `pod team/a`.
pub(crate) fn holder(lease: &Lease) -> String {
    format!("{} {}/{}", lease.kind.word(), lease.namespace, lease.name)
}

/// `is_unknown` is set if a holder without names may be using any name.
fn state_cell(slot: &NamedSlot, is_unknown: bool) -> Cell {
    match (slot.holders.len(), slot.paused.is_some(), slot.in_service) {
        (2.., ..) => Cell::toned("Conflict", Tone::Bad),
        (_, true, _) => Cell::toned("Paused", Tone::Notable),
        (1, false, true) => "Held".into(),
        (1, false, false) => Cell::toned("Retiring", Tone::Notable),
        (0, false, false) => Cell::toned("Unused", Tone::Faint),
        (0, false, true) if is_unknown => Cell::toned("Unknown", Tone::Notable),
        (0, false, true) => Cell::toned("Free", Tone::Good),
    }
}

/// Returns a warning for a single name such as `0-3`, which was probably meant as a range.
pub(crate) fn range_warning(names: &crate::api::slot_names::SlotNames) -> Option<String> {
    let [name] = names.entries() else {
        return None;
    };
    let (first, last) = name.split_once('-')?;
    let first: u32 = first.parse().ok()?;
    let last: u32 = last.parse().ok()?;
    (first < last).then(|| format!("{name} is a single name; for a range, write {first}..{last}"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::cli::fixtures;

    fn limit(spec: Value, holders: &[(&str, &[&str])]) -> LimitObject {
        fixtures::read(&fixtures::named_limit("gpu", spec, holders))
    }

    fn cells(table: &str) -> Vec<String> {
        let plain = anstream::adapter::strip_str(table).to_string();
        let row = |line: &str| {
            let cells = line.split("   ").map(str::trim).filter(|it| !it.is_empty());
            cells.collect::<Vec<_>>().join("|")
        };
        plain.trim().lines().map(row).collect()
    }

    #[test]
    fn summary_uses_ranges_and_truncates_long_lists() {
        let numbers =
            |range: std::ops::Range<u32>| range.map(|it| it.to_string()).collect::<Vec<_>>();
        assert_eq!(summary(&numbers(2..4)), "2, 3");
        assert_eq!(summary(&numbers(0..1000)), "0..999");
        let words: Vec<String> = ('a'..='z').map(String::from).collect();
        assert!(summary(&words).ends_with("k, l and 14 more"));
    }

    #[test]
    fn state_table_lists_every_state_and_escapes_reasons() {
        let spec = json!({"slots": 7, "slotNames": ["0..9"], "pausedNames": {"2": "ECC\u{1b}[2J"}});
        let limit = limit(
            spec,
            &[("a", &["0", "1"]), ("b", &["6"]), ("c", &["6", "old"])],
        );
        assert_eq!(
            cells(&state_table(&limit)),
            [
                "SLOT|STATE|HOLDER|REASON",
                "0, 1|Held|pod team/a",
                "2|Paused|ECC\\u{1b}[2J",
                "3..5|Free",
                "6|Conflict|pod team/b, pod team/c",
                "7..9|Unused",
                "old|Retiring|pod team/c",
            ]
        );
    }

    #[test]
    fn no_name_is_free_while_a_holder_has_none() {
        let object = fixtures::limit(
            "gpu",
            json!({"slots": 2, "slotNames": ["a", "b"]}),
            &[("old", 1)],
        );
        assert_eq!(
            cells(&state_table(&fixtures::read(&object)))[1],
            "a, b|Unknown"
        );
    }

    #[test]
    fn unnamed_limit_has_no_table_and_no_notes() {
        let limit = fixtures::read(&fixtures::limit("gpu", json!({"slots": 2}), &[("a", 1)]));
        assert_eq!((state_table(&limit), notes(&limit)), Default::default());
    }

    #[test]
    fn notes_report_unused_unlisted_and_paused_names() {
        let paused = json!({"amber": "disk full", "brich": ""});
        let spec =
            json!({"slots": 1, "slotNames": ["amber", "birch", "cedar"], "pausedNames": paused});
        assert_eq!(
            notes(&limit(spec, &[])),
            [
                "limit team/gpu has 3 names but 1 slot, so birch, cedar are unused",
                "limit team/gpu pauses brich, which is not one of its names; to remove the \
                 entry, run `sluice resume gpu --name brich -n team`",
                "limit team/gpu has paused names: amber (disk full)",
            ]
        );
    }

    #[test]
    fn family_counts_overrides_and_lists_pauses_by_worker() {
        let spec = json!({
            "slots": 4, "slotNames": ["0..7"], "perWorker": {"overrides": {"big": 8}},
            "pausedNames": {"1": "", "big:7": "ECC errors"},
        });
        let family = limit(spec, &[]);
        assert_eq!(
            notes(&family),
            ["limit team/gpu has paused names: 1, big:7 (ECC errors)"]
        );
        assert_eq!(
            cells(&state_table(&family)),
            ["PAUSED|WORKER|REASON", "1|(all)", "7|big|ECC errors"]
        );
    }
}
