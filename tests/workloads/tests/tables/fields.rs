//! The spec fields of the CRDs.

use sluice_workloads::workload::{Edit, Limit};

use super::Coverage::{self, Excluded, Generated};
use super::options::{
    DEBT, FAMILY, ID, IF_MISSING, LOCKS, MAX_HOLD, NAMES, ON_DEMAND, ONLY_LATEST, POD, PRIORITY,
    TAKES, TIMEOUT,
};
use super::{ALWAYS, Table, has_edit, has_limit};

const GUESTS: Coverage = Generated(|it| it.processes.iter().any(|process| process.is_guest));
const SELECTOR: Coverage =
    Excluded("once a namespace is admitted, a client cannot distinguish it from `from: All`");
const ONLY_PODS: Coverage = Excluded("applies only to the termination of pods");

#[rustfmt::skip]
pub(super) const FIELDS: &Table = &[
    ("ConcurrencyLimit.", "slots", Generated(|it| has_edit(it, |_, edit| matches!(edit, Edit::Resize(_))))),
    ("ConcurrencyLimit.", "slotNames", NAMES),
    ("ConcurrencyLimit.", "pausedNames", Generated(|it| has_edit(it, |_, edit| matches!(edit, Edit::PauseName(_))))),
    ("ConcurrencyLimit.", "mode", Generated(|it| has_edit(it, |limit, edit| limit != Limit::Lock && matches!(edit, Edit::Pause)))),
    ("ConcurrencyLimit.", "order", Generated(|it| has_limit(it, |limit, set| limit != Limit::Lock && set.is_strict))),
    ("ConcurrencyLimit.", "reserveAfterSeconds", Generated(|it| has_limit(it, |_, set| set.reserve_after.is_some()))),
    ("ConcurrencyLimit.", "sharing", Generated(|it| has_limit(it, |_, set| set.is_fair))),
    ("ConcurrencyLimit.", "maxSlotsPerNamespace", Generated(|it| has_limit(it, |_, set| set.quota.is_some()))),
    ("ConcurrencyLimit.", "leaseDurationSeconds", Generated(|it| has_limit(it, |limit, set| limit != Limit::Lock && set.has_lease))),
    ("ConcurrencyLimit.", "lockDelaySeconds", Generated(|it| has_limit(it, |limit, _| matches!(limit, Limit::Slots { lock_delay, .. } if !lock_delay.is_zero())))),
    ("ConcurrencyLimit.", "releasePolicy settleSeconds terminatingTimeoutSeconds", ONLY_PODS),
    ("ConcurrencyLimit.startup.", "until timeoutSeconds", ONLY_PODS),
    ("ConcurrencyLimit.decay.", "slots", Generated(|it| has_edit(it, |_, edit| matches!(edit, Edit::Refill(_))))),
    ("ConcurrencyLimit.decay.", "perSeconds", TAKES),
    ("ConcurrencyLimit.allowedNamespaces.", "from", GUESTS),
    ("ConcurrencyLimit.allowedNamespaces.", "selector", SELECTOR),
    ("ConcurrencyLimit.perWorker.", "maxWorkers idleSeconds", FAMILY),
    ("ConcurrencyLimit.perWorker.", "overrides", Excluded("reaches clients as the `slots` of the worker's limit")),
    ("ConcurrencyLimit.perWorker.", "podLabel", POD),
    ("Lock.", "mode", Generated(|it| has_edit(it, |limit, edit| limit == Limit::Lock && matches!(edit, Edit::Pause)))),
    ("Lock.", "order", Generated(|it| has_limit(it, |limit, set| limit == Limit::Lock && set.is_strict))),
    ("Lock.", "leaseDurationSeconds", Generated(|it| has_limit(it, |limit, set| limit == Limit::Lock && set.has_lease))),
    ("Lock.", "idleSeconds", ON_DEMAND),
    ("Lock.", "lockDelaySeconds", Excluded("the ledger applies it as for a limit, where it is generated")),
    ("Lock.", "releasePolicy settleSeconds terminatingTimeoutSeconds", ONLY_PODS),
    ("Lock.allowedNamespaces.", "from", GUESTS),
    ("Lock.allowedNamespaces.", "selector", SELECTOR),
    ("SlotClaim.", "holder user session release reusable copies leaseDurationSeconds", ALWAYS),
    ("SlotClaim.", "kind", TAKES),
    ("SlotClaim.", "priority", PRIORITY),
    ("SlotClaim.", "timeoutSeconds", TIMEOUT),
    ("SlotClaim.", "maxHoldSeconds", MAX_HOLD),
    ("SlotClaim.", "ifMissing", IF_MISSING),
    ("SlotClaim.", "takeover", ID),
    ("SlotClaim.", "onlyLatest", ONLY_LATEST),
    ("SlotClaim.slots.", "limit slots", ALWAYS),
    ("SlotClaim.slots.", "minSlots", DEBT),
    ("SlotClaim.slots.", "worker", FAMILY),
    ("SlotClaim.locks.", "lock mode", LOCKS),
    ("SlotClaim.podRef.", "name uid", POD),
    ("SlotClaim.renew.", "seq", ALWAYS),
    ("SlotClaim.renew.", "time", Excluded("informational")),
    ("SlotClaim.renew.", "until", Excluded("only `sluice hold` sets it")),
];
