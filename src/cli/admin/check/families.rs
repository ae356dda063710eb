//! Reports settings of families that match no pod. Tested in `tests/it/scenarios/workers.rs`.

use super::Finding;
use crate::cli::query::read::unhealthy::DESCRIBED_MAX;
use crate::ledger::LimitObject;

/// Returns a warning for each of the first families that have such an override or pod label.
pub(super) fn unmatched_settings(limits: &[LimitObject]) -> impl Iterator<Item = Finding> {
    let findings = limits.iter().filter_map(|limit| {
        let key = &limit.key;
        let warning = limit.unmatched_setting.as_ref()?;
        Some(Finding::warning(
            "families",
            format!("{key}: {warning}"),
            "correct that field of the family",
        ))
    });
    findings.take(DESCRIBED_MAX)
}
