//! Renders an explanation as the text of `sluice why`, which `sluice top` displays and the web page
//! copies.

use std::fmt::Write as _;

use super::{Explanation, describe_state};
use crate::cli::output::format;
use crate::cli::output::table::{Columns, printable, styled};
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::read::questions::Usage;
use crate::cli::query::read::snapshot::Snapshot;

/// Returns the headline, the lines of the explanation and the table of limits, with colours.
pub(crate) fn text(
    explanation: &Explanation,
    snapshot: &Snapshot,
    request: &RequestInfo,
) -> String {
    let (state, tone) = describe_state(explanation, snapshot.now, request);
    let mut out = styled(
        &format!(
            "{} {}/{} {state}: {}",
            request.view.kind().word(),
            explanation.namespace,
            explanation.name,
            explanation.reason
        ),
        tone,
    );

    out.push('\n');
    for line in explanation.lines(snapshot.now) {
        // Writing to a String cannot fail.
        let _ = writeln!(out, "{}", printable(&line));
    }

    if !explanation.limits.is_empty() {
        let _ = write!(out, "\n{}", limit_table(explanation));
    }
    out
}

/// Renders the limits and locks of a request.
fn limit_table(explanation: &Explanation) -> String {
    let limits = &explanation.limits;
    let has_names = limits.iter().any(|row| !row.slot_names.is_empty());

    Columns::new(limits)
        .column("NAMESPACE", |row| row.namespace.as_str())
        .column("KEY", |row| format::short(row.kind, &row.limit.label()))
        .column("WANTS", |row| match row.slots {
            Some(slots) => slots.to_string(),
            None => row.mode.clone().unwrap_or_default(),
        })
        .column("HELD", |row| if row.held { "yes" } else { "no" })
        .column_if(has_names, "SLOT", |row| format::slot_names(&row.slot_names))
        .column("IN-USE", |row| match row.usage {
            Usage::Known {
                in_use,
                external: 0,
                ..
            } => in_use.to_string(),
            Usage::Known {
                in_use, external, ..
            } => format!("{in_use}+{external}"),
            Usage::Missing => "-".to_owned(),
            Usage::Unread(_) => "?".to_owned(),
        })
        .column("OF", |row| {
            row.of.map_or("-".to_owned(), |slots| slots.to_string())
        })
        .column("POSITION", |row| {
            row.position
                .map_or("-".to_owned(), |position| position.to_string())
        })
        .render()
}
