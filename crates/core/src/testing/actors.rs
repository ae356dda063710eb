//! The actors of the random histories: users, clients, kubelets and administrators.

use std::sync::Arc;

use super::super::server::set_attempt;
use super::super::*;
use super::harness::Harness;
use super::helpers::{SUSPENDED, add_mention, edit, edited, status, terminate};
use super::random::family;
use super::server::limit;
use super::{claim, limit_spec, lock, pod, set_worker_paused};

/// Releases the leases of vanished pods, as an administrator would. A limit that requires proof of
/// termination otherwise retains the slots of a pod that vanished while no controller was watching.
pub(super) fn operator_acts(harness: &mut Harness) {
    let entries = status(harness, "proof").entries();
    let gone = entries.filter(|lease| !harness.server.pods.contains_key(&lease.uid));
    let gone: Vec<Uid> = gone.map(|lease| lease.uid.clone()).collect();
    harness.server.touch_limit(&limit("proof"), gone);
}

/// Returns a random pod or claim that matches `predicate`.
fn pick_request(
    harness: &mut Harness,
    predicate: impl Fn(&RequestView) -> bool,
) -> Option<RequestView> {
    let found: Vec<_> = harness
        .server
        .pods
        .values()
        .filter(|it| predicate(it))
        .collect();
    harness.rng.pick(&found).map(|view| (*view).clone())
}

pub(super) fn kubelet_acts(harness: &mut Harness) {
    // Rare, so that some pods of deleted Jobs outlive the settle time.
    if harness.rng.one_in(40) {
        let first = harness.server.left_pods.keys().next().cloned();
        first.inspect(|job| harness.server.terminate_orphaned_pods(job));
    }
    let runs = |pod: &RequestView| {
        pod.is_gate_open() && pod.progress.phase == PodPhase::Live && pod.claim.is_none()
    };
    // Draw no random number if no pod is running: an extra draw would change the history of every
    // seed.
    if !harness.server.pods.values().any(runs) {
        return;
    }
    let Some(mut view) = pick_request(harness, runs) else {
        return;
    };
    if view.node.is_none() {
        view.node = Some("node-1".into());
        view.progress.containers = Containers::SomeNotTerminated;
        harness.server.put_pod(view);
    } else if harness.rng.one_in(3) {
        terminate(harness, &view.uid);
    } else if view.job.is_none() && !view.finalizer && harness.rng.one_in(3) {
        delete_or_force(harness, &view);
    }
}

/// Deletes a running pod with a grace period, or by force if it is already terminating.
fn delete_or_force(harness: &mut Harness, view: &RequestView) {
    if view.deleting {
        harness.server.stop_pod(&view.uid, 0);
        harness.server.delete_pod(&view.uid);
    } else {
        harness.server.stop_pod(&view.uid, 60);
    }
}

pub(super) fn user_acts(harness: &mut Harness, pods: &mut u64) {
    let frozen = harness.unpatchable.clone();
    let chosen = pick_request(harness, |pod| {
        !pod.is_gate_open() && pod.claim.is_none() && !frozen.contains(&pod.uid)
    });
    let names = ["gpu", "db", "net"];
    let key = limit(names[harness.rng.roll(3) as usize]);
    match (harness.rng.roll(23), chosen) {
        (0..=9, _) => create_pod(harness, pods),
        (10, Some(view)) => {
            harness.server.delete_pod(&view.uid);
        }
        (11 | 12, Some(view)) => edit_request(harness, view),
        (13, _) => {
            let slots = 1 + harness.rng.roll(4);
            harness.server.edit_spec(&key, |spec| spec.capacity = slots);
        }
        (14, _) => {
            let mode = [Mode::Active, Mode::Active, Mode::Paused, Mode::Disabled];
            let mode = mode[harness.rng.roll(4) as usize];
            harness.server.edit_spec(&key, |spec| spec.mode = mode);
        }
        (15, _) => {
            harness.server.delete_limit(&key);
        }
        (16 | 17, _) => {
            for name in names {
                if !harness.server.limits.contains_key(&limit(name)) {
                    harness.server.create_limit(limit(name), limit_spec(2));
                }
            }
        }
        (18, _) if harness.rng.one_in(2) => sweep(harness),
        (18, _) => unlabel(harness),
        (19, Some(mut view)) => {
            // The admission policy raises the attempt when the request is edited.
            edit_request(harness, view.clone());
            view = harness.server.pods[&view.uid].clone();
            if let Some(next) = view.attempt.and_then(Attempt::next) {
                set_attempt(&mut view, next);
                harness.server.put_pod(view);
            }
        }
        (20, _) => force_delete(harness),
        (21, _) => {
            let limit = harness.server.limits.get(&key);
            let is_granting = limit.is_some_and(|it| it.quarantine.is_none());
            harness.server.set_quarantine(&key, is_granting);
        }
        _ => harness.server.touch_limit(&key, []),
    }
}

fn create_pod(harness: &mut Harness, pods: &mut u64) {
    *pods += 1;
    let choices = [
        "gpu=1",
        "gpu=2",
        "db=1",
        "gpu=1,db=1",
        "net=3",
        "db=1,net=1",
        "net=1",
        "fam=1",
        "fam=1,gpu=1",
        "proof=1",
        "proof=1,db=1",
        "strict=1",
        "strict=2,gpu=1",
        "shared=1",
        "shared=2,net=1",
        "even=1",
        "even=3",
        "even=1,gpu=1",
    ];
    let slots = choices[harness.rng.roll(choices.len() as u64) as usize];
    let mut view = pod(&format!("pod-{pods}"), slots);
    view.arrival = harness.server.clock;
    view.priority = harness.rng.roll(3) as i32;
    let labels = ["worker", "crew"].map(|label| {
        let worker = ["w1", "w2", "w3"][harness.rng.roll(3) as usize];
        (label.into(), worker.into())
    });
    view.labels = Arc::new(labels.into());
    if let Ok(wants) = &mut view.parsed {
        if harness.rng.one_in(10) {
            wants.timeout = Some(Span::seconds(5 + harness.rng.roll(60)));
            wants.fail_on_timeout = true;
        }
        wants.ignore_missing = harness.rng.one_in(6);
        wants.only_latest = harness.rng.one_in(8).then(|| "deploy".into());
        if wants.ignore_missing {
            Arc::make_mut(&mut view.text).if_missing = Some("Ignore".into());
        }
        let amount = if harness.rng.one_in(2) {
            Amount::Shared
        } else {
            Amount::Exclusive
        };
        if harness.rng.one_in(4) {
            add_mention(wants, lock("deploy"), amount);
            Arc::make_mut(&mut view.text).locks = Some("deploy".into());
        }
    }
    let is_single = matches!(&view.parsed, Ok(wants) if wants.mentions.len() == 1);
    if slots == "even=1" && is_single && harness.rng.one_in(2) {
        view.namespace = "guest".into();
    }
    // A limit that requires proof for each pod never grants a whole Job.
    if harness.rng.one_in(4) && !slots.contains("proof") {
        view.job = Some(SUSPENDED);
    }
    if harness.rng.one_in(12) {
        // The pod bypassed our admission policy, so it has no gate and no label.
        view.gates.ours = None;
        view.managed = false;
    }
    harness.server.put_pod(view);
}

/// Switches the family to another label, to a plain limit, or back to a family, in place or by
/// deleting and later recreating it. Or deletes the limit of a worker.
pub(super) fn change_family(harness: &mut Harness) {
    let label = [None, Some("worker"), Some("crew")][harness.rng.roll(3) as usize];
    let workers = ["fam--w1", "fam--w2", "fam--w3"].map(limit);
    if !harness.server.limits.contains_key(&limit("fam")) {
        return create_family(harness, label);
    }
    match harness.rng.roll(3) {
        0 => edit(harness, "fam", |spec| spec.family = label.map(family)),
        1 => drop(harness.server.delete_limit(&workers[harness.rng.index(3)])),
        _ => drop(harness.server.delete_limit(&limit("fam"))),
    }
    collect_garbage(harness);
}

/// Pauses or resumes one of the family's workers, which need not have a limit.
pub(super) fn pause_worker(harness: &mut Harness) {
    let worker = harness.rng.one_of(&["w1", "w2", "w3"]);
    let reason = harness.rng.one_in(2).then_some("maintenance");
    edit(harness, "fam", |spec| {
        set_worker_paused(spec, worker, reason)
    });
}

/// Creates the family with this worker label, or as a plain limit, unless it exists.
pub(super) fn create_family(harness: &mut Harness, label: Option<&str>) {
    if !harness.server.limits.contains_key(&limit("fam")) {
        let mut spec = limit_spec(1);
        spec.family = label.map(family);
        harness.server.create_limit(limit("fam"), spec);
    }
}

/// Deletes the limits whose owner is gone, as Kubernetes' garbage collector does.
pub(super) fn collect_garbage(harness: &mut Harness) {
    let limits = &harness.server.limits;
    let is_gone = |owner: &Owner| limits.values().all(|it| it.uid != owner.uid);
    let garbage = limits
        .values()
        .filter(|it| it.owner.as_ref().is_some_and(is_gone));
    let garbage: Vec<LimitKey> = garbage.map(|it| it.key.clone()).collect();
    for key in garbage {
        harness.server.delete_limit(&key);
    }
}

/// Creates, renews, shrinks, releases or deletes a claim, as a client would.
pub(super) fn holders_act(harness: &mut Harness, claims: &mut u64) {
    let chosen = pick_request(harness, |pod| pod.claim.is_some());
    match (harness.rng.roll(10), chosen) {
        (0..=2, _) | (_, None) => create_claim(harness, claims),
        (3..=5, Some(view)) => {
            // Lost renewals leave gaps in the sequence numbers.
            let step = harness.rng.between(1, 8);
            harness.server.renew_claim(&view.uid, step);
        }
        (6, Some(view)) => {
            let copies = u32::try_from(harness.rng.roll(3)).unwrap();
            harness.server.shrink_claim(&view.uid, copies);
        }
        (7 | 8, Some(view)) => harness.server.release_claim(&view.uid),
        (_, Some(view)) => {
            harness.server.delete_pod(&view.uid);
        }
    }
}

fn create_claim(harness: &mut Harness, claims: &mut u64) {
    *claims += 1;
    let choices = [
        "gpu=1",
        "gpu=2",
        "db=1",
        "gpu=1,db=1",
        "net=1",
        "fam:w1=1",
        "proof=1",
        "strict=1",
        "shared=1",
    ];
    let slots = choices[harness.rng.roll(choices.len() as u64) as usize];
    let mut view = claim("claim", slots);
    view.uid = format!("uid-claim-{claims}").into();
    // Reuse names: pick the first one that no claim currently has.
    let is_free = |name: &Name| !harness.server.pods.values().any(|it| it.name == *name);
    let mut names = (0..*claims).map(|number| format!("claim-{number}").as_str().into());
    view.name = names.find(is_free).unwrap_or(view.name);
    view.arrival = harness.server.clock;
    if let Ok(wants) = &mut view.parsed {
        wants.deny_missing = harness.rng.one_in(2);
        wants.only_latest = harness.rng.one_in(8).then(|| "deploy".into());
        wants.timeout = harness
            .rng
            .one_in(4)
            .then(|| Span::seconds(harness.rng.roll(30)));
        wants.fail_on_timeout = true;
    }
    if let Some(claim) = &mut view.claim {
        claim.lease = Some(Span::seconds(15 + harness.rng.roll(20)));
        claim.hold_max = harness
            .rng
            .one_in(6)
            .then(|| Span::seconds(5 + harness.rng.roll(30)));
        let program = ["one", "two"][harness.rng.roll(2) as usize];
        claim.reuse = harness.rng.one_in(3).then(|| Reuse {
            copies: 1 + u32::try_from(harness.rng.roll(3)).unwrap(),
            ..Reuse::new(program.into(), ReusePurpose::Hold)
        });
        // Derived from the counter: an extra draw would change the history of every seed.
        let is_hold = claim.reuse.is_none() && claims.is_multiple_of(4);
        claim.until = is_hold.then(|| view.arrival.after(Span::seconds(*claims % 7 * 5)));
    }
    harness.server.put_pod(view);
}

/// Labels running pods that bypassed our admission policy, as the controller's sweep does.
pub(super) fn sweep(harness: &mut Harness) {
    let pods = harness.server.pods.values();
    let unlabelled = pods.filter(|pod| pod.is_gate_open() && !pod.managed);
    for mut view in unlabelled.cloned().collect::<Vec<_>>() {
        view.managed = true;
        harness.server.put_pod(view);
    }
}

/// Edits the annotations of a request, and updates the parsed request to match.
fn edit_request(harness: &mut Harness, view: RequestView) {
    if view.namespace.as_str() != "ns" {
        // The other limits do not admit its namespace.
        return;
    }
    let choices = ["gpu=1", "db=1", "net=2", "gpu=1,net=1"];
    let slots = choices[harness.rng.roll(choices.len() as u64) as usize];
    harness.server.put_pod(edited(view, slots));
}

fn unlabel(harness: &mut Harness) {
    let mut pods = harness.server.pods.values();
    let running = pods.find(|it| it.is_gate_open() && it.managed && it.claim.is_none());
    if let Some(view) = running.cloned() {
        harness.server.put_pod(RequestView {
            managed: false,
            ..view
        });
    }
}

/// Force-deletes a running pod. A pod with our finalizer remains until its kubelet has terminated
/// it.
fn force_delete(harness: &mut Harness) {
    let is_job = harness.rng.one_in(2);
    let pods = harness.server.pods.values();
    let running = pods
        .filter(|pod| pod.is_gate_open() && pod.claim.is_none())
        .find(|pod| !is_job || pod.job.is_some() && pod.progress.phase == PodPhase::Live)
        .cloned();
    let Some(mut view) = running else { return };
    if view.finalizer {
        view.deleting = true;
        let uid = harness.server.put_pod(view).uid;
        terminate(harness, &uid);
    } else {
        harness.server.delete_pod(&view.uid);
    }
}
