//! `sluice why lock/NAME` and `sluice why climit/NAME`: reports the state of a limit or lock and
//! describes its holders. Tested in `tests/it/cli/views` and `tests/it/cli/why/unhealthy.rs`.

use serde::Serialize;

use crate::cli::args::Server;
use crate::cli::args::kind;
use crate::cli::command_line::CommandLine;
use crate::cli::error::CliError;
use crate::cli::output::format;
use crate::cli::output::table::printable;
use crate::cli::output::{self, Output};
use crate::cli::query::model::diagnosis::Diagnosis;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::HolderInfo;
use crate::cli::query::read::controller_health::{ControllerHealth, Controllers};
use crate::cli::query::read::loaded::LoadedLimit;
use crate::cli::query::read::lookup;
use crate::cli::query::read::unhealthy::{self, DESCRIBED_MAX};
use crate::cli::query::report::holds::{self, Hold};
use crate::cli::query::report::mode::{self, Inactive};
use crate::cli::query::report::{named_slots, rows};
use crate::ledger::{HolderKind, Lease, LimitKey, LimitKind, LimitObject, Micros, Reason, Uid};

/// The output for a limit or lock.
#[derive(Debug, Serialize)]
struct LimitExplanation {
    kind: String,
    namespace: String,
    name: String,
    #[serde(rename = "lockName", skip_serializing_if = "Option::is_none")]
    lock_name: Option<String>,
    /// `AwaitingProof`, or the reason of the `Ready` condition.
    reason: String,
    message: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    holds: Vec<Hold>,
    notes: Vec<String>,
}

pub(super) async fn run(
    server: &Server,
    key: &LimitKey,
    mut notes: Vec<String>,
    output: &Output,
) -> Result<(), CliError> {
    let loaded = LoadedLimit::read(server, key).await?;
    let now = Micros(server.clock.micros());
    let label = loaded.limit.key.to_string();
    let holders = loaded.holders();

    let controllers = Controllers::read(&server.client, &server.clock).await;
    notes.extend(controllers.warnings([key.namespace.as_str()]));
    let claims = read_claims(server, &holders, &mut notes).await;
    let known = |uid: &Uid| claims.get(uid)?.clone();
    let report =
        unhealthy::inspect_where(&server.client, &loaded.all(), &|_, _| true, &known, now).await;
    if let Some((count, failure)) = &report.unread {
        let pods = format::counted(count, "holder pod");
        notes.push(format!("failed to read {pods}: {failure}"));
    }
    notes.extend(named_slots::notes(&loaded.limit));

    let row = rows::limit(&loaded.limit);
    let count = format::counted(holders.len(), "holder");
    let mut diagnosis = Diagnosis::of_fact(format!("{count}, {} waiting", row.waiting));
    diagnosis.facts.extend(used_without_holder(&loaded.limit));
    if row.ready != Some(true) {
        diagnosis.facts.push(row.message.clone());
    }
    if let Some(inactive) = Inactive::read(server, &loaded.limit).await {
        diagnosis.facts.push(inactive.message(&label));
    }
    diagnosis.facts.extend(mode::paused_workers(&loaded.limit));
    diagnosis.facts.extend(held_by(&holders, &claims));
    diagnosis.merge(unhealthy::diagnose(&report.unhealthy));

    let reason = if report.unhealthy.iter().any(|holder| holder.needs_proof) {
        Reason::AwaitingProof.to_string()
    } else if row.reason.is_empty() {
        Reason::NoController.to_string()
    } else {
        row.reason
    };
    let health = controllers.health_of(key.namespace.as_str());
    let heading = heading(&loaded, &reason, &health);
    let explanation = LimitExplanation {
        kind: kind::resource(key.kind).kind,
        namespace: row.namespace,
        name: row.name,
        lock_name: row.lock_name,
        reason,
        message: diagnosis.to_string(),
        holds: holds::among(claims.values().flatten(), now),
        notes,
    };

    output.one(&explanation, || {
        output::print_notes(&explanation.notes);
        let mut diagnosis = diagnosis.clone();
        diagnosis
            .facts
            .extend(holds::lines(&explanation.holds, now));
        let lines: Vec<String> = diagnosis
            .lines(None)
            .iter()
            .map(|line| printable(line))
            .collect();
        format!(
            "{label}: {heading}\n{}\nrun `{}` to list the holders, or `{}` to list the queue\n",
            lines.join("\n"),
            CommandLine::sluice("holders").target(key),
            CommandLine::sluice("queue").target(key)
        )
    })
}

/// Describes the slots that are unavailable although no holder has them.
fn used_without_holder(limit: &LimitObject) -> Vec<String> {
    let outside = limit.external_usage.map_or(0, |report| report.slots);
    let unrefilled = leases::used(limit).saturating_sub(leases::held(limit));
    [
        (outside, "in use outside Sluice"),
        (unrefilled, "used and not refilled yet"),
    ]
    .into_iter()
    .filter(|(slots, _)| *slots > 0)
    .map(|(slots, state)| format!("{} {state}", format::counted(slots, "slot")))
    .collect()
}

/// Reads the oldest claims among the holders. A failure adds a note.
async fn read_claims(server: &Server, holders: &[&Lease], notes: &mut Vec<String>) -> HolderInfo {
    let keys = unhealthy::oldest_claims(holders.iter().copied());
    let (claims, failure) =
        lookup::by_uid_with_failure(&server.client, HolderKind::Claim, &keys).await;
    notes.extend(failure.map(|failure| format!("failed to read some claims: {failure}")));
    claims
}

/// Returns the state in the first line of the text.
///
/// The `Ready` reasons `Granting` and `Family` also apply when no request can start, so they are
/// replaced with the obstacle.
fn heading(loaded: &LoadedLimit, reason: &str, health: &ControllerHealth) -> String {
    if !matches!(reason, "Granting" | "Family") {
        return reason.to_owned();
    }

    let row = rows::limit(&loaded.limit).with_health(health);
    let heading = match row.mode {
        _ if row.ready.is_none() => row.reason.as_str(),
        Some(mode @ ("Paused" | "Disabled")) => mode,
        _ if loaded.limit.key.kind == LimitKind::Lock && row.in_use > 0 => "Held",
        _ if is_drained_family(loaded) => "Drained",
        _ => match row.shortage() {
            Some(shortage) => shortage,
            None if has_no_free_name(&loaded.limit) => "Full",
            None => reason,
        },
    };
    heading.to_owned()
}

/// Returns whether a limit is a family in which no worker has slots.
fn is_drained_family(loaded: &LoadedLimit) -> bool {
    let family = loaded
        .limit
        .spec
        .read()
        .and_then(|spec| spec.family.as_ref());
    let Some(family) = family else {
        return false;
    };

    let mut specs = loaded
        .all()
        .into_iter()
        .filter_map(|limit| limit.spec.read());
    specs.all(|spec| spec.capacity == 0) && family.overrides.values().all(|slots| *slots == 0)
}

/// Returns whether every name that a limit has in service is held or paused.
fn has_no_free_name(limit: &LimitObject) -> bool {
    let (Some(spec), Some(status)) = (limit.spec.read(), limit.status.read()) else {
        return false;
    };

    let names = spec.named_slots(status);
    let has_free_name = names
        .iter()
        .any(|name| name.in_service && name.paused.is_none() && name.holders.is_empty());
    spec.family.is_none() && !names.is_empty() && !has_free_name
}

/// Names the oldest [`DESCRIBED_MAX`] holders, with the description of each claim that was read.
fn held_by(holders: &[&Lease], claims: &HolderInfo) -> Option<String> {
    let name = |lease: &&Lease| {
        let claim = claims.get(&lease.uid).and_then(Option::as_ref);
        let description = holds::quoted(claim.and_then(|claim| claim.holder.as_deref()));
        let kind = lease.kind.word();
        format!("{kind} {}/{}{description}", lease.namespace, lease.name)
    };

    let mut names: Vec<String> = holders.iter().take(DESCRIBED_MAX).map(name).collect();
    let more = holders.len().saturating_sub(DESCRIBED_MAX);
    if more > 0 {
        names.push(format!("{more} more"));
    }
    (!names.is_empty()).then(|| format!("held by {}", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn outside_usage_and_a_used_rate_are_named() {
        let rate = json!({"slots": 5, "decay": {"slots": 1, "perSeconds": 3600}});
        let mut object = fixtures::limit("api", rate, &[("a", 1)]);
        assert!(used_without_holder(&fixtures::read(&object)).is_empty());

        object.data["status"]["level"] = json!({"units": 20_000, "unitsPerSlot": 10_000});
        let outside = (
            "sluice.dev/outside".to_owned(),
            "1 2026-11-21T10:00:00Z".to_owned(),
        );
        object.metadata.annotations = Some([outside].into());
        assert_eq!(
            used_without_holder(&fixtures::read(&object)),
            [
                "1 slot in use outside Sluice",
                "2 slots used and not refilled yet"
            ]
        );
    }

    #[test]
    fn only_a_limit_with_a_free_slot_is_headed_granting() {
        let names = json!({"slots": 2, "slotNames": ["a", "b"], "pausedNames": {"b": ""}});
        let plain = |slots: u32| fixtures::limit("gpu", json!({"slots": slots}), &[("a", 1)]);
        for (object, expected) in [
            (plain(2), "Granting"),
            (plain(1), "Full"),
            (fixtures::limit("gpu", json!({"slots": 0}), &[]), "Drained"),
            (fixtures::named_limit("env", names.clone(), &[]), "Granting"),
            (
                fixtures::named_limit("env", names, &[("x", &["a"])]),
                "Full",
            ),
            (fixtures::lock("door", json!({}), &[]), "Granting"),
            (
                fixtures::lock("door", json!({}), &[("x", "Exclusive")]),
                "Held",
            ),
        ] {
            let loaded = LoadedLimit::for_test(object, &[]);
            let actual = heading(&loaded, "Granting", &ControllerHealth::Unknown);
            assert_eq!(actual, expected, "{}", loaded.object.data);

            let leaderless = heading(&loaded, "Granting", &ControllerHealth::NoLeader(None));
            assert_eq!(leaderless, "NoController");
        }
    }
}
