//! Check results and their table output.

use schemars::JsonSchema;
use serde::Serialize;

use crate::api::text::truncated_list;
use crate::cli::api_error;
use crate::cli::error::CliError;
use crate::cli::output::table::{Cell, Columns, Tone};

/// The maximum number of names listed in a message. The rest are only counted.
const NAMED_MAX: usize = 3;

/// The outcome of a check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) enum CheckStatus {
    Ok,
    Warning,
    Failed,
    Unknown,
}

/// The result of one check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Finding {
    /// `ok`, `warning`, `failed`, or `unknown` if you do not have permission to run the check.
    #[schemars(with = "String")]
    pub(super) result: CheckStatus,
    /// Stable one-word identifier of the check.
    pub(super) check: &'static str,
    /// Description of the result.
    pub(super) found: String,
    /// Suggested fix. Absent if no action is needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) remedy: Option<String>,
    /// Whether the API server denied the check's request.
    #[serde(skip)]
    pub(super) is_denied: bool,
}

impl Finding {
    pub(super) fn ok(check: &'static str, found: impl Into<String>) -> Self {
        Self {
            result: CheckStatus::Ok,
            check,
            found: found.into(),
            remedy: None,
            is_denied: false,
        }
    }

    pub(super) fn warning(
        check: &'static str,
        found: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            result: CheckStatus::Warning,
            remedy: Some(remedy.into()),
            ..Self::ok(check, found)
        }
    }

    pub(super) fn failed(
        check: &'static str,
        found: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            result: CheckStatus::Failed,
            ..Self::warning(check, found, remedy)
        }
    }

    pub(super) fn unknown(check: &'static str, found: impl Into<String>) -> Self {
        Self {
            result: CheckStatus::Unknown,
            ..Self::ok(check, found)
        }
    }

    /// Creates a finding for a failed API request: `Unknown` if permission was denied, otherwise
    /// `Failed`.
    pub(super) fn from_error(check: &'static str, error: &kube::Error) -> Self {
        let message = api_error::describe(error);
        let is_denied = api_error::is_forbidden(error);
        let result = if is_denied {
            CheckStatus::Unknown
        } else {
            CheckStatus::Failed
        };
        Self {
            result,
            is_denied,
            ..Self::ok(check, message)
        }
    }
}

pub(super) fn read_failure(check: &'static str, error: &CliError) -> Finding {
    match error {
        CliError::Server { source, .. } => Finding::from_error(check, source),
        other => Finding::failed(check, other.to_string(), "run the command again"),
    }
}

/// Returns a message suffix that names the only namespace that was checked.
pub(super) fn scope_clause(only: Option<&str>) -> String {
    only.map_or_else(String::new, |namespace| {
        format!(" in namespace {namespace}")
    })
}

/// Joins the first [`NAMED_MAX`] names and appends a count of the rest.
pub(super) fn join_truncated(names: &[String]) -> String {
    truncated_list(names, NAMED_MAX)
}

/// Replaces several denied checks with one last row. The JSON output has the message of each.
fn merge_denied(findings: &[Finding]) -> Vec<Finding> {
    let (denied, mut rows): (Vec<_>, Vec<_>) = findings
        .iter()
        .cloned()
        .partition(|finding| finding.is_denied);
    if denied.len() <= 1 {
        return findings.to_vec();
    }

    let mut checks: Vec<&str> = denied.iter().map(|finding| finding.check).collect();
    checks.dedup();
    let found = format!(
        "you do not have permission to check {}; -o json has the details",
        checks.join(", ")
    );
    rows.push(Finding::unknown("others", found));
    rows
}

/// Renders a table with one row per finding.
pub(super) fn table(findings: &[Finding]) -> String {
    Columns::new(&merge_denied(findings))
        .column("RESULT", |finding| match finding.result {
            CheckStatus::Ok => Cell::toned("ok", Tone::Good),
            CheckStatus::Warning => Cell::toned("warning", Tone::Notable),
            CheckStatus::Failed => Cell::toned("FAILED", Tone::Bad),
            CheckStatus::Unknown => Cell::toned("unknown", Tone::Faint),
        })
        .column("CHECK", |finding| finding.check)
        .column("FOUND", |finding| match &finding.remedy {
            Some(remedy) => format!("{}: {remedy}", finding.found),
            None => finding.found.clone(),
        })
        .render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_finding_is_one_line_with_its_remedy() {
        let rendered = table(&[
            Finding::ok("server", "Kubernetes v1.37.1"),
            Finding::failed(
                "crds",
                "locks.sluice.dev does not exist",
                "install the chart",
            ),
        ]);
        let plain = anstream::adapter::strip_str(&rendered).to_string();
        let lines: Vec<&str> = plain.lines().skip(1).collect();
        assert_eq!(
            lines,
            [
                "ok       server   Kubernetes v1.37.1",
                "FAILED   crds     locks.sluice.dev does not exist: install the chart",
            ]
        );
    }

    #[test]
    fn long_lists_are_truncated() {
        let names: Vec<String> = (1..=5).map(|it| format!("p{it}")).collect();
        assert_eq!(join_truncated(&names), "p1, p2, p3 and 2 more");
        assert_eq!(join_truncated(&names[..2]), "p1, p2");
    }
}
