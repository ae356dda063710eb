//! The actors that exercise named slots in the random histories: users of the limit `env` and the
//! family `cards`, and administrators who pause, reorder, scale and recreate them.

use std::sync::Arc;

use super::super::*;
use super::harness::Harness;
use super::helpers::edit;
use super::random::family;
use super::server::limit;
use super::{claim, limit_spec, named_spec, pod, set_names, set_paused};

const ENVIRONMENTS: &str = "a,b,c";
const REQUESTS: [&str; 5] = ["env=1", "env=1", "env=2", "env=1,gpu=1", "cards=1"];

/// Creates `env` and `cards`.
pub(super) fn create_named_limits(harness: &mut Harness) {
    let cards = LimitSpec {
        capacity: 1,
        family: Some(family("worker")),
        ..named_spec("0,1")
    };
    harness.server.create_limit(limit("cards"), cards);
    harness
        .server
        .create_limit(limit("env"), named_spec(ENVIRONMENTS));
}

/// Performs one random action. `requests` counts the pods and claims created so far.
pub(super) fn act_on_names(harness: &mut Harness, requests: &mut u64) {
    if !harness.server.limits.contains_key(&limit("env")) {
        // An unnamed limit gets its names later, possibly while it has holders.
        let spec = if harness.rng.one_in(3) {
            limit_spec(3)
        } else {
            named_spec(ENVIRONMENTS)
        };
        harness.server.create_limit(limit("env"), spec);
        return;
    }
    let reason = harness.rng.one_in(2).then_some("drill");
    let choice = harness.rng.roll(3) as usize;
    match harness.rng.roll(16) {
        0..=8 => create_request(harness, requests),
        9 | 10 => edit(harness, "env", |it| {
            set_paused(it, ["a", "b", "c"][choice], reason)
        }),
        11 => edit(harness, "cards", |it| {
            set_paused(it, ["0", "w2:0", "w2:1"][choice], reason)
        }),
        12 | 13 => edit(harness, "env", |it| {
            set_names(it, ["a,b,c", "c,a,b", "d,b,a,c"][choice])
        }),
        14 => edit(harness, "env", |it| it.capacity = 1 + choice as SlotCount),
        _ => drop(harness.server.delete_limit(&limit("env"))),
    }
}

fn create_request(harness: &mut Harness, requests: &mut u64) {
    *requests += 1;
    let name = format!("named-{requests}");
    let slots = REQUESTS[harness.rng.roll(REQUESTS.len() as u64) as usize];
    let is_claim = slots != "cards=1" && harness.rng.one_in(3);
    let mut view = if is_claim {
        claim(&name, slots)
    } else {
        pod(&name, slots)
    };
    view.arrival = harness.server.clock;
    let worker = ["w1", "w2"][harness.rng.roll(2) as usize];
    view.labels = Arc::new([("worker".into(), worker.into())].into());
    if let Some(claim) = &mut view.claim {
        claim.lease = Some(Span::seconds(15));
        claim.reuse = harness.rng.one_in(2).then(|| Reuse {
            copies: 2,
            ..Reuse::new("one".into(), ReusePurpose::Hold)
        });
    } else if harness.rng.one_in(20) {
        // The pod bypassed our admission policy, so it runs without names.
        view.gates.ours = None;
        view.managed = false;
    }
    harness.server.put_pod(view);
}

/// Puts all names back in service, so that every waiting request can be granted.
pub(super) fn restore_named_limits(harness: &mut Harness) {
    if !harness.server.limits.contains_key(&limit("env")) {
        harness.server.create_limit(limit("env"), limit_spec(3));
    }
    edit(harness, "env", |spec| *spec = named_spec(ENVIRONMENTS));
    edit(harness, "cards", |spec| {
        spec.names = named_spec("0,1").names
    });
}
