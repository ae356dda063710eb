//! Tests that the generator produces every request option and spec field that the workloads are meant to cover.

mod fields;
mod options;

use sluice_sdk_sim::workload::{Edit, Limit, Settings, Step};
use sluice_sdk_sim::{Workload, generate, generate_focused};

/// Each generated entry must occur within this many seeds.
const SEEDS: u64 = 1_000;

/// Returns whether a workload uses an option or a field.
type IsUsed = fn(&Workload) -> bool;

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

#[test]
fn every_listed_option_and_field_is_generated() {
    let workloads: Vec<Workload> = (0..SEEDS)
        .flat_map(|seed| [generate(seed), generate_focused(seed)])
        .collect();
    for (names, is_used) in options::GENERATED.iter().chain(fields::GENERATED) {
        assert!(workloads.iter().any(is_used), "no workload uses {names}");
    }
}
