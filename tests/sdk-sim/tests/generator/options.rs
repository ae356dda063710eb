//! The SDK's options that no spec field stands for.

use std::time::Duration;

use sluice_sdk_sim::workload::{GiveUp, Limit, Step};

use super::{IsUsed, has_limit, has_request, has_step, has_take};

#[rustfmt::skip]
pub(super) const GENERATED: &[(&str, IsUsed)] = &[
    ("Client::back_off", |workload| has_take(workload, |step| step.back_off.is_some())),
    ("Client::lock_manager LockManager::acquire LockManager::release", |workload| has_step(workload, |step| step.manager_holder.is_some())),
    ("Client::after_fork", |workload| workload.has_kills()),
    ("Request::lock_shared", |workload| has_step(workload, |step| step.demand[0].1 == 0)),
    ("Request::create_if_missing", |workload| has_limit(workload, |limit, settings| settings.is_on_demand && limit != Limit::Lock)),
    ("Request::try_acquire", |workload| has_request(workload, tries_once)),
    ("Request::max_retries", |workload| has_request(workload, retries)),
    ("Request::cancel", |workload| has_request(workload, is_cancelled)),
    ("Request::own_claim", |workload| has_request(workload, |step| step.own_claim)),
    ("RateLimit::timeout", |workload| has_take(workload, has_timeout)),
    ("RateLimit::try_acquire", |workload| has_take(workload, tries_once)),
    ("RateLimit::max_retries", |workload| has_take(workload, retries)),
    ("RateLimit::cancel", |workload| has_take(workload, is_cancelled)),
    ("RateLimit::priority", |workload| has_take(workload, |step| step.priority != 0)),
    ("RateLimit::if_missing", |workload| has_take(workload, |step| step.waits_if_missing)),
    ("Worker::spent", |workload| workload.settings(0).is_family && has_take(workload, |step| step.debt > 0)),
    ("Worker::back_off", |workload| workload.settings(0).is_family && has_take(workload, |step| step.back_off.is_some())),
    ("Slots::check", |workload| has_step(workload, |step| step.drops_guard)),
];

pub(super) fn has_timeout(step: &Step) -> bool {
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
