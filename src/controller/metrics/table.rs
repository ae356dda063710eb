//! Generates the metrics table in `docs/metrics.md` from a scrape, so that it is complete and each
//! metric is described only once.

use std::fmt::Write as _;

use super::limits::GaugeSnapshot;
use super::{KindLabel, Metrics, WriteLabels};
use crate::ledger::LimitGroup;

/// Returns a Markdown table with the name, type, labels and help text of each metric.
pub(crate) fn reference() -> String {
    let metrics = Metrics::new();
    let inner = &metrics.0;
    inner.limits.publish(GaugeSnapshot::with_all_series());
    let group = LimitGroup::LocksOnDemand("".into());
    inner.timings.update_groups([(group, true)].into());
    // A labelled metric has no series until a label set is created.
    let kind = "";
    let outcome = "";
    let label = KindLabel { kind };
    drop(inner.releases.get_or_create(&label));
    drop(inner.watch_errors.get_or_create(&label));
    drop(inner.writes.get_or_create(&WriteLabels { kind, outcome }));

    let mut rows = "| metric | type | labels | meaning |\n|---|---|---|---|\n".to_owned();
    let scrape = metrics.render();
    for described in scrape.split("# HELP ").skip(1) {
        let mut lines = described.lines();
        let mut next = || lines.next().unwrap_or_default();
        let (_, help) = next().split_once(' ').unwrap_or_default();
        let kind = next().rsplit(' ').next().unwrap_or_default();
        let series = next().split([' ', '}']).next().unwrap_or_default();
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let name = name.strip_suffix("_sum").unwrap_or(name);
        let labels: Vec<String> = labels
            .split(',')
            .filter_map(|pair| pair.split_once('='))
            .map(|(label, _)| format!("`{label}`"))
            .collect();

        let help = help.trim_end_matches('.');
        // Writing to a String cannot fail.
        let _ = writeln!(
            rows,
            "| `{name}` | {kind} | {} | {help} |",
            labels.join(", ")
        );
    }
    rows
}
