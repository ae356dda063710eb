//! Converts between the status of a limit or lock and the ledger's [`LimitState`].
//!
//! Unknown fields are preserved, both on the status and on each lease.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition as ApiCondition, Time};
use k8s_openapi::jiff::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::patch::{add, test};
use crate::api::status::{
    ConcurrencyLimitStatus, Extra as ApiExtra, HolderKind as ApiHolderKind, Lease as ApiLease,
    LedgerStatus, Level as ApiLevel, LockHold, LockMode, LockStatus, PausedWorkers, ReservedWorker,
    SlotCount,
};
use crate::client::convert;
use crate::controller::transport::PatchOperation;
use crate::convert::{api_decay, api_slot_names, decay, slot_names};
use crate::ledger::bounds::STATUS_SCHEMA;
use crate::ledger::{
    Amount, Attempt, Batch, Condition, Decay, Epoch, Extra, HolderKind, Lease, Level,
    LimitConditions, LimitKind, LimitState, Micros, Name, StatusWrite, Token, later_format,
};

/// The encoding of the `timed-out` attempt in a lease. Greater than every numbered attempt.
const LAST_ATTEMPT: i64 = crate::api::claim::LAST_ATTEMPT;

/// The wire representation of a lease's amount.
trait AmountWire: Sized + Copy + DeserializeOwned + Serialize {
    fn read(self) -> Result<(Amount, Option<Decay>), String>;
    fn write(amount: Amount, refill: Option<Decay>) -> Self;
}

impl AmountWire for SlotCount {
    fn read(self) -> Result<(Amount, Option<Decay>), String> {
        let slots = u32::try_from(self.slots)
            .map_err(|_| format!("invalid slot count {} in a lease", self.slots))?;
        let amount = if self.rate {
            Amount::Rate(slots)
        } else {
            Amount::Slots(slots)
        };
        Ok((amount, self.comes_back.map(decay).transpose()?))
    }

    fn write(amount: Amount, refill: Option<Decay>) -> Self {
        let slots = match amount {
            Amount::Slots(slots) | Amount::Rate(slots) => i32::try_from(slots).unwrap_or(i32::MAX),
            Amount::Shared | Amount::Exclusive => 1,
        };
        let rate = amount.is_rate();
        Self {
            slots,
            rate,
            comes_back: refill.map(api_decay),
        }
    }
}

impl AmountWire for LockHold {
    fn read(self) -> Result<(Amount, Option<Decay>), String> {
        let amount = match self.mode {
            LockMode::Shared => Amount::Shared,
            LockMode::Exclusive => Amount::Exclusive,
        };
        Ok((amount, None))
    }

    fn write(amount: Amount, _: Option<Decay>) -> Self {
        let mode = match amount {
            Amount::Shared => LockMode::Shared,
            Amount::Exclusive | Amount::Slots(_) | Amount::Rate(_) => LockMode::Exclusive,
        };
        Self { mode }
    }
}

/// Parses a status. An absent status yields the default state.
pub(super) fn read(kind: LimitKind, text: &str, namespace: &Name) -> Result<LimitState, String> {
    if text == "null" {
        return Ok(LimitState::default());
    }
    match kind {
        LimitKind::Limit => {
            let status: ConcurrencyLimitStatus = parse(text)?;
            let paused_workers = Arc::new(paused_workers(&status));
            let workers = status
                .workers
                .into_iter()
                .map(|worker| Name::from(worker.worker))
                .collect();
            let level = status.level.as_ref().map(level).transpose()?;
            let slots = status.slots.and_then(|slots| slots.try_into().ok());
            let taken = status.taken.and_then(|taken| taken.try_into().ok());
            let next_name = status.next_name.and_then(|index| index.try_into().ok());
            Ok(LimitState {
                next_name,
                slots,
                taken,
                workers: Arc::new(workers),
                paused_workers,
                level,
                ..record(status.ledger, namespace)?
            })
        }
        LimitKind::Lock => record(parse::<LockStatus>(text)?, namespace),
    }
}

/// Returns the acknowledged pauses of a family.
///
/// An older controller copies the field unchanged while it advances `observedGeneration`, and grants
/// on every worker. A record of another generation therefore acknowledges nothing.
fn paused_workers(status: &ConcurrencyLimitStatus) -> BTreeMap<Name, Micros> {
    match &status.paused_workers {
        Some(paused) if Some(paused.observed_generation) == status.ledger.observed_generation => {
            let entry = |(worker, since): (&String, &Time)| (worker.as_str().into(), micros(since));
            paused.since.iter().map(entry).collect()
        }
        Some(_) | None => BTreeMap::new(),
    }
}

fn api_paused_workers(status: &LimitState) -> Option<PausedWorkers> {
    let entry = |(worker, since): (&Name, &Micros)| (worker.to_string(), time(*since));
    (!status.paused_workers.is_empty()).then(|| PausedWorkers {
        observed_generation: status.observed_generation,
        since: status.paused_workers.iter().map(entry).collect(),
    })
}

/// The one field that is common to all status formats.
#[derive(Deserialize)]
struct SchemaProbe {
    schema: i64,
}

/// Deserializes a status. If that fails because the format is newer, reports the format instead of
/// the less helpful parse error.
fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| match serde_json::from_str(text) {
        Ok(SchemaProbe { schema }) if schema > STATUS_SCHEMA => later_format(schema),
        _ => error.to_string(),
    })
}

fn record<A: AmountWire>(status: LedgerStatus<A>, namespace: &Name) -> Result<LimitState, String> {
    let leases = |leases: Vec<ApiLease<A>>| {
        leases
            .into_iter()
            .map(|entry| lease(entry, namespace))
            .collect::<Result<Vec<_>, _>>()
    };
    Ok(LimitState {
        schema: i64::from(status.schema),
        observed_generation: status.observed_generation.unwrap_or(0),
        last_token: token(status.last_token)?,
        epoch: epoch(status.epoch)?,
        leader: (!status.leader.is_empty()).then(|| Name::from(status.leader)),
        batch: batch(status.batch),
        previous_batch: batch(status.previous_batch),
        slots: None,
        in_use: i64::from(status.in_use),
        taken: None,
        waiting: i64::from(status.waiting),
        workers: Default::default(),
        paused_workers: Arc::default(),
        leases: leases(status.leases)?,
        adopted: leases(status.adopted)?,
        fenced: status.fenced,
        open: status.open,
        level: None,
        next_name: None,
        conditions: Arc::new(status.conditions.into_iter().map(condition).collect()),
        extra: extra(status.extra),
    })
}

fn lease<A: AmountWire>(lease: ApiLease<A>, namespace: &Name) -> Result<Lease, String> {
    let attempt = attempt_of(lease.attempt)
        .map_err(|why| format!("invalid lease for {}: {why}", lease.uid))?;
    let (amount, refill) = lease.amount.read()?;
    Ok(Lease {
        uid: lease.uid.into(),
        kind: match lease.kind {
            ApiHolderKind::Pod => HolderKind::Pod,
            ApiHolderKind::Claim => HolderKind::Claim,
            ApiHolderKind::Job => HolderKind::Job,
        },
        namespace: lease
            .namespace
            .map_or_else(|| namespace.clone(), Name::from),
        name: lease.name.into(),
        amount,
        token: token(lease.token)?,
        uses: u32::try_from(lease.uses).unwrap_or(1),
        refills: refill,
        attempt,
        granted_at: micros(&lease.granted_at),
        linger: lease.linger_seconds.map(crate::convert::seconds),
        slot_names: slot_names(&lease.slot_names),
        extra: extra(lease.extra),
    })
}

/// Decodes an attempt from its wire number.
pub(super) fn attempt_of(attempt: i64) -> Result<Attempt, String> {
    match u32::try_from(attempt) {
        Ok(number) => Ok(Attempt::Number(number)),
        Err(_) if attempt == LAST_ATTEMPT => Ok(Attempt::TimedOut),
        Err(_) => Err(format!("attempt {attempt} is out of range")),
    }
}

/// Encodes an attempt as its wire number.
pub(super) fn attempt_number(attempt: Attempt) -> i64 {
    match attempt {
        Attempt::Number(number) => i64::from(number),
        Attempt::TimedOut => LAST_ATTEMPT,
    }
}

fn level(level: &ApiLevel) -> Result<Level, String> {
    let positive = |number: i64| u64::try_from(number).ok().filter(|number| *number > 0);
    let parts = u64::try_from(level.units);
    match (parts, positive(level.units_per_slot)) {
        (Ok(parts), Some(parts_per_slot)) => Ok(Level {
            parts,
            parts_per_slot,
        }),
        _ => Err(format!(
            "invalid level: {} units with {} units per slot",
            level.units, level.units_per_slot
        )),
    }
}

fn token(token: i64) -> Result<Token, String> {
    u64::try_from(token)
        .map(Token)
        .map_err(|_| format!("token {token} is negative"))
}

fn epoch(epoch: i64) -> Result<Epoch, String> {
    u64::try_from(epoch)
        .map(Epoch)
        .map_err(|_| format!("epoch {epoch} is negative"))
}

fn batch(text: String) -> Option<Batch> {
    (!text.is_empty()).then(|| Batch::from(text))
}

pub(super) fn micros(time: &Time) -> Micros {
    convert::micros(time.0).unwrap_or_default()
}

pub(super) fn time(micros: Micros) -> Time {
    // The API stores whole seconds.
    let seconds = i64::try_from(micros.0 / 1_000_000).unwrap_or(0);
    Time(Timestamp::from_second(seconds).unwrap_or(Timestamp::UNIX_EPOCH))
}

fn extra(extra: ApiExtra) -> Extra {
    (!extra.is_empty()).then(|| serde_json::to_string(&extra).unwrap_or_default().into())
}

fn api_extra(extra: &Extra) -> ApiExtra {
    extra
        .as_deref()
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default()
}

fn condition(condition: ApiCondition) -> (Arc<str>, Condition) {
    let read = Condition {
        is_true: condition.status == "True",
        reason: condition.reason.into(),
        message: condition.message.into(),
        generation: condition.observed_generation.unwrap_or(0),
        since: micros(&condition.last_transition_time),
    };
    (condition.type_.into(), read)
}

/// Serializes a status for the API server.
pub fn status_json(kind: LimitKind, status: &LimitState, namespace: &Name) -> Value {
    let written = match kind {
        LimitKind::Limit => {
            let workers = status.workers.iter().map(|worker| ReservedWorker {
                worker: worker.to_string(),
                extra: ApiExtra::new(),
            });
            let workers = workers.collect();
            let level = status.level.map(|level| ApiLevel {
                units: i64::try_from(level.parts).unwrap_or(i64::MAX),
                units_per_slot: i64::try_from(level.parts_per_slot).unwrap_or(i64::MAX),
                extra: ApiExtra::new(),
            });
            serde_json::to_value(ConcurrencyLimitStatus {
                ledger: api::<SlotCount>(status, namespace),
                slots: status.slots.and_then(|slots| slots.try_into().ok()),
                taken: status
                    .taken
                    .map(|taken| taken.try_into().unwrap_or(i32::MAX)),
                // Set by the API server.
                selector: None,
                workers,
                paused_workers: api_paused_workers(status),
                level,
                next_name: status.next_name.and_then(|index| index.try_into().ok()),
            })
        }
        LimitKind::Lock => serde_json::to_value(api::<LockHold>(status, namespace)),
    };
    written.unwrap_or(Value::Null)
}

fn api<A: AmountWire>(status: &LimitState, namespace: &Name) -> LedgerStatus<A> {
    let lease = |lease: &Lease| ApiLease {
        uid: lease.uid.to_string(),
        kind: match lease.kind {
            HolderKind::Pod => ApiHolderKind::Pod,
            HolderKind::Claim => ApiHolderKind::Claim,
            HolderKind::Job => ApiHolderKind::Job,
        },
        namespace: (lease.namespace != *namespace).then(|| lease.namespace.to_string()),
        name: lease.name.to_string(),
        amount: A::write(lease.amount, lease.refills),
        slot_names: api_slot_names(lease.slot_names.as_deref()),
        token: i64::try_from(lease.token.0).unwrap_or(i64::MAX),
        uses: i32::try_from(lease.uses).unwrap_or(i32::MAX),
        attempt: attempt_number(lease.attempt),
        granted_at: time(lease.granted_at),
        linger_seconds: lease
            .linger
            .map(|linger| i32::try_from(linger.0 / 1000).unwrap_or(i32::MAX)),
        extra: api_extra(&lease.extra),
    };
    LedgerStatus {
        schema: i32::try_from(status.schema).unwrap_or(i32::MAX),
        observed_generation: Some(status.observed_generation),
        last_token: i64::try_from(status.last_token.0).unwrap_or(i64::MAX),
        epoch: i64::try_from(status.epoch.0).unwrap_or(i64::MAX),
        leader: text(status.leader.as_ref()),
        batch: text(status.batch.as_ref()),
        previous_batch: text(status.previous_batch.as_ref()),
        in_use: i32::try_from(status.in_use).unwrap_or(i32::MAX),
        waiting: i32::try_from(status.waiting).unwrap_or(i32::MAX),
        leases: status.leases.iter().map(lease).collect(),
        adopted: status.adopted.iter().map(lease).collect(),
        fenced: status.fenced,
        open: status.open,
        conditions: conditions(&status.conditions),
        extra: api_extra(&status.extra),
    }
}

fn text(part: Option<&impl ToString>) -> String {
    part.map_or_else(String::new, ToString::to_string)
}

fn conditions(conditions: &BTreeMap<Arc<str>, Condition>) -> Vec<ApiCondition> {
    let write = |(kind, condition): (&Arc<str>, &Condition)| ApiCondition {
        type_: kind.to_string(),
        status: if condition.is_true { "True" } else { "False" }.to_owned(),
        reason: condition.reason.to_string(),
        message: condition.message.to_string(),
        observed_generation: Some(condition.generation),
        last_transition_time: time(condition.since),
    };
    conditions.iter().map(write).collect()
}

/// Returns a JSON patch that writes a status, conditional on the uid, generation and batch instead
/// of the resource version.
pub fn status_patch(
    write: &StatusWrite,
    generation: i64,
    batch: Option<&Batch>,
) -> Vec<PatchOperation> {
    let status = status_json(write.limit.kind, &write.status, &write.limit.namespace);
    let mut operations = vec![
        test("/metadata/uid", json!(write.uid.as_str())),
        test("/metadata/generation", json!(generation)),
    ];
    if let Some(batch) = batch {
        operations.push(test("/status/batch", json!(batch.as_str())));
    }
    operations.push(add("/status", status));
    operations
}

/// Returns a JSON patch that writes only the conditions, provided that the limit is still at the
/// version they were computed from.
pub fn words_patch(update: &LimitConditions) -> Vec<PatchOperation> {
    vec![
        test("/metadata/uid", json!(update.uid.as_str())),
        test(
            "/metadata/resourceVersion",
            json!(update.version.0.to_string()),
        ),
        add("/status/conditions", json!(conditions(&update.conditions))),
    ]
}

#[cfg(test)]
mod tests {
    use super::super::format_tests::lease;
    use super::*;

    #[test]
    fn paused_workers_are_acknowledged_only_for_the_observed_generation() {
        let paused = json!({"observedGeneration": 2, "since": {"w": "2026-11-21T10:00:00Z"}});
        let read_at = |generation: i64| {
            let status = json!({"observedGeneration": generation, "pausedWorkers": paused});
            read(LimitKind::Limit, &status.to_string(), &"ns".into()).unwrap()
        };
        let written = |status| status_json(LimitKind::Limit, &status, &"ns".into());

        assert!(read_at(2).paused_workers.contains_key(&Name::from("w")));
        assert_eq!(written(read_at(2))["pausedWorkers"], paused);
        assert!(read_at(3).paused_workers.is_empty());
        assert_eq!(written(read_at(3)).get("pausedWorkers"), None);
    }

    #[test]
    fn status_round_trip_preserves_unknown_fields() {
        let value = json!({
            "schema": 1, "observedGeneration": 2, "lastToken": 9, "epoch": 3, "leader": "p", "batch": "b", "previousBatch": "a",
            "inUse": 2, "waiting": 1, "fenced": true, "open": false, "future": {"x": 1},
            "leases": [{"uid": "u", "kind": "Claim", "namespace": "other", "name": "p", "slots": 2, "token": 9,
                        "attempt": 3, "grantedAt": "2026-11-21T10:00:00Z", "colour": "red"}],
            "adopted": [], "workers": [{"worker": "w"}],
            "conditions": [{"type": "Ready", "status": "True", "reason": "Granting", "message": "m",
                            "observedGeneration": 2, "lastTransitionTime": "2026-11-21T10:00:00Z"}],
        });
        let status = read(LimitKind::Limit, &value.to_string(), &"ns".into()).unwrap();
        assert_eq!(
            status.leases.first().map(|it| it.amount),
            Some(Amount::Slots(2))
        );
        assert_eq!(status_json(LimitKind::Limit, &status, &"ns".into()), value);
    }

    #[test]
    fn maximum_and_timed_out_attempts_round_trip() {
        let lease = |attempt| Lease {
            kind: HolderKind::Claim,
            attempt,
            linger: Some(crate::ledger::Span::seconds(63)),
            ..lease(Amount::Slots(1))
        };
        let status = LimitState {
            leases: vec![lease(Attempt::Number(u32::MAX)), lease(Attempt::TimedOut)],
            ..Default::default()
        };
        let written = status_json(LimitKind::Limit, &status, &"ns".into());
        let again = read(LimitKind::Limit, &written.to_string(), &"ns".into()).unwrap();
        assert_eq!(again.leases, status.leases);
    }

    #[test]
    fn unreadable_newer_format_is_named_in_error() {
        let later = json!({"schema": 9, "leases": [{"uid": "u"}]});
        let why = read(LimitKind::Lock, &later.to_string(), &"ns".into()).unwrap_err();
        assert!(why.contains("format 9"), "{why}");
    }

    #[test]
    fn invalid_status_gives_a_message() {
        let bad = json!({"leases": [{"uid": "u"}]});
        assert!(
            read(LimitKind::Lock, &bad.to_string(), &"ns".into())
                .unwrap_err()
                .contains("missing field")
        );
    }
}
