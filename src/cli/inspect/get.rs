//! `sluice get`: shows the settings and problems of one limit or lock.

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::cli::args::{Scope, TargetArgs};
use crate::cli::command_line::{CommandLine, changes, with_cluster_flags};
use crate::cli::error::CliError;
use crate::cli::output::format;
use crate::cli::output::table::{Columns, Tone, printable, styled};
use crate::cli::output::{self, Format, Output};
use crate::cli::query::read::controller_health::read_warnings;
use crate::cli::query::read::loaded::LoadedLimit;
use crate::cli::query::report::mode::{self, Inactive};
use crate::cli::query::report::named_slots;
use crate::cli::query::report::rows::{self, LimitRow};
use crate::ledger::bounds::STATUS_SCHEMA;
use crate::ledger::{LimitKey, LimitObject, later_format};

/// Arguments of `sluice get`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice get matlab
  sluice get lock/production -n team
  sluice get build:worker-1 -o yaml")]
pub(crate) struct Arguments {
    #[command(flatten)]
    named: TargetArgs,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    scope: Scope,
}

/// Details of one limit or lock.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Details {
    #[serde(flatten)]
    row: LimitRow,
    /// The object's spec, unmodified.
    spec: Value,
    /// Highest fencing token issued so far.
    last_token: u64,
    /// Used slots that have not been refilled yet. Only for a limit with `decay`.
    #[serde(skip_serializing_if = "Option::is_none")]
    coming_back: Option<f64>,
    /// Reason for the quarantine. Absent if not quarantined.
    #[serde(skip_serializing_if = "Option::is_none")]
    quarantine: Option<String>,
    /// A warning that the status has a newer schema version than this binary supports.
    #[serde(skip)]
    later: Option<String>,
    /// UIDs of holders that an administrator released. They are not counted again.
    released: Vec<String>,
    /// Status conditions.
    conditions: Vec<ConditionRow>,
    /// Per-worker limits, if this limit is a family.
    workers: Vec<LimitRow>,
    /// Messages about the mode, unless it is `Active`, and about paused workers.
    #[serde(skip)]
    inactive: Vec<String>,
    /// The rendered state of each slot name. Empty for an unnamed limit.
    #[serde(skip)]
    name_table: String,
    /// Notes about unused names and ineffective pauses.
    #[serde(skip)]
    name_notes: Vec<String>,
}

/// A status condition.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ConditionRow {
    /// Condition type.
    #[serde(rename = "type")]
    kind: String,
    /// Whether the condition's status is True.
    holds: bool,
    /// Machine-readable reason in CamelCase.
    reason: String,
    /// Human-readable message.
    message: String,
    /// Time of the last status transition.
    since: String,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let (server, target) = arguments.named.open(&arguments.scope).await?;
    let loaded = LoadedLimit::read(&server, &target).await?;
    let inactive = Inactive::read(&server, &loaded.limit).await;
    let details = details(&loaded, inactive.as_ref());

    if arguments.output.format == Format::Table {
        output::print_notes(&read_warnings(&server, [target.namespace.as_str()]).await);
        output::print_notes(&details.name_notes);
    }
    arguments.output.one(&details, || text(&details, &target))
}

/// Builds the details of a limit or lock.
fn details(loaded: &LoadedLimit, inactive: Option<&Inactive>) -> Details {
    let limit = &loaded.limit;
    let spec = loaded.object.data["spec"].clone();
    let status = limit.status.read();
    let conditions = status
        .into_iter()
        .flat_map(|status| status.conditions.iter());

    Details {
        row: rows::limit(limit),
        spec,
        last_token: status.map_or(0, |status| status.last_token.0),
        coming_back: coming_back(limit),
        quarantine: limit.quarantine.as_ref().map(ToString::to_string),
        later: status
            .filter(|status| status.schema > STATUS_SCHEMA)
            .map(|status| later_format(status.schema)),
        released: limit.released.iter().map(ToString::to_string).collect(),
        conditions: conditions
            .map(|(kind, condition)| ConditionRow {
                kind: kind.to_string(),
                holds: condition.is_true,
                reason: condition.reason.to_string(),
                message: with_cluster_flags(&condition.message),
                since: format::time(condition.since),
            })
            .collect(),
        workers: loaded.workers.iter().map(rows::limit).collect(),
        inactive: inactive
            .map(|inactive| inactive.message(&limit.key.to_string()))
            .into_iter()
            .chain(mode::paused_workers(limit))
            .collect(),
        name_table: named_slots::state_table(limit),
        name_notes: named_slots::spec_notes(limit),
    }
}

/// Returns the fractional number of used slots that have not been refilled yet.
fn coming_back(limit: &LimitObject) -> Option<f64> {
    limit.spec.read()?.decay?;
    let level = limit.status.read()?.level;
    Some(level.map_or(0.0, |level| {
        level.parts as f64 / level.parts_per_slot.max(1) as f64
    }))
}

fn text(details: &Details, target: &LimitKey) -> String {
    let row = &details.row;
    let mut out = rows::limit_table(std::slice::from_ref(row), true);
    let mut line = |text: &str, tone| {
        out.push_str(&styled(&printable(text), tone));
        out.push('\n');
    };

    if row.ready != Some(true) {
        line(&row.message, Tone::Bad);
    }
    for message in &details.inactive {
        line(message, Tone::Notable);
    }
    if let Some(used) = details.coming_back {
        let decay = &details.spec["decay"];
        let message = format!(
            "{used:.1} used slots are not refilled yet (refill rate: {} every {} s)",
            decay["slots"], decay["perSeconds"]
        );
        line(&message, Tone::Plain);
    }
    if let Some(why) = &details.later {
        let message = format!("the status may be displayed incorrectly: {why}");
        line(&message, Tone::Notable);
    }
    if let Some(why) = &details.quarantine {
        let message = format!(
            "quarantined: {why}; run `{}` to end the quarantine",
            changes::end_quarantine(target)
        );
        line(&message, Tone::Notable);
    }

    for condition in &details.conditions {
        let expected = matches!(condition.kind.as_str(), "Ready" | "Saturated" | "Inactive");
        if condition.holds && !expected {
            let message = format!("{}: {}", condition.kind, condition.message);
            line(&message, Tone::Notable);
        }
    }
    if !details.released.is_empty() {
        let message = format!(
            "released by an administrator and no longer counted: {}",
            details.released.join(", ")
        );
        line(&message, Tone::Plain);
    }

    let tables = settings_table(&details.spec) + &details.name_table;
    out.push_str(&format!("\n{}\n", tables.trim_end()));
    if !details.workers.is_empty() {
        let workers = rows::limit_table(&details.workers, false);
        out.push_str(&format!("\n{}\n", workers.trim_end()));
    }

    let command = |verb| CommandLine::sluice(verb).target(target);
    let hint = format!(
        "\nrun `{}` to list the holders, or `{}` to list the queue",
        command("holders"),
        command("queue")
    );
    format!("{out}{}\n", styled(&hint, Tone::Faint))
}

fn settings_table(spec: &Value) -> String {
    let mut settings: Vec<(String, &Value)> = Vec::new();
    for (name, value) in spec.as_object().into_iter().flatten() {
        match value.as_object() {
            // One cell would be too wide for dozens of namespaces.
            Some(shares) if name == "namespaceShares" => {
                for (namespace, share) in shares {
                    settings.push((format!("{name}.{namespace}"), share));
                }
            }
            _ => settings.push((name.clone(), value)),
        }
    }
    Columns::new(&settings)
        .column("SETTING", |(name, _)| name.as_str())
        .column("VALUE", |(_, value)| match value {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        })
        .render()
}

#[cfg(test)]
mod tests {
    use kube::api::DynamicObject;
    use serde_json::json;

    use super::*;
    use crate::cli::query::read::limits;
    use crate::ledger::{LimitKind, Micros};

    fn limit(status: Value) -> DynamicObject {
        let written = json!([
            {"manager": "sluice", "operation": "Update", "subresource": "status", "time": "2026-11-21T10:00:00Z"},
            {"manager": "kubectl", "operation": "Update", "time": "2026-11-21T11:00:00Z"},
        ]);
        let object = json!({
            "apiVersion": "sluice.dev/v1alpha1",
            "kind": "ConcurrencyLimit",
            "metadata": {"name": "api", "namespace": "ns", "uid": "u", "resourceVersion": "1", "generation": 1,
                "managedFields": written},
            "spec": {"slots": 10, "decay": {"slots": 2, "perSeconds": 60}},
            "status": status,
        });
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn each_namespace_share_has_a_row() {
        let shares = json!({"interns": {"maxSlots": 4}, "vision": {"weight": 3}});
        let expected = "\
SETTING                   VALUE
namespaceShares.interns   {\"maxSlots\":4}
namespaceShares.vision    {\"weight\":3}
";
        assert_eq!(
            settings_table(&json!({"namespaceShares": shares})),
            expected
        );
    }

    #[test]
    fn rate_limit_shows_slots_awaiting_refill() {
        let level = json!({"level": {"units": 150_000, "unitsPerSlot": 60_000}});
        let ten = 1_795_255_200_u64;
        for (status, seconds, in_use, expected) in [
            (&level, 0, 3, "2.5 used slots"),
            (&level, 30, 2, "1.5 used slots"),
            (&level, 3_600, 0, "0.0 used slots"),
            (&json!({}), 0, 0, "0.0 used slots"),
        ] {
            let now = Micros((ten + seconds) * 1_000_000);
            let object = limit(status.clone());
            let loaded = LoadedLimit {
                limit: limits::read(LimitKind::Limit, object.clone(), now),
                workers: Vec::new(),
                object,
            };
            let details = details(&loaded, None);
            assert_eq!(details.row.in_use, in_use);
            let text = text(&details, &loaded.limit.key);
            let line = format!("{expected} are not refilled yet (refill rate: 2 every 60 s)");
            assert!(text.contains(&line), "{text}");
        }
    }
}
