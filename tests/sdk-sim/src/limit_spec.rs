//! Translates a workload's limits and edits to objects on the modelled API server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sluice::ledger::{
    Admits, Decay, FamilySpec, LOCK_SLOTS, LimitKey, LimitKind, LimitSpec, Mode, Name, NamedSlots,
    Order, Sharing, Span,
};
use sluice_sim::server::Server;

use crate::workload::{Edit, LEASE, Limit, Workload};

/// The namespace of all limits.
pub const NAMESPACE: &str = "default";

/// Returns the key and the initial spec of the limit with this index.
pub(crate) fn initial(workload: &Workload, index: usize) -> (LimitKey, LimitSpec) {
    let (kind, mut spec) = plain(workload.limits[index]);
    let settings = workload.settings(index);
    if workload.processes.iter().any(|it| it.is_guest) {
        spec.admits = Admits::All;
    }
    if settings.is_fair {
        spec.sharing = Sharing::Fair;
    }
    if let Some(reserve_after) = settings.reserve_after.map(span) {
        spec.order = Order::Backfill { reserve_after };
    }
    if settings.is_strict {
        spec.order = Order::Strict;
    }
    spec.namespace_max = settings.quota.map(u64::from);
    spec.lease = settings.has_lease.then(|| span(LEASE));
    spec.family = settings.is_family.then(|| FamilySpec {
        label: "sluice.dev/worker".into(),
        overrides: BTreeMap::new(),
        paused: Default::default(),
        workers_max: 10,
        idle: Span::seconds(3_600),
    });
    let name = Workload::name(index);
    (
        LimitKey::new(kind, NAMESPACE.into(), name.as_str().into()),
        spec,
    )
}

/// Applies an operator's edit.
pub(crate) fn apply(server: &mut Server, key: &LimitKey, initial: &LimitSpec, edit: Edit) {
    match edit {
        Edit::Resize(slots) => server.edit_spec(key, |spec| spec.capacity = slots.into()),
        Edit::Pause => server.edit_spec(key, |spec| spec.mode = Mode::Paused),
        Edit::Resume => server.edit_spec(key, |spec| spec.mode = Mode::Active),
        Edit::PauseName(name) => server.edit_spec(key, |spec| set_paused(spec, name, true)),
        Edit::ResumeName(name) => server.edit_spec(key, |spec| set_paused(spec, name, false)),
        Edit::Refill(slots) => server.edit_spec(key, |spec| {
            spec.decay = spec.decay.map(|decay| Decay { slots, ..decay });
        }),
        Edit::Delete => server.delete_limit(key),
        Edit::Create => server.create_limit(key, initial.clone()),
    };
    server.collect_orphans();
}

fn span(time: Duration) -> Span {
    Span::seconds(time.as_secs())
}

fn slot_name(number: u32) -> Name {
    number.to_string().into()
}

fn set_paused(spec: &mut LimitSpec, name: u32, is_paused: bool) {
    let Some(names) = &mut spec.names else { return };
    let mut paused = names.paused().clone();
    if is_paused {
        paused.insert(slot_name(name), "maintenance".into())
    } else {
        paused.remove(&slot_name(name))
    };
    *names = Arc::new(NamedSlots::clone(names).with_paused(paused));
}

fn plain(limit: Limit) -> (LimitKind, LimitSpec) {
    match limit {
        Limit::Lock => (LimitKind::Lock, LimitSpec::new(LOCK_SLOTS)),
        Limit::Slots {
            slots,
            lock_delay,
            named,
        } => {
            let mut spec = LimitSpec::new(slots.into());
            spec.lock_delay = span(lock_delay);
            spec.names = named.then(|| Arc::new(NamedSlots::new((0..slots).map(slot_name))));
            (LimitKind::Limit, spec)
        }
        Limit::Rate {
            slots,
            refill,
            period,
        } => {
            let mut spec = LimitSpec::new(slots.into());
            spec.decay = Some(Decay {
                slots: refill,
                period: span(period),
            });
            (LimitKind::Limit, spec)
        }
    }
}
