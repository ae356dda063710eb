//! Reads the state of limits and locks from the API server, to explain why a request is waiting.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::GetParams;
use kube::{Api, Client};
use sluice_api::Mode;
use sluice_api::key::QualifiedKey;
use sluice_api::limit::{ConcurrencyLimit, ConcurrencyLimitSpec};
use sluice_api::lock::Lock;
use sluice_api::names;
use sluice_api::status::{self, HolderKind, Lease, LedgerStatus};
use sluice_core::{Level, NAMES_SCHEMA};

use super::apiserver::optional;
use super::requests::store_error;
use crate::convert::limit_spec;
use crate::data::{Found, HeldBy, LimitStatus, Wanted};
use crate::store::{NameStatus, StoreError};

/// Maximum number of holders to read from a status.
const HOLDERS_MAX: usize = 100;

/// Reads the state of a limit or lock. An invalid key leaves it unknown.
pub(crate) async fn status(
    client: &Client,
    own_namespace: &str,
    wanted: &Wanted,
    params: &GetParams,
) -> Result<(LimitStatus, NameStatus), StoreError> {
    let mut status = LimitStatus::of(wanted);
    let mut names = NameStatus::default();
    let Ok(key) = QualifiedKey::parse(&wanted.key) else {
        return Ok((status, names));
    };

    let namespace = key.namespace.as_ref().map_or(own_namespace, String::as_str);
    let name = key.key.object_name();
    let read = if wanted.lock {
        let locks: Api<Lock> = Api::namespaced(client.clone(), namespace);
        let read = locks.get_with(&name, params).await;
        optional(&locks, &name, read).await.map(|lock| {
            let lock = lock?;
            let status = lock.status.unwrap_or_default();
            Some(Found {
                idle: idle(lock.spec.mode, &lock.metadata).to_owned(),
                is_disabled: lock.spec.mode == Mode::Disabled,
                ..found(None, &status, own_namespace)
            })
        })
    } else {
        let limits: Api<ConcurrencyLimit> = Api::namespaced(client.clone(), namespace);
        let read = limits.get_with(&name, params).await;
        optional(&limits, &name, read).await.map(|limit| {
            let limit = limit?;
            let status = limit.status.unwrap_or_default();
            let slots = Some(i64::from(limit.spec.slots));
            let used = match &status.level {
                Some(level) if limit.spec.decay.is_some() => slots_used(level),
                _ => 0,
            };

            names = name_status(&limit.spec, &status.ledger);
            let idle = match idle(limit.spec.mode, &limit.metadata) {
                "" => names.idle(),
                idle => idle,
            };
            Some(Found {
                idle: idle.to_owned(),
                is_disabled: limit.spec.mode == Mode::Disabled,
                coming_back: used,
                decay: limit.spec.decay,
                has_lease: limit.spec.lease_duration_seconds.is_some(),
                is_family: limit.spec.per_worker.is_some(),
                ..found(slots, &status.ledger, own_namespace)
            })
        })
    };

    status.found = read.map_err(|error| store_error(&error, false))?;
    status.missing = status.found.is_none();
    Ok((status, names))
}

fn name_status<A>(spec: &ConcurrencyLimitSpec, status: &LedgerStatus<A>) -> NameStatus {
    // A limit that has lost its names in a rollback still has their schema.
    if spec.slot_names.is_empty() && i64::from(status.schema) != NAMES_SCHEMA {
        return NameStatus::default();
    }
    let Ok(spec) = limit_spec(spec.clone()) else {
        return NameStatus::default();
    };

    let mut leases = status.leases.iter().chain(&status.adopted);
    let has_unnamed_holder = leases.any(|lease| lease.slot_names.is_empty());
    NameStatus::new(&spec, status.schema.into(), has_unnamed_holder)
}

/// Converts a level to whole slots, rounding as the ledger does.
fn slots_used(level: &status::Level) -> i64 {
    let parts = |units: i64| u64::try_from(units).unwrap_or(0);
    let level = Level {
        parts: parts(level.units),
        parts_per_slot: parts(level.units_per_slot),
    };
    i64::try_from(level.slots()).unwrap_or(i64::MAX)
}

/// Returns why a limit or lock grants nothing even if slots are free, or an empty string.
fn idle(mode: Mode, meta: &ObjectMeta) -> &'static str {
    if meta
        .annotations
        .as_ref()
        .is_some_and(|annotations| annotations.contains_key(names::QUARANTINE))
    {
        return "is quarantined";
    }
    match mode {
        Mode::Paused => "is paused",
        Mode::Active | Mode::Disabled => "",
    }
}

/// Summarizes a status. Holders in the client's own namespace are displayed without the namespace.
fn found<A>(slots: Option<i64>, status: &LedgerStatus<A>, own_namespace: &str) -> Found {
    let holder = |lease: &Lease<A>| {
        let kind = match lease.kind {
            HolderKind::Pod => "pod",
            HolderKind::Claim => "claim",
            HolderKind::Job => "job",
        };
        let other_namespace = lease
            .namespace
            .as_deref()
            .filter(|namespace| *namespace != own_namespace);
        let is_ours = other_namespace.is_none() && lease.kind == HolderKind::Claim;
        HeldBy {
            who: match other_namespace {
                Some(namespace) => format!("{kind} {namespace}/{}", lease.name),
                None => format!("{kind} {}", lease.name),
            },
            claim: is_ours.then(|| lease.name.clone()),
            holder: String::new(),
        }
    };

    let holders = status.leases.iter().chain(&status.adopted);
    Found {
        slots,
        held: i64::from(status.in_use),
        waiting: i64::from(status.waiting),
        holders: holders.clone().take(HOLDERS_MAX).map(holder).collect(),
        tokens: holders.map(|lease| lease.token).collect(),
        ..Found::default()
    }
}
