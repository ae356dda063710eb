//! Converts limits and locks to the checker's types. The simulation uses the same conversion.

use sluice_checker::{Kind, ObjectRef, objects};
use sluice_core::{
    Admits, Amount, Attempt, Decay, HolderKind, Lease, Level, LimitKey, LimitKind, LimitObject,
    LimitState, Mode, Name, NamedSlots, ReleasePolicy, Sharing, Uid,
};

/// Returns the checker's reference to a limit or lock.
pub(crate) fn object_ref(key: &LimitKey) -> ObjectRef {
    let kind = match key.kind {
        LimitKind::Limit => Kind::Limit,
        LimitKind::Lock => Kind::Lock,
    };
    ObjectRef::new(kind, key.namespace.as_str(), key.name.as_str())
}

/// Converts one version of a limit or lock.
pub(crate) fn limit(object: &LimitObject) -> objects::Limit {
    let spec = object.spec.read();
    let family = spec.and_then(|it| it.family.as_ref());
    let slots = spec.map_or(0, |it| number(it.capacity));
    let names = spec.and_then(|it| it.names.as_deref());
    let paused = names.into_iter().flat_map(|it| it.paused().keys());
    objects::Limit {
        kind: object_ref(&object.key).kind,
        uid: object.uid.to_string(),
        slots: if object.key.kind == LimitKind::Limit {
            slots
        } else {
            0
        },
        slot_names: slot_names(names.map(NamedSlots::list)),
        paused_names: paused.map(Name::to_string).collect(),
        outside: spec
            .filter(|it| it.family.is_none() && it.decay.is_none() && it.names.is_none())
            .and(
                object
                    .external_usage
                    .filter(|_| object.key.kind == LimitKind::Limit),
            )
            .map_or(0, |it| number(it.slots)),
        namespace_max: spec.and_then(|it| it.namespace_max).map(number),
        max_by_namespace: spec
            .iter()
            .flat_map(|it| &it.namespace_shares)
            .filter_map(|(name, share)| Some((name.to_string(), number(share.max?))))
            .collect(),
        is_fair: spec.is_some_and(|it| it.sharing == Sharing::Fair),
        mode: match spec.map(|it| it.mode) {
            Some(Mode::Paused) => objects::Mode::Paused,
            Some(Mode::Disabled) => objects::Mode::Disabled,
            Some(Mode::Active) | None => objects::Mode::Active,
        },
        family_label: family.map(|it| it.label.to_string()),
        workers_max: family.map_or(0, |it| it.workers_max),
        paused_workers: family
            .iter()
            .flat_map(|family| family.paused.keys().map(Name::to_string))
            .collect(),
        has_lost_owner: object
            .owner
            .as_ref()
            .is_some_and(|it| it.uid.as_str().is_empty()),
        owners: object.owner.iter().map(|it| it.uid.to_string()).collect(),
        allows: match spec.map(|it| &it.admits) {
            Some(Admits::All) => objects::Allows::All,
            Some(Admits::Selector(_)) => objects::Allows::Selected,
            Some(Admits::Same) | None => objects::Allows::Same,
        },
        confirmed: spec.is_some_and(|it| it.release == ReleasePolicy::Confirmed),
        has_terminating_timeout: spec.is_some_and(|it| it.terminating_timeout.is_some()),
        startup_seconds: spec
            .and_then(|it| it.startup_timeout)
            .map(|it| number(it.0 / 1_000)),
        lease_seconds: spec.and_then(|it| it.lease).map(|it| number(it.0 / 1_000)),
        released: object.released.iter().map(Uid::to_string).collect(),
        decay: spec.and_then(|it| it.decay).map(decay),
        status: object
            .status
            .read()
            .map_or_else(Default::default, |it| status(it)),
    }
}

fn status(status: &LimitState) -> objects::Status {
    let level = |level: Level| objects::Level {
        units: number(level.parts),
        units_per_slot: number(level.parts_per_slot),
    };
    objects::Status {
        schema: status.schema,
        last_token: number(status.last_token.0),
        epoch: number(status.epoch.0),
        leader: status.leader.as_ref().map(Name::to_string),
        batch: status.batch.as_ref().map(ToString::to_string),
        previous_batch: status.previous_batch.as_ref().map(ToString::to_string),
        fenced: status.fenced,
        open: status.open,
        leases: status.leases.iter().map(entry).collect(),
        adopted: status.adopted.iter().map(entry).collect(),
        level: status.level.map(level),
        unreadable: 0,
    }
}

fn entry(lease: &Lease) -> objects::Entry {
    let kind = match lease.kind {
        HolderKind::Pod => "Pod",
        HolderKind::Claim => "Claim",
        HolderKind::Job => "Job",
    };
    objects::Entry {
        uid: lease.uid.to_string(),
        kind: kind.to_owned(),
        namespace: Some(lease.namespace.to_string()),
        name: lease.name.to_string(),
        amount: amount(lease.amount),
        token: number(lease.token.0),
        uses: lease.uses.into(),
        attempt: attempt(lease.attempt),
        rate: matches!(lease.amount, Amount::Rate(_)),
        linger_seconds: lease.linger.map(|it| number(it.0.div_ceil(1_000))),
        comes_back: lease.refills.map(decay),
        slot_names: slot_names(lease.slot_names.as_deref()),
    }
}

pub(crate) fn slot_names(names: Option<&[Name]>) -> Vec<String> {
    names.into_iter().flatten().map(Name::to_string).collect()
}

/// The core measures a period in milliseconds and the checker in seconds. Multiplying the slots by
/// 1,000 preserves the rate.
fn decay(decay: Decay) -> objects::Decay {
    objects::Decay {
        slots: i64::from(decay.slots).saturating_mul(1_000),
        seconds: number(decay.period.0),
    }
}

pub(crate) fn amount(amount: Amount) -> objects::Amount {
    match amount {
        Amount::Slots(slots) | Amount::Rate(slots) => objects::Amount::Slots(slots.into()),
        Amount::Shared => objects::Amount::Shared,
        Amount::Exclusive => objects::Amount::Exclusive,
    }
}

pub(crate) fn attempt(attempt: Attempt) -> objects::Attempt {
    match attempt {
        Attempt::Number(number) => objects::Attempt::Number(number.into()),
        Attempt::TimedOut => objects::Attempt::TimedOut,
    }
}

pub(crate) fn number(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
