//! Renders a [`View`] as text: the leases and ungranted requests, what the input does and does not
//! show, and the summaries.

use jiff::tz::TimeZone;

use super::coverage::Coverage;
use super::log::SECOND;
use super::summary::{Outcomes, Summary};
use super::view::{GapView, Requester, Row, View};
use crate::api::text::truncated_list;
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
    let ungranted = (!view.ungranted.is_empty()).then(|| ungranted(view, zone));
    let summary = (!view.limits.is_empty()).then(|| summary(view));
    let parts = [
        leases,
        ungranted,
        Some(statements),
        summary,
        namespaces(view),
    ];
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

/// Returns the format for these times of a table: with dates, unless all are on the last day of the
/// input or on that of `--at`.
fn time_format(
    view: &View<'_>,
    zone: &TimeZone,
    mut times: impl Iterator<Item = Time>,
) -> impl Fn(Time) -> String {
    let local = move |time: Time| zone.to_datetime(timestamp(time.0));
    let day = local(view.at.unwrap_or(view.coverage.until)).date();
    let has_dates = times.any(|time| local(time).date() != day);
    move |time| {
        if has_dates {
            format!("{} {:.0}", local(time).date(), local(time).time())
        } else {
            format!("{:.0}", local(time).time())
        }
    }
}

/// Returns a table whose first columns identify the requester of each row.
fn requesters<'a, R>(
    view: &View<'_>,
    rows: &'a [R],
    header: &str,
    of: impl Fn(&'a R) -> &'a Requester<'a>,
) -> Columns<'a, R> {
    let is_guest = |row| of(row).namespace != of(row).limit.0.namespace.as_str();
    Columns::new(rows)
        .column_if(view.limits.len() > 1, "LIMIT", |row| {
            view.label(of(row).limit)
        })
        .column_if(rows.iter().any(is_guest), "NAMESPACE", |row| {
            of(row).namespace
        })
        .column(header, |row| format!("{}/{}", of(row).kind, of(row).name))
}

fn leases(view: &View<'_>, zone: &TimeZone) -> String {
    let times = view.items.iter().flat_map(|row| [row.from, row.held_until]);
    let time = time_format(view, zone, times);
    let any = |test: &dyn Fn(&Row<'_>) -> bool| view.items.iter().any(test);
    let has_names = any(&|row| !row.slot_names.is_empty());
    let has_causes = any(&|row| row.cause.is_some_and(|cause| cause != "confirmed"));

    requesters(view, &view.items, "HOLDER", |row| &row.holder)
        .column("SLOTS", |row| {
            row.mode
                .map_or_else(|| row.slots.to_string(), str::to_owned)
        })
        .column_if(has_names, "NAMES", |row| row.slot_names.join(","))
        .column("WAITED", |row| duration(row.waited_seconds))
        .column("FROM", |row| time(row.from))
        .column("UNTIL", |row| {
            let open = || format!("after {}", time(row.held_until));
            row.until.map_or_else(open, &time)
        })
        .column_if(has_causes, "CAUSE", |row| row.cause.unwrap_or_default())
        .optional_column("USER", |row| row.holder.user)
        .optional_column("DESCRIPTION", |row| row.holder.description)
        .render()
}

fn ungranted(view: &View<'_>, zone: &TimeZone) -> String {
    let time = time_format(view, zone, view.ungranted.iter().map(|row| row.until));
    requesters(view, &view.ungranted, "NOT-GRANTED", |row| &row.requester)
        .column("WAITED", |row| duration(Some(row.waited_seconds)))
        .column("UNTIL", |row| time(row.until))
        .column("CAUSE", |row| row.cause)
        .optional_column("USER", |row| row.requester.user)
        .optional_column("DESCRIPTION", |row| row.requester.description)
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
    let labels = matching.map(|summary| view.label(summary.limit));
    Some(truncated_list(labels, LISTED_MAX)).filter(|list| !list.is_empty())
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

/// States what the rows and counts lack or include.
pub(super) fn caveats(view: &View<'_>, zone: &TimeZone) -> Vec<String> {
    let mut lines = missing_holders(view, zone);
    if let Some(until) = view
        .earlier_release_until
        .filter(|_| !view.limits.is_empty())
    {
        lines.push(format!(
            "Until {}, an earlier release logged only the requests that were granted.",
            full_time(until, zone)
        ));
    }
    if view.omitted > 0 {
        lines.push(format!(
            "Counted but not listed: {} without a grant, beyond the log's rate limit.",
            format::counted(view.omitted, "request")
        ));
    }
    let mut outcomes = view.limits.iter().map(|summary| &summary.outcomes);
    if outcomes.any(|outcomes| outcomes.cancelled > Some(0)) {
        lines.push(
            "Cancelled requests include the claims that a client withdrew, for example because its \
             pool no longer needed them."
                .to_owned(),
        );
    }
    lines
}

/// States why the listed leases may not be all that were held.
fn missing_holders(view: &View<'_>, zone: &TimeZone) -> Vec<String> {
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

fn number(count: Option<u64>) -> String {
    count.map_or_else(|| "unknown".to_owned(), |count| count.to_string())
}

/// Adds the columns about grants, ungranted requests and waits to a table.
fn with_outcomes<'a, R>(
    table: Columns<'a, R>,
    rows: &'a [R],
    of: impl Fn(&'a R) -> &'a Outcomes,
) -> Columns<'a, R> {
    let has_cancelled = rows.iter().any(|row| of(row).cancelled > Some(0));
    let has_superseded = rows.iter().any(|row| of(row).superseded > Some(0));
    table
        .column("GRANTS", |row| of(row).grants.to_string())
        .column("GAVE-UP", |row| number(of(row).gave_up))
        .column_if(has_cancelled, "CANCELLED", |row| number(of(row).cancelled))
        .column_if(has_superseded, "SUPERSEDED", |row| {
            number(of(row).superseded)
        })
        .column("MEDIAN-WAIT", |row| duration(of(row).median_wait_seconds))
        .column("LONGEST-WAIT", |row| duration(of(row).longest_wait_seconds))
}

/// Returns a row for each namespace of the limits that several used, if there are such limits.
fn namespaces(view: &View<'_>) -> Option<String> {
    let rows: Vec<_> = view
        .limits
        .iter()
        .filter(|summary| summary.namespaces.len() > 1)
        .flat_map(|summary| summary.namespaces.iter().map(|used| (summary.limit, used)))
        .collect();
    let table = Columns::new(&rows)
        .column_if(view.limits.len() > 1, "LIMIT", |(limit, _)| {
            view.label(*limit)
        })
        .column("NAMESPACE", |(_, used)| used.namespace)
        .column("SLOT-HOURS", |(_, used)| {
            format!("{:.2}", used.slot_seconds as f64 / 3_600.0)
        });
    (!rows.is_empty()).then(|| with_outcomes(table, &rows, |(_, used)| &used.outcomes).render())
}

fn summary(view: &View<'_>) -> String {
    let table = Columns::new(&view.limits)
        .column("LIMIT", |row| view.label(row.limit))
        .column_if(view.at.is_some(), "IN-USE", |row| number(row.in_use))
        .column("PEAK", |row| match row.peak.zip(row.peak_capacity) {
            Some((peak, capacity)) => format!("{peak} of {capacity}"),
            None => number(row.peak),
        })
        .column("AT-CAPACITY", |row| {
            duration(row.peak.map(|_| row.at_capacity_seconds))
        })
        .column("COVERED", |row| duration(Some(row.covered_seconds)));
    with_outcomes(table, &view.limits, |row| &row.outcomes).render()
}
