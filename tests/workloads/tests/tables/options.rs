//! The SDK's public methods and request options.

use std::time::Duration;

use sluice_workloads::workload::{GiveUp, Limit, Step};

use super::Coverage::{self, Excluded, Generated};
use super::{ALWAYS, Table, has_limit, has_request, has_step, has_take};

/// The types through which an application configures and sends requests.
pub(super) const TYPES: &[&str] = &[
    "Client",
    "ClientBuilder",
    "Request",
    "RateLimit",
    "Worker",
    "Scope",
    "OnDemandLock",
    "Locks",
    "LockManager",
    "Slots",
];

const READ_ONLY: Coverage = Excluded("only reads or reports, and does not affect any grant");
const SHORTHAND: Coverage = Excluded("shorthand for generated methods");
const CONNECTION: Coverage =
    Excluded("selects a real or embedded server; see tests/it/sdk and tests/embedded.rs");
const SHUTDOWN: Coverage =
    Excluded("clients stay open so that leaks are visible; see tests/sdk_shared");
const HANDOVER: Coverage =
    Excluded("no workload passes a guard between processes; see tests/sdk_shared");
const OUTAGE: Coverage =
    Excluded("has its own generator, `Outage`, because a baseline would do different work");
pub(super) const POD: Coverage = Excluded("workloads have no pods; see sdk::pods");
pub(super) const ONLY_LATEST: Coverage =
    Excluded("supersedes requests, so two runs would do different work");

pub(super) const TAKES: Coverage = Generated(|it| has_take(it, |_| true));
pub(super) const LOCKS: Coverage = Generated(|it| has_limit(it, |limit, _| limit == Limit::Lock));
pub(super) const FAMILY: Coverage = Generated(|it| has_limit(it, |_, settings| settings.is_family));
pub(super) const ID: Coverage = Generated(|it| has_step(it, |step| step.id.is_some()));
pub(super) const MAX_HOLD: Coverage = Generated(|it| has_step(it, |step| step.has_max_hold));
pub(super) const TIMEOUT: Coverage = Generated(|it| has_request(it, has_timeout));
pub(super) const PRIORITY: Coverage = Generated(|it| has_request(it, |step| step.priority != 0));
pub(super) const IF_MISSING: Coverage =
    Generated(|it| has_request(it, |step| step.waits_if_missing));
const BACK_OFF: Coverage = Generated(|it| has_take(it, |step| step.back_off.is_some()));
pub(super) const DEBT: Coverage = Generated(|it| has_take(it, |step| step.debt > 0));
pub(super) const ON_DEMAND: Coverage = Generated(|it| {
    has_limit(it, |limit, settings| {
        settings.is_on_demand && limit == Limit::Lock
    })
});
pub(super) const NAMES: Coverage = Generated(|it| {
    has_limit(it, |limit, _| {
        matches!(limit, Limit::Slots { named: true, .. })
    })
});
const TEMPLATE: Coverage = Generated(|it| {
    has_limit(it, |limit, settings| {
        settings.is_on_demand && limit != Limit::Lock
    })
});
const OWN_CLAIM: Coverage = Generated(|it| has_request(it, |step| step.own_claim));
const MANAGED: Coverage = Generated(|it| has_step(it, |step| step.manager_holder.is_some()));

fn has_timeout(step: &Step) -> bool {
    matches!(step.give_up, Some(GiveUp::Timeout(it)) if !it.is_zero())
}

fn tries_once(step: &Step) -> bool {
    matches!(step.give_up, Some(GiveUp::Timeout(Duration::ZERO)))
}

fn retries(step: &Step) -> bool {
    matches!(step.give_up, Some(GiveUp::Retries(_)))
}

fn is_cancelled(step: &Step) -> bool {
    matches!(step.give_up, Some(GiveUp::Cancel(_)))
}

#[rustfmt::skip]
pub(super) const METHODS: &Table = &[
    ("Client::", "builder request concurrency namespace", ALWAYS),
    ("Client::", "rate_limit", TAKES),
    ("Client::", "spent", DEBT),
    ("Client::", "back_off", BACK_OFF),
    ("Client::", "worker", FAMILY),
    ("Client::", "lock_manager", MANAGED),
    ("Client::", "after_fork", Generated(|it| it.has_kills())),
    ("Client::", "look look_up look_locks look_lock_keys obstacles brief_obstacles", READ_ONLY),
    ("Client::", "try_default from_kube embedded", CONNECTION),
    ("Client::", "close end drain_guard scope", SHUTDOWN),
    ("Client::", "resume", HANDOVER),
    ("Client::", "health", OUTAGE),
    ("ClientBuilder::", "store clock runtime seeded_bug lease own_claims build", ALWAYS),
    ("ClientBuilder::", "timeout holder if_unavailable", Excluded("defaults for options that each step sets")),
    ("ClientBuilder::", "namespace config kube connect embedded build_before_login", CONNECTION),
    ("ClientBuilder::", "on_event", READ_ONLY),
    ("ClientBuilder::", "drain_within", SHUTDOWN),
    ("ClientBuilder::", "pod", POD),
    ("Request::", "slots holder no_timeout acquire", ALWAYS),
    ("Request::", "lock", LOCKS),
    ("Request::", "lock_shared", Generated(|it| has_step(it, |step| step.demand[0].1 == 0))),
    ("Request::", "lock_on_demand", ON_DEMAND),
    ("Request::", "create_if_missing", TEMPLATE),
    ("Request::", "timeout", TIMEOUT),
    ("Request::", "try_acquire", Generated(|it| has_request(it, tries_once))),
    ("Request::", "max_retries", Generated(|it| has_request(it, retries))),
    ("Request::", "cancel", Generated(|it| has_request(it, is_cancelled))),
    ("Request::", "id lease", ID),
    ("Request::", "max_hold", MAX_HOLD),
    ("Request::", "own_claim", OWN_CLAIM),
    ("Request::", "priority", PRIORITY),
    ("Request::", "if_missing", IF_MISSING),
    ("Request::", "occupy run", SHORTHAND),
    ("Request::", "explain", READ_ONLY),
    ("Request::", "pod no_pod", POD),
    ("Request::", "on_loss if_unavailable", OUTAGE),
    ("RateLimit::", "if_unavailable", OUTAGE),
    ("RateLimit::", "create_if_missing", Excluded("forwards to `Request::create_if_missing`")),
    ("Client::", "wait_for_outage", Excluded("only the CLI calls it; see cli::outage")),
    ("Client::", "has_login_failed", Excluded("only Python calls it; see test_connecting.py")),
    ("Client::", "is_server_responding", Excluded("only the CLI calls it; see cli::sweep")),
    ("Slots::", "is_bypassed", OUTAGE),
    ("Request::", "only_latest", ONLY_LATEST),
    ("RateLimit::", "slots holder acquire", TAKES),
    ("RateLimit::", "timeout", Generated(|it| has_take(it, has_timeout))),
    ("RateLimit::", "try_acquire", Generated(|it| has_take(it, tries_once))),
    ("RateLimit::", "max_retries", Generated(|it| has_take(it, retries))),
    ("RateLimit::", "cancel", Generated(|it| has_take(it, is_cancelled))),
    ("RateLimit::", "priority", Generated(|it| has_take(it, |step| step.priority != 0))),
    ("RateLimit::", "if_missing", Generated(|it| has_take(it, |step| step.waits_if_missing))),
    ("RateLimit::", "occupy", SHORTHAND),
    ("RateLimit::", "explain", READ_ONLY),
    ("Worker::", "request rate_limit", FAMILY),
    ("Worker::", "spent", Generated(|it| it.settings(0).is_family && has_take(it, |step| step.debt > 0))),
    ("Worker::", "back_off", Generated(|it| it.settings(0).is_family && has_take(it, |step| step.back_off.is_some()))),
    ("Worker::", "concurrency", SHORTHAND),
    ("Worker::", "name", READ_ONLY),
    ("Scope::", "request concurrency rate_limit client", SHUTDOWN),
    ("OnDemandLock::", "new shared key create", ON_DEMAND),
    ("OnDemandLock::", "hashed_key", READ_ONLY),
    ("Locks::", "keys_as_names", Excluded("only affects names that are not keys; see tests/data/cases/spellings.json")),
    ("OnDemandLock::", "template", Excluded("sets fields of a lock's spec, which have their own entries")),
    ("LockManager::", "acquire release", MANAGED),
    ("LockManager::", "is_locked is_lock_holder wait_for", READ_ONLY),
    ("Locks::", "client holder", READ_ONLY),
    ("Locks::", "create_missing", Excluded("creates a lock like `lock_on_demand`; see tests/sdk_shared")),
    ("Slots::", "release", ALWAYS),
    ("Slots::", "start_release", Excluded("a drop that Python can wait for; see python/tests/test_forks.py")),
    ("Request::", "deduct log_in", Excluded("needs a credential plugin; see tests/login")),
    ("RateLimit::", "deduct", Excluded("only the CLI calls it; see tests/it/cli/causes.rs")),
    ("Slots::", "check", Generated(|it| has_step(it, |step| step.drops_guard))),
    ("Slots::", "names", NAMES),
    ("Slots::", "tokens token name names_by_segment missing claim uid state lease lost renewal_error describe_loss", READ_ONLY),
    ("Slots::", "detach", HANDOVER),
];

#[rustfmt::skip]
pub(super) const DRAFT: &Table = &[
    ("", "slots holder lease", ALWAYS),
    ("", "locks", LOCKS),
    ("", "worker", FAMILY),
    ("", "kind", TAKES),
    ("", "timeout original_timeout deducted", TIMEOUT),
    ("", "hold_max", MAX_HOLD),
    ("", "id", ID),
    ("", "priority", PRIORITY),
    ("", "if_missing", IF_MISSING),
    ("", "template", TEMPLATE),
    ("", "own_claim", OWN_CLAIM),
    ("", "on_demand", ON_DEMAND),
    ("", "min_slots", DEBT),
    ("", "is_back_off", BACK_OFF),
    ("", "only_latest", ONLY_LATEST),
    ("", "pod", POD),
    ("", "on_loss if_unavailable", OUTAGE),
];
