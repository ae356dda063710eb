//! Converts the pods and claims of a history to the checker's types.

use sluice_checker::{Kind, ObjectRef, Write, objects};
use sluice_core::{
    Amount, ClaimPhase, ClaimView, Containers, Granted, GrantedLease, HolderKind, InvalidRequest,
    Name, PodPhase, RequestView,
};

use crate::limits::{self, amount, attempt, number};

/// Returns the checker's reference to a pod or claim.
pub(crate) fn object_ref(view: &RequestView) -> ObjectRef {
    let kind = match view.kind() {
        HolderKind::Pod => Kind::Pod,
        HolderKind::Claim => Kind::Claim,
        HolderKind::Job => Kind::Job,
    };
    ObjectRef::new(kind, view.namespace.as_str(), view.name.as_str())
}

/// Converts a version of a pod or claim, or its deletion if `exists` is false.
pub(crate) fn write(view: &RequestView, exists: bool) -> Write {
    match &view.claim {
        Some(it) => Write::Claim(exists.then(|| claim(view, it))),
        None => Write::Pod(exists.then(|| pod(view))),
    }
}

/// Returns `true` if this is a started Job, which therefore has pods.
pub(crate) fn is_started_job(view: &RequestView) -> bool {
    view.job.is_some() && view.is_gate_open() && view.progress.phase == PodPhase::Live
}

fn pod(view: &RequestView) -> objects::Pod {
    let is_terminal = view.progress.phase == PodPhase::Terminal;
    let is_stopped = matches!(
        view.progress.containers,
        Containers::AllTerminated | Containers::Refused
    );
    let labels = view.labels.iter();
    let node = view.node.as_ref().map(Name::to_string);
    objects::Pod {
        uid: view.uid.to_string(),
        namespace: view.namespace.to_string(),
        name: view.name.to_string(),
        labels: labels
            .map(|(label, value)| (label.to_string(), value.to_string()))
            .collect(),
        owner_kind: view.owner.as_ref().map(|it| it.kind.to_string()),
        has_request: true,
        mentions: mentions(view, false),
        rates: mentions(view, true),
        ignores_missing: ignores_missing(view),
        has_timeout: has_timeout(view),
        attempt: view.attempt.map(attempt),
        granted: view.granted.as_ref().map(|it| format!("{:?}", it.attempt)),
        record: view.granted.as_ref().map(|it| Ok(record(it))),
        gated: !view.is_gate_open(),
        other_gates: view.gates.others,
        deleting: view.deleting,
        grace_seconds: number(view.progress.grace.0 / 1_000),
        node: node.or_else(|| is_started_job(view).then(|| "any".to_owned())),
        phase: if is_terminal { "Failed" } else { "Running" }.to_owned(),
        ready: view.progress.ready,
        stopped: is_stopped && !view.progress.by_pod_gc,
        collected: view.progress.by_pod_gc,
        priority: view.priority.into(),
        created: view.arrival.0.to_string(),
    }
}

fn claim(view: &RequestView, claim: &ClaimView) -> objects::Claim {
    let terms = claim.terms.map(|it| (it.lease.0, it.lock_delay.0));
    let (lease, lock_delay) = terms.unwrap_or_default();
    objects::Claim {
        session: String::new(),
        uid: view.uid.to_string(),
        namespace: view.namespace.to_string(),
        name: view.name.to_string(),
        mentions: mentions(view, false),
        ignores_missing: ignores_missing(view),
        rate: false,
        is_reusable: claim.reuse.is_some(),
        is_back_off: false,
        least: mentions(view, false),
        priority: view.priority.into(),
        created: view.arrival.0.to_string(),
        follows_pod: claim.pod.is_some(),
        has_timeout: has_timeout(view),
        seq: number(claim.seq),
        until_ms: claim.until.map(|it| number(it.0 / 1_000)),
        release: claim.release,
        phase: match claim.phase {
            ClaimPhase::Pending => objects::Phase::Pending,
            ClaimPhase::Granted => objects::Phase::Granted,
            ClaimPhase::Denied => objects::Phase::Denied,
            ClaimPhase::TimedOut => objects::Phase::TimedOut,
            ClaimPhase::Revoked => objects::Phase::Revoked,
            ClaimPhase::Released => objects::Phase::Released,
        },
        reason: if claim.expired { "Expired" } else { "MaxHold" }.to_owned(),
        attempt: view.attempt.map(attempt),
        copies: claim.reuse.as_ref().map_or(1, |it| it.copies.into()),
        record: view.granted.as_ref().map(|it| Ok(record(it))),
        lease_seconds: number(lease / 1_000),
        lock_delay_seconds: number(lock_delay / 1_000),
        deleting: view.deleting,
    }
}

/// Returns the slots that a request holds or, with `for_rate`, takes from rate limits.
fn mentions(view: &RequestView, for_rate: bool) -> Result<Vec<objects::Mention>, String> {
    let wants = match &view.parsed {
        Ok(wants) => wants,
        Err(InvalidRequest(message)) => return Err(message.to_string()),
    };
    let mentions = wants.mentions.iter();
    let mentions = mentions.filter(|it| matches!(it.amount, Amount::Rate(_)) == for_rate);
    Ok(mentions
        .map(|it| (limits::object_ref(&it.limit), amount(it.amount)))
        .collect())
}

fn ignores_missing(view: &RequestView) -> bool {
    matches!(&view.parsed, Ok(wants) if wants.ignore_missing)
}

fn has_timeout(view: &RequestView) -> bool {
    matches!(&view.parsed, Ok(it) if it.timeout.is_some() || it.only_latest.is_some())
}

fn record(granted: &Granted) -> objects::Record {
    let lease = |lease: &GrantedLease| objects::RecordedLease {
        limit: limits::object_ref(&lease.limit),
        limit_uid: lease.limit_uid.to_string(),
        amount: amount(lease.amount),
        token: number(lease.token.0),
        rate: matches!(lease.amount, Amount::Rate(_)),
        slot_names: limits::slot_names(lease.slot_names.as_deref()),
    };
    objects::Record {
        attempt: attempt(granted.attempt),
        leases: granted.leases.iter().map(lease).collect(),
    }
}
