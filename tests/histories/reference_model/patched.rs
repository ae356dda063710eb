//! Shows that the model detects seeded bugs.

use sluice_core::LedgerBug;
use sluice_reference_model::Rule;

use super::run;

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn model_catches_a_seeded_bug_for_each_rule_of_families() {
    for (bug, rule) in [
        (LedgerBug::WorkerSpecTrusted, Rule::ForbiddenStart),
        (LedgerBug::MembershipNotRecorded, Rule::Overcounted),
        (LedgerBug::EveryWorkerCounted, Rule::NeedlessWait),
    ] {
        let mut failures = (0..200).filter_map(|seed| run(seed, Some(bug)).err());
        let is_caught = failures.any(|failure| failure.violations[0].rule == rule);
        assert!(is_caught, "no history violates {rule:?} with {bug:?}");
    }
}
