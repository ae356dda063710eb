//! The test harness: an in-memory cluster and builders for test objects. The simulation and the
//! benchmark use parts of it.
use std::sync::Arc;

use super::*;

mod actors;
pub(crate) mod at_rest;
pub(crate) mod claim_helpers;
#[cfg(test)]
pub(crate) mod cost;
mod coverage;
pub mod describe;
pub mod harness;
pub(crate) mod helpers;
mod name_actors;
pub mod random;
pub mod replay;
mod responses;
pub mod rng;
pub mod rules;
pub mod scenario;
mod seeded_bugs;
pub mod server;

/// Returns the spec of a limit with this many slots and the API's defaults.
pub fn limit_spec(slots: u64) -> LimitSpec {
    LimitSpec::new(slots)
}

/// Returns the ledger options for a controller with this process id.
pub fn options(process: &str) -> Options {
    Options {
        process: process.into(),
        events: true,
        claims: ClaimOptions::default(),
        spares_etcd: true,
        memory: MemoryBounds::default(),
    }
}

/// Returns a gated pod in namespace `ns` that requests `slots` (`"gpu=1, db=2"`).
pub fn pod(name: &str, slots: &str) -> RequestView {
    let mentions: Vec<Mention> = slots
        .split(',')
        .filter(|entry| !entry.trim().is_empty())
        .map(|entry| {
            let (key, amount) = entry.trim().split_once('=').unwrap_or((entry.trim(), "1"));
            let name = key.replace(':', "--");
            Mention {
                limit: LimitKey::new(LimitKind::Limit, "ns".into(), name.into()),
                amount: Amount::Slots(amount.parse().unwrap()),
            }
        })
        .collect();
    RequestView {
        uid: format!("uid-{name}").into(),
        namespace: "ns".into(),
        name: name.into(),
        version: Version(1),
        arrival: Micros(1),
        priority: 0,
        parsed: Ok(ParsedRequest {
            mentions: mentions.into(),
            ignore_missing: false,
            timeout: None,
            fail_on_timeout: false,
            deny_missing: false,
            only_latest: None,
        }),
        text: Arc::new(RequestText {
            slots: Some(slots.into()),
            ..Default::default()
        }),
        labels: Arc::default(),
        managed: true,
        attempt: Some(Attempt::Number(0)),
        gates: Gates {
            ours: Some(0),
            others: false,
        },
        granted: None,
        deleting: false,
        finalizers: Arc::new([]),
        finalizer: false,
        node: None,
        progress: Progress::default(),
        claim: None,
        job: None,
        unknown_annotation: None,
        worker_labels: None,
        // Tests select the behaviour of `web-1` with labels, so its owner has an unknown kind.
        owner: name.split_once('-').map(|(owner, _)| {
            Arc::new(Workload {
                kind: "Custom".into(),
                name: owner.into(),
            })
        }),
    }
}

/// Returns a newly created claim for `slots`, with a twenty-second lease.
pub fn claim(name: &str, slots: &str) -> RequestView {
    let pod = pod(name, slots);
    let claim = ClaimView {
        lease: Some(Span::seconds(20)),
        ..ClaimView::default()
    };
    RequestView {
        version: pod.version,
        arrival: pod.arrival,
        ..RequestView::for_claim(pod.uid, pod.namespace, pod.name, pod.parsed, claim)
    }
}

/// Returns the key of a lock in namespace `ns`.
pub fn lock(name: &str) -> LimitKey {
    LimitKey::new(LimitKind::Lock, "ns".into(), name.into())
}

/// Returns the spec of a limit with these comma-separated slot names, all in service.
pub fn named_spec(names: &str) -> LimitSpec {
    let mut spec = limit_spec(names.split(',').count() as SlotCount);
    set_names(&mut spec, names);
    spec
}

/// Sets the comma-separated slot names of a spec. The slots and the paused names do not change.
pub fn set_names(spec: &mut LimitSpec, names: &str) {
    let paused = spec.names.iter().flat_map(|it| it.paused().clone());
    let names = NamedSlots::new(names.split(',').map(Name::from)).with_paused(paused);
    spec.names = Some(Arc::new(names));
}

/// Pauses a key of `spec.pausedNames` with a reason, or resumes it. Ignores an unnamed limit.
pub fn set_paused(spec: &mut LimitSpec, key: &str, reason: Option<&str>) {
    let Some(names) = &mut spec.names else { return };
    let mut paused = names.paused().clone();
    match reason {
        Some(reason) => paused.insert(key.into(), reason.into()),
        None => paused.remove(key),
    };
    *names = Arc::new(NamedSlots::clone(names).with_paused(paused));
}

/// Pauses a worker of a family with a reason, or resumes it. Ignores any other limit.
pub fn set_worker_paused(spec: &mut LimitSpec, worker: &str, reason: Option<&str>) {
    let Some(family) = &mut spec.family else {
        return;
    };
    match reason {
        Some(reason) => family.paused.insert(worker.into(), reason.into()),
        None => family.paused.remove(worker),
    };
}
