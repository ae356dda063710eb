//! Renders a [`View`] as text: the leases, what the input does and does not show, and the summary.

use jiff::tz::TimeZone;

use super::coverage::Coverage;
use super::log::SECOND;
use super::view::{GapView, Row, Summary, View};
use crate::cli::output::format::{self, Time, timestamp};
use crate::cli::output::table::{Columns, printable};
use crate::ledger::Micros;

/// Maximum number of gaps, and of limits with unknown holders, that are listed.
const LISTED_MAX: usize = 5;

/// Returns the text for a terminal, with times in `zone`.
pub(super) fn render(view: &View<'_>, zone: &TimeZone) -> String {
    let mut statements = coverage(view, zone);
    statements.extend(findings(view, zone));
    statements.extend(caveats(view, zone));
    let statements: String = statements
        .iter()
        .map(|statement| printable(statement) + "\n")
        .collect();

    let leases = (!view.items.is_empty()).then(|| leases(view, zone));
    let summary = (!view.limits.is_empty()).then(|| summary(view));
    let parts = [leases, Some(statements), summary];
    parts.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// Formats a time with its date and zone.
pub(super) fn full_time(time: Time, zone: &TimeZone) -> String {
    timestamp(time.0)
        .to_zoned(zone.clone())
        .strftime("%F %T %Z")
        .to_string()
}

fn duration(seconds: Option<u64>) -> String {
    let age = |seconds: u64| format::age(Micros(seconds.saturating_mul(SECOND)), Micros(0));
    seconds.map_or_else(|| "-".to_owned(), age)
}

fn leases(view: &View<'_>, zone: &TimeZone) -> String {
    let local = |time: Time| zone.to_datetime(timestamp(time.0));
    let any = |test: &dyn Fn(&Row<'_>) -> bool| view.items.iter().any(test);
    let day = local(view.at.unwrap_or(view.coverage.until)).date();
    let has_dates =
        any(&|row| local(row.from).date() != day || local(row.held_until).date() != day);
    let time = |time: Time| {
        if has_dates {
            format!("{} {:.0}", local(time).date(), local(time).time())
        } else {
            format!("{:.0}", local(time).time())
        }
    };

    let has_namespaces = any(&|row| row.namespace != row.limit.0.namespace.as_str());
    let has_names = any(&|row| !row.slot_names.is_empty());
    let has_causes = any(&|row| row.cause.is_some_and(|cause| cause != "confirmed"));

    Columns::new(&view.items)
        .column_if(view.limits.len() > 1, "LIMIT", |row| view.label(row.limit))
        .column_if(has_namespaces, "NAMESPACE", |row| row.namespace)
        .column("HOLDER", |row| format!("{}/{}", row.kind, row.name))
        .column("SLOTS", |row| {
            row.mode
                .map_or_else(|| row.slots.to_string(), str::to_owned)
        })
        .column_if(has_names, "NAMES", |row| row.slot_names.join(","))
        .column("WAITED", |row| duration(row.waited_seconds))
        .column("FROM", |row| time(row.from))
        .column("UNTIL", |row| {
            let open = || format!("after {}", time(row.held_until));
            row.until.map_or_else(open, time)
        })
        .column_if(has_causes, "CAUSE", |row| row.cause.unwrap_or_default())
        .optional_column("USER", |row| row.user)
        .optional_column("DESCRIPTION", |row| row.description)
        .render()
}

/// Describes the period of the input and its gaps.
fn coverage(view: &View<'_>, zone: &TimeZone) -> Vec<String> {
    let period = |from, until| format!("{} to {}", full_time(from, zone), full_time(until, zone));
    let gaps = &view.coverage.gaps;
    let mut lines = vec![format!(
        "The input covers {}{}",
        period(view.coverage.from, view.coverage.until),
        if gaps.is_empty() { "." } else { ", except:" }
    )];

    let describe = |gap: &GapView| {
        let cause = match gap.missing_lines {
            Some(count) => format!("{} missing", format::counted(count, "line")),
            None => "no leader's log".to_owned(),
        };
        format!("  {} ({cause})", period(gap.from, gap.until))
    };

    // Start near `--at`, so that a gap that contains it is listed.
    let first = gaps
        .partition_point(|gap| view.at.is_some_and(|at| gap.until < at))
        .min(gaps.len().saturating_sub(LISTED_MAX));
    lines.extend(gaps.iter().skip(first).take(LISTED_MAX).map(describe));
    if gaps.len() > LISTED_MAX {
        let more = format::counted(gaps.len() - LISTED_MAX, "more gap");
        lines.push(format!("  and {more}; -o json lists all"));
    }
    lines
}

/// Returns a note if the start of a leader's log is missing.
pub(super) fn rotations(coverage: &Coverage, zone: &TimeZone) -> Option<String> {
    let (lines, at) = coverage.truncated_terms().max_by_key(|(_, at)| *at)?;
    Some(format!(
        "the leader's log lacks {} before {}: the kubelet has rotated it, or the export starts \
         later. The API server serves only the current file; export older history from your log \
         system",
        format::counted(lines, "line"),
        full_time(Time(at), zone)
    ))
}

/// Lists the limits that pass `test`, or returns `None` if there is none.
fn limits_where(view: &View<'_>, test: impl Fn(&Summary<'_>) -> bool) -> Option<String> {
    let matching = view.limits.iter().filter(|summary| test(summary));
    let names = matching
        .clone()
        .map(|summary| view.label(summary.limit))
        .take(LISTED_MAX)
        .collect::<Vec<_>>()
        .join(", ");
    match matching.count() {
        0 => None,
        count if count <= LISTED_MAX => Some(names),
        count => Some(format!("{names} and {} more", count - LISTED_MAX)),
    }
}

/// States what the input proves.
fn findings(view: &View<'_>, zone: &TimeZone) -> Vec<String> {
    let mut lines = Vec::new();
    if view.items.is_empty() && !view.limits.is_empty() {
        lines.push("No lease in the input matches.".to_owned());
    }

    if let Some(time) = view.at.map(|at| full_time(at, zone)) {
        let complete = limits_where(view, |summary| {
            summary.in_use > Some(0) && summary.unattributed == Some(0)
        });
        lines.extend(
            complete.map(|limits| format!("At {time}, all holders of {limits} are known.")),
        );
        let idle = limits_where(view, |summary| summary.in_use == Some(0));
        lines.extend(idle.map(|limits| format!("At {time}, not held: {limits}.")));
    }
    lines
}

/// States why the listed leases may not be all that were held.
pub(super) fn caveats(view: &View<'_>, zone: &TimeZone) -> Vec<String> {
    if view.limits.is_empty() {
        return vec![
            "The input has no line about the selected limit or lock. A holder from before that \
             period may have held it throughout; `sluice holders` lists the current ones."
                .to_owned(),
        ];
    }

    let unattributed = limits_where(view, |summary| summary.unattributed > Some(0));
    let missing = "granted before the input starts or in a gap";
    let Some(at) = view.at else {
        let line =
            unattributed.map(|limits| format!("Holders may be missing for {limits}: {missing}."));
        return Vec::from_iter(line);
    };

    let time = full_time(at, zone);
    let mut lines = Vec::new();
    if let Some(limits) = unattributed {
        lines.push(format!(
            "At {time}, {limits} had holders that the input does not identify: {missing}."
        ));
    }
    if let Some(limits) = limits_where(view, |summary| summary.in_use.is_none()) {
        lines.push(format!(
            "At {time}, the use of {limits} is unknown, and holders may be missing."
        ));
    }
    if view.items.iter().any(|row| row.held_until < at) {
        lines.push("A holder without a release line may have finished earlier.".to_owned());
    }
    lines
}

fn summary(view: &View<'_>) -> String {
    let number =
        |count: Option<u64>| count.map_or_else(|| "unknown".to_owned(), |count| count.to_string());
    Columns::new(&view.limits)
        .column("LIMIT", |row| view.label(row.limit))
        .column_if(view.at.is_some(), "IN-USE", |row| number(row.in_use))
        .column("PEAK", |row| match row.peak.zip(row.peak_capacity) {
            Some((peak, capacity)) => format!("{peak} of {capacity}"),
            None => number(row.peak),
        })
        .column("AT-CAPACITY", |row| {
            duration(row.peak.map(|_| row.at_capacity_seconds))
        })
        .column("COVERED", |row| duration(Some(row.covered_seconds)))
        .column("GRANTS", |row| row.grants.to_string())
        .column("MEDIAN-WAIT", |row| duration(row.median_wait_seconds))
        .column("LONGEST-WAIT", |row| duration(row.longest_wait_seconds))
        .render()
}
