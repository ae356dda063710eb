//! Tables of everything that a user can set, each entry with a generator or the reason for its exclusion.
//!
//! The tests compare the tables with the SDK's source and the CRD schemas, so a new option fails them until someone
//! decides how it is tested.

mod fields;
mod options;
mod source;

use std::collections::BTreeSet;

use sluice_workloads::workload::{Edit, Limit, Settings, Step};
use sluice_workloads::{Workload, generate, generate_focused};

/// Each generated entry must occur within this many seeds.
const SEEDS: u64 = 1_000;

/// How an entry is tested.
#[derive(Clone, Copy)]
enum Coverage {
    /// The workloads that satisfy this predicate use it.
    Generated(fn(&Workload) -> bool),
    /// No workload uses it, for this reason.
    Excluded(&'static str),
}

/// Rows of a prefix, the names that follow it separated by spaces, and their coverage.
type Table = [(&'static str, &'static str, Coverage)];

/// The coverage of an entry that every workload uses.
const ALWAYS: Coverage = Coverage::Generated(|_| true);

fn has_step(workload: &Workload, is_match: fn(&Step) -> bool) -> bool {
    workload.steps().any(is_match)
}

fn has_take(workload: &Workload, is_match: fn(&Step) -> bool) -> bool {
    workload
        .steps()
        .any(|it| workload.is_take(it) && is_match(it))
}

fn has_request(workload: &Workload, is_match: fn(&Step) -> bool) -> bool {
    workload
        .steps()
        .any(|it| !workload.is_take(it) && is_match(it))
}

fn has_limit(workload: &Workload, is_match: fn(Limit, Settings) -> bool) -> bool {
    let mut limits = workload.limits.iter().enumerate();
    limits.any(|(index, limit)| is_match(*limit, workload.settings(index)))
}

fn has_edit(workload: &Workload, is_match: fn(Limit, Edit) -> bool) -> bool {
    workload
        .changes
        .iter()
        .any(|it| is_match(workload.limits[it.limit], it.edit))
}

fn assert_complete(table: &Table, actual: &BTreeSet<String>) {
    let mut listed = BTreeSet::new();
    for (prefix, names, _) in table {
        for name in names.split_whitespace() {
            assert!(
                listed.insert(format!("{prefix}{name}")),
                "{prefix}{name} is listed twice"
            );
        }
    }
    let (missing, stale) = (actual - &listed, &listed - actual);
    assert!(
        missing.is_empty(),
        "add a generator or an exclusion for {missing:?}"
    );
    assert!(stale.is_empty(), "remove the entries for {stale:?}");
}

#[test]
fn table_lists_every_public_method() {
    assert_complete(options::METHODS, &source::public_methods(options::TYPES));
}

#[test]
fn table_lists_every_request_option() {
    assert_complete(options::DRAFT, &source::draft_fields());
}

#[test]
fn table_lists_every_spec_field() {
    assert_complete(fields::FIELDS, &source::spec_fields());
}

#[test]
fn every_entry_is_generated_or_has_a_reason() {
    let workloads: Vec<Workload> = (0..SEEDS)
        .flat_map(|seed| [generate(seed), generate_focused(seed)])
        .collect();
    for (prefix, names, coverage) in [options::METHODS, options::DRAFT, fields::FIELDS].concat() {
        let is_covered = match coverage {
            Coverage::Generated(is_used) => workloads.iter().any(is_used),
            Coverage::Excluded(reason) => !reason.is_empty(),
        };
        assert!(is_covered, "{prefix}{names}");
    }
}
