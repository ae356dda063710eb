//! Check results and their table output.

use schemars::JsonSchema;
use serde::Serialize;

use crate::cli::api_error;
use crate::cli::error::CliError;
use crate::cli::output::table::{Cell, Columns, Tone};

/// The maximum number of names listed in a message. The rest are only counted.
const NAMED_MAX: usize = 3;

/// The outcome of a check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) enum CheckStatus {
    Ok,
    Warning,
    Failed,
    Unknown,
}

/// The result of one check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct Finding {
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
}

impl Finding {
    pub(super) fn ok(check: &'static str, found: impl Into<String>) -> Self {
        Self {
            result: CheckStatus::Ok,
            check,
            found: found.into(),
            remedy: None,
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

    /// Creates a finding for a failed API request: `Unknown` if permission was denied, otherwise
    /// `Failed`.
    pub(super) fn from_error(check: &'static str, error: &kube::Error) -> Self {
        let message = api_error::describe(error);
        let result = if api_error::is_forbidden(error) {
            CheckStatus::Unknown
        } else {
            CheckStatus::Failed
        };
        Self {
            result,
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

/// Joins the first [`NAMED_MAX`] names and appends a count of the rest.
pub(super) fn join_truncated(names: &[String]) -> String {
    let first = names.iter().take(NAMED_MAX).cloned().collect::<Vec<_>>();
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// Renders a table with one row per finding.
pub(super) fn table(findings: &[Finding]) -> String {
    Columns::new(findings)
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
