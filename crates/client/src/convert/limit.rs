//! Converts the spec of a limit or lock to the ledger's spec.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use sluice_api::limit::{MAX_NAMESPACE_SHARES, MAX_WEIGHT};
use sluice_api::rules::{
    PAUSED_WORKERS_APPLY, PAUSED_WORKERS_VALID, STARTUP_ALONE, WEIGHTS_NEED_FAIR,
};
use sluice_api::slot_names::{MAX_PAUSE_REASON_LENGTH, split_paused_key};
use sluice_api::spec::{self as api, AllowedNamespaces, FromNamespaces};
use sluice_api::{ConcurrencyLimitSpec, Decay as ApiDecay, LockSpec};
use sluice_core::{
    Admits, Decay, FamilySpec, LOCK_SLOTS, LimitSpec, Mode, Name, NamedSlots, NamespaceShare,
    Operator, Order, ReleasePolicy, Requirement, Sharing, Span,
};

/// Validates the spec of a limit and converts it to the ledger's spec.
pub fn limit_spec(spec: ConcurrencyLimitSpec) -> Result<LimitSpec, String> {
    let names = named_slots(&spec)?;
    let startup_timeout = startup_timeout(&spec)?;
    let paused = paused_workers(&spec)?;
    let namespace_shares = namespace_shares(&spec)?;
    let family = spec.per_worker.map(|per_worker| {
        // If a worker is listed by both its segment and its name, the name comes last and applies.
        let mut overrides = Vec::from_iter(per_worker.overrides);
        overrides.sort_by_cached_key(|(worker, _)| segment(worker) != *worker);
        let overrides = overrides.into_iter().map(|(worker, slots)| {
            let slots = non_negative("spec.perWorker.overrides", slots)?;
            Ok((Name::from(&*segment(&worker)), slots))
        });
        Ok::<_, String>(FamilySpec {
            label: per_worker.pod_label.into(),
            overrides: overrides.collect::<Result<_, String>>()?,
            paused,
            workers_max: non_negative("spec.perWorker.maxWorkers", per_worker.max_workers)?,
            idle: seconds("spec.perWorker.idleSeconds", per_worker.idle_seconds)?,
        })
    });
    let share = spec
        .max_slots_per_namespace
        .map(|slots| non_negative("spec.maxSlotsPerNamespace", slots));

    Ok(LimitSpec {
        capacity: non_negative("spec.slots", spec.slots)?,
        mode: mode(spec.mode),
        pause_reason: pause_reason(spec.mode, &spec.pause_reason)?,
        order: order(
            spec.order,
            seconds("spec.reserveAfterSeconds", spec.reserve_after_seconds)?,
        ),
        sharing: match spec.sharing {
            api::Sharing::FirstCome => Sharing::FirstCome,
            api::Sharing::Fair => Sharing::Fair,
        },
        admits: admits(spec.allowed_namespaces)?,
        release: release(spec.release_policy, spec.settle_seconds)?,
        terminating_timeout: terminating_timeout(
            spec.release_policy,
            spec.terminating_timeout_seconds,
        )?,
        startup_timeout,
        family: family.transpose()?,
        decay: spec.decay.map(decay).transpose()?,
        namespace_max: share.transpose()?,
        namespace_shares,
        lease: seconds_if_given("spec.leaseDurationSeconds", spec.lease_duration_seconds)?,
        lock_delay: seconds("spec.lockDelaySeconds", spec.lock_delay_seconds)?,
        idle: None,
        names,
    })
}

/// Validates the spec of a lock and converts it to the ledger's spec.
pub fn lock_spec(spec: LockSpec) -> Result<LimitSpec, String> {
    Ok(LimitSpec {
        capacity: LOCK_SLOTS,
        mode: mode(spec.mode),
        pause_reason: pause_reason(spec.mode, &spec.pause_reason)?,
        order: order(spec.order, sluice_core::bounds::LOCK_RESERVE_AFTER),
        sharing: Sharing::FirstCome,
        admits: admits(spec.allowed_namespaces)?,
        release: release(spec.release_policy, spec.settle_seconds)?,
        terminating_timeout: terminating_timeout(
            spec.release_policy,
            spec.terminating_timeout_seconds,
        )?,
        startup_timeout: None,
        family: None,
        decay: None,
        namespace_max: None,
        namespace_shares: BTreeMap::new(),
        lease: seconds_if_given("spec.leaseDurationSeconds", spec.lease_duration_seconds)?,
        lock_delay: seconds("spec.lockDelaySeconds", spec.lock_delay_seconds)?,
        idle: seconds_if_given("spec.idleSeconds", spec.idle_seconds)?,
        names: None,
    })
}

fn pause_reason(mode: api::Mode, reason: &str) -> Result<Option<Arc<str>>, String> {
    let reason = bounded_reason("spec.pauseReason", reason)?;
    Ok((mode == api::Mode::Paused && !reason.is_empty()).then_some(reason))
}

/// Returns the reason for each paused worker, by its key segment.
fn paused_workers(spec: &ConcurrencyLimitSpec) -> Result<BTreeMap<Name, Arc<str>>, String> {
    if spec.per_worker.is_none() && !spec.paused_workers.is_empty() {
        return Err(PAUSED_WORKERS_APPLY.message.to_owned());
    }
    if spec.paused_workers.len() > api::MAX_PAUSED_WORKERS {
        return Err(format!(
            "spec.pausedWorkers has too many entries: pause at most {} workers",
            api::MAX_PAUSED_WORKERS
        ));
    }

    let mut paused = BTreeMap::new();
    for (worker, reason) in &spec.paused_workers {
        let segment = sluice_api::worker::segment(worker)
            .map_err(|_| PAUSED_WORKERS_VALID.message.to_owned())?;
        let reason = bounded_reason("a reason in spec.pausedWorkers", reason)?;
        // As for overrides, a worker's name takes precedence over its segment.
        if segment != *worker || !paused.contains_key(&Name::from(&*segment)) {
            paused.insert(Name::from(&*segment), reason);
        }
    }
    Ok(paused)
}

fn namespace_shares(spec: &ConcurrencyLimitSpec) -> Result<BTreeMap<Name, NamespaceShare>, String> {
    if spec.namespace_shares.len() > MAX_NAMESPACE_SHARES {
        return Err(format!(
            "spec.namespaceShares has too many entries: list at most {MAX_NAMESPACE_SHARES} namespaces"
        ));
    }

    let allows_weights = spec.sharing == api::Sharing::Fair && spec.decay.is_none();
    let mut shares = BTreeMap::new();
    for (namespace, share) in &spec.namespace_shares {
        if share.weight.is_some() && !allows_weights {
            return Err(WEIGHTS_NEED_FAIR.message.to_owned());
        }
        let bounded = |field: &str, value: Option<i32>, max: i32| match value {
            Some(value) if !(1..=max).contains(&value) => Err(format!(
                "a {field} in spec.namespaceShares is {value}; it must be 1 to {max}"
            )),
            _ => Ok(value.map(|value| u64::from(value.unsigned_abs()))),
        };
        let share = NamespaceShare {
            weight: bounded("weight", share.weight, MAX_WEIGHT)?,
            max: bounded("maxSlots", share.max_slots, api::MAX_SLOTS)?,
        };
        shares.insert(namespace.as_str().into(), share);
    }
    Ok(shares)
}

fn bounded_reason(field: &str, reason: &str) -> Result<Arc<str>, String> {
    if reason.chars().count() > MAX_PAUSE_REASON_LENGTH {
        return Err(format!(
            "{field} is too long: use at most {MAX_PAUSE_REASON_LENGTH} characters"
        ));
    }
    Ok(reason.into())
}

fn terminating_timeout(
    policy: api::ReleasePolicy,
    seconds: Option<i32>,
) -> Result<Option<Span>, String> {
    let field = "spec.terminatingTimeoutSeconds";
    if seconds.is_some() && policy == api::ReleasePolicy::Confirmed {
        return Err(format!("{field} requires releasePolicy: Presumed"));
    }
    seconds_if_given(field, seconds)
}

fn startup_timeout(spec: &ConcurrencyLimitSpec) -> Result<Option<Span>, String> {
    let Some(startup) = spec.startup else {
        return Ok(None);
    };

    let is_plain = spec.decay.is_none()
        && spec.per_worker.is_none()
        && spec.slot_names.is_empty()
        && spec.release_policy != api::ReleasePolicy::Confirmed;
    if !is_plain {
        return Err(STARTUP_ALONE.message.to_owned());
    }
    seconds("spec.startup.timeoutSeconds", startup.timeout_seconds).map(Some)
}

/// Returns the key segment of a worker. An invalid name is unchanged, and matches no worker.
pub(super) fn segment(worker: &str) -> Cow<'_, str> {
    sluice_api::worker::segment(worker).unwrap_or(worker.into())
}

fn named_slots(spec: &ConcurrencyLimitSpec) -> Result<Option<Arc<NamedSlots>>, String> {
    let Some(names) = spec.checked_names().map_err(|why| why.to_string())? else {
        return Ok(None);
    };

    let list = names.names().iter().map(|name| name.as_str().into());
    let paused = spec.paused_names.iter().map(|(key, reason)| {
        let key = match split_paused_key(key) {
            (Some(worker), name) => format!("{}:{name}", segment(worker)).into(),
            (None, name) => name.into(),
        };
        (key, reason.as_str().into())
    });
    Ok(Some(Arc::new(NamedSlots::new(list).with_paused(paused))))
}

/// Converts the slot names of a lease to the ledger's form, which is `None` if there are none.
pub fn slot_names(names: &[String]) -> Option<Arc<[Name]>> {
    (!names.is_empty()).then(|| names.iter().map(|name| name.as_str().into()).collect())
}

/// Converts the slot names of a lease back to their API form.
pub fn api_slot_names(names: Option<&[Name]>) -> Vec<String> {
    names.into_iter().flatten().map(Name::to_string).collect()
}

fn seconds_if_given(field: &str, value: Option<i32>) -> Result<Option<Span>, String> {
    value.map(|value| seconds(field, value)).transpose()
}

pub fn decay(decay: ApiDecay) -> Result<Decay, String> {
    let slots: u32 = non_negative("spec.decay.slots", decay.slots)?;
    let period = seconds("spec.decay.perSeconds", decay.per_seconds)?;
    let slots_max = u32::try_from(api::MAX_SLOTS).unwrap_or(u32::MAX);
    let period_max = seconds("spec.decay.perSeconds", api::MAX_SECONDS)?;

    if slots == 0 || period == Span(0) || slots > slots_max || period > period_max {
        return Err(format!(
            "spec.decay: slots must be 1 to {slots_max}, perSeconds 1 to {}",
            api::MAX_SECONDS
        ));
    }
    Ok(Decay { slots, period })
}

/// Converts a ledger decay back to its API form.
pub fn api_decay(decay: Decay) -> ApiDecay {
    ApiDecay {
        slots: i32::try_from(decay.slots).unwrap_or(i32::MAX),
        per_seconds: i32::try_from(decay.period.0 / 1000).unwrap_or(i32::MAX),
    }
}

fn non_negative<T: TryFrom<i32>>(field: &str, value: i32) -> Result<T, String> {
    T::try_from(value).map_err(|_| format!("{field} is {value}; it must not be negative"))
}

fn seconds(field: &str, value: i32) -> Result<Span, String> {
    non_negative(field, value).map(Span::seconds)
}

fn mode(mode: api::Mode) -> Mode {
    match mode {
        api::Mode::Active => Mode::Active,
        api::Mode::Paused => Mode::Paused,
        api::Mode::Disabled => Mode::Disabled,
    }
}

fn order(order: api::Order, reserve_after: Span) -> Order {
    match order {
        api::Order::Strict => Order::Strict,
        api::Order::Backfill => Order::Backfill { reserve_after },
    }
}

fn release(policy: api::ReleasePolicy, settle_seconds: i32) -> Result<ReleasePolicy, String> {
    Ok(match policy {
        api::ReleasePolicy::Confirmed => ReleasePolicy::Confirmed,
        api::ReleasePolicy::Presumed => ReleasePolicy::Presumed {
            settle: seconds("spec.settleSeconds", settle_seconds)?,
        },
    })
}

fn admits(allowed: AllowedNamespaces) -> Result<Admits, String> {
    Ok(match allowed.from {
        FromNamespaces::Same => Admits::Same,
        FromNamespaces::All => Admits::All,
        FromNamespaces::Selector => {
            Admits::Selector(requirements(allowed.selector.unwrap_or_default())?)
        }
    })
}

fn requirements(selector: LabelSelector) -> Result<Vec<Requirement>, String> {
    let mut requirements = Vec::new();
    for (label, value) in selector.match_labels.into_iter().flatten() {
        let operator = Operator::In([Name::from(value)].into());
        requirements.push(Requirement {
            label: label.into(),
            operator,
        });
    }

    for expression in selector.match_expressions.into_iter().flatten() {
        let values: BTreeSet<Name> = expression
            .values
            .into_iter()
            .flatten()
            .map(Name::from)
            .collect();
        let operator = match expression.operator.as_str() {
            "In" => Operator::In(values),
            "NotIn" => Operator::NotIn(values),
            "Exists" => Operator::Exists,
            "DoesNotExist" => Operator::DoesNotExist,
            other => {
                return Err(format!(
                    "spec.allowedNamespaces.selector has unsupported operator {other:?}"
                ));
            }
        };
        requirements.push(Requirement {
            label: expression.key.into(),
            operator,
        });
    }

    Ok(requirements)
}
