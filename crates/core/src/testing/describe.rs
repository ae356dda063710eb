//! Formats limits and locks for the log of a failed history.

use super::super::{
    Decay, Lease, LeaseSlotNames, Level, LimitObject, LimitSpec, NAMES_SCHEMA, Name,
};

/// Formats one version of a limit or lock on a single line.
pub fn limit_line(object: &LimitObject) -> String {
    let status = object.status.read().cloned().unwrap_or_default();
    let spec = object.spec.read();
    let conditions = status.conditions.values();
    let conditions: Vec<_> = conditions
        .map(|it| (&it.reason, it.since.0, it.generation))
        .collect();
    format!(
        "{} {} v{} g{} {:?} of {}{}{}: leases [{}] adopted [{}] waiting {} fenced {} open {} \
         epoch {} batch {} released {:?} quarantined {} workers {:?} {conditions:?}",
        object.key,
        object.uid,
        object.version.0,
        object.generation,
        spec.map(|spec| spec.mode),
        spec.map_or(0, |spec| spec.capacity),
        rate(spec.and_then(|spec| spec.decay), status.level),
        named(spec, status.schema),
        names(&status.leases),
        names(&status.adopted),
        status.waiting,
        status.fenced,
        status.open,
        status.epoch.0,
        status.batch.as_ref().map_or("-", |batch| batch.as_str()),
        object.released,
        object.quarantine.is_some(),
        status.workers,
    )
}

/// Formats holder names, each with its attempt, its slots and the last digits of its token.
pub fn names(leases: &[Lease]) -> String {
    let name = |lease: &Lease| {
        let (name, amount) = (&lease.name, lease.amount.slots());
        let token = lease.token.0 % 1_000_000_000_000;
        let slots = slot_names(lease.slot_names.as_ref());
        format!("{name}@{} {amount} t{token}{slots}", lease.attempt)
    };
    let names: Vec<String> = leases.iter().map(name).collect();
    names.join(", ")
}

/// Formats the names of a lease's slots with a leading space, or returns an empty string.
pub fn slot_names(names: Option<&LeaseSlotNames>) -> String {
    names.map_or_else(String::new, |names| {
        let names: Vec<&str> = names.iter().map(Name::as_str).collect();
        format!(" [{}]", names.join(","))
    })
}

/// Formats the slot names, the paused names and the format of a limit that has or had names.
fn named(spec: Option<&LimitSpec>, schema: i64) -> String {
    match spec.and_then(|spec| spec.names.as_ref()) {
        Some(names) => {
            let (list, paused) = (names.list(), names.paused().keys());
            format!(" names {list:?} paused {paused:?} schema {schema}")
        }
        None if schema == NAMES_SCHEMA => format!(" schema {schema}"),
        None => String::new(),
    }
}

/// Formats the refill rate and the current level.
fn rate(decay: Option<Decay>, level: Option<Level>) -> String {
    let decay = decay.map(|it| format!(" {} in {} ms", it.slots, it.period.0));
    let level = level.map(|it| format!(" used {}/{}", it.parts, it.parts_per_slot));
    decay.unwrap_or_default() + &level.unwrap_or_default()
}
