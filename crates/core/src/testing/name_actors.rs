//! The actors that exercise named slots in the random histories: users of the limit `env` and the
//! family `cards`, and operators who pause, reorder, scale and recreate them.

use std::sync::Arc;

use super::super::*;
use super::helpers::edit;
use super::random::family;
use super::server::limit;
use super::world::World;
use super::{claim, limit_spec, named_spec, pod, set_names, set_paused};

const ENVIRONMENTS: &str = "a,b,c";
const REQUESTS: [&str; 5] = ["env=1", "env=1", "env=2", "env=1,gpu=1", "cards=1"];

/// Creates `env` and `cards`.
pub(super) fn create_named_limits(world: &mut World) {
    let cards = LimitSpec {
        capacity: 1,
        family: Some(family("worker")),
        ..named_spec("0,1")
    };
    world.server.create_limit(limit("cards"), cards);
    world
        .server
        .create_limit(limit("env"), named_spec(ENVIRONMENTS));
}

/// Performs one random action. `requests` counts the pods and claims created so far.
pub(super) fn act_on_names(world: &mut World, requests: &mut u64) {
    if !world.server.limits.contains_key(&limit("env")) {
        // An unnamed limit gets its names later, possibly while it has holders.
        let spec = match world.rng.one_in(3) {
            true => limit_spec(3),
            false => named_spec(ENVIRONMENTS),
        };
        world.server.create_limit(limit("env"), spec);
        return;
    }
    let reason = world.rng.one_in(2).then_some("drill");
    let choice = world.rng.roll(3) as usize;
    match world.rng.roll(16) {
        0..=8 => create_request(world, requests),
        9 | 10 => edit(world, "env", |it| {
            set_paused(it, ["a", "b", "c"][choice], reason)
        }),
        11 => edit(world, "cards", |it| {
            set_paused(it, ["0", "w2:0", "w2:1"][choice], reason)
        }),
        12 | 13 => edit(world, "env", |it| {
            set_names(it, ["a,b,c", "c,a,b", "d,b,a,c"][choice])
        }),
        14 => edit(world, "env", |it| it.capacity = 1 + choice as Units),
        _ => drop(world.server.delete_limit(&limit("env"))),
    }
}

fn create_request(world: &mut World, requests: &mut u64) {
    *requests += 1;
    let name = format!("named-{requests}");
    let slots = REQUESTS[world.rng.roll(REQUESTS.len() as u64) as usize];
    let is_claim = slots != "cards=1" && world.rng.one_in(3);
    let mut view = if is_claim {
        claim(&name, slots)
    } else {
        pod(&name, slots)
    };
    view.arrival = world.server.clock;
    let worker = ["w1", "w2"][world.rng.roll(2) as usize];
    view.labels = Arc::new([("worker".into(), worker.into())].into());
    if let Some(claim) = &mut view.claim {
        claim.lease = Some(Span::seconds(15));
        claim.reuse = world.rng.one_in(2).then(|| Reuse {
            copies: 2,
            ..Reuse::new("one".into(), ReusePurpose::Hold)
        });
    } else if world.rng.one_in(20) {
        // The pod bypassed our admission policy, so it runs without names.
        view.gates.ours = None;
        view.managed = false;
    }
    world.server.put_pod(view);
}

/// Puts all names back in service, so that every waiting request can be granted.
pub(super) fn restore_named_limits(world: &mut World) {
    if !world.server.limits.contains_key(&limit("env")) {
        world.server.create_limit(limit("env"), limit_spec(3));
    }
    edit(world, "env", |spec| *spec = named_spec(ENVIRONMENTS));
    edit(world, "cards", |spec| spec.names = named_spec("0,1").names);
}
