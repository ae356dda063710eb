//! Tests for rate limits: exact arithmetic, the grant rate under faults, and the lifecycle of a
//! take.

use std::sync::Arc;

use super::LeakyBucket;
use crate::testing::claim_helpers;
use crate::testing::harness::Harness;
use crate::testing::rng::Rng;
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

mod allotments;
mod arithmetic;
mod back_off;
mod fair_sharing;
mod grant_rate;
mod random;
mod requests;
mod take_size;

/// Returns a refill rate of `slots` per `seconds`.
fn decay(slots: u32, seconds: u64) -> Decay {
    Decay {
        slots,
        period: Span::seconds(seconds),
    }
}

fn rated(capacity: u64, decay: Decay) -> LimitSpec {
    LimitSpec {
        decay: Some(decay),
        ..limit_spec(capacity)
    }
}

/// Returns a gated pod that takes from `rates` and holds `slots` (`"gpu=1, db=2"`).
fn rate_pod(name: &str, rates: &str, slots: &str) -> RequestView {
    let mut view = pod(name, slots);
    if let Ok(own) = &mut view.parsed {
        let takes = as_rate_takes(pod(name, rates).parsed);
        own.mentions = own.mentions.iter().cloned().chain(takes).collect();
    }
    view.text = Arc::new(RequestText {
        slots: (!slots.is_empty()).then(|| slots.into()),
        rates: Some(rates.into()),
        ..Default::default()
    });
    view
}

/// Converts the mentions in `parsed` to takes from a rate limit.
fn as_rate_takes(request: Result<ParsedRequest, InvalidRequest>) -> Vec<Mention> {
    let Ok(wants) = request else { unreachable!() };
    let takes = wants.mentions.iter().map(|it| Mention {
        amount: Amount::Rate(u32::try_from(it.amount.slots()).unwrap()),
        ..it.clone()
    });
    takes.collect()
}

/// Returns a claim of kind `RateLimit`.
fn rate_claim(name: &str, rates: &str) -> RequestView {
    let mut view = claim_helpers::claim(name, rates, 15);
    let takes = as_rate_takes(view.parsed.clone());
    if let Ok(wants) = &mut view.parsed {
        wants.mentions = takes.into();
    }
    view
}

fn harness(capacity: u64, rate: Decay) -> Harness {
    let mut harness = Harness::new(1, 0, 1);
    harness
        .server
        .create_limit(limit("api"), rated(capacity, rate));
    harness.drain();
    harness
}

fn submit(harness: &mut Harness, view: RequestView) {
    let mut view = view;
    view.arrival = harness.server.clock;
    harness.server.put_pod(view);
    harness.drain();
}

/// Advances time in small steps, draining all work after each step.
fn run_for(harness: &mut Harness, milliseconds: u64) {
    for _ in 0..milliseconds / 10 {
        harness.advance_ms(10);
        harness.drain();
    }
}

fn uid(name: &str) -> Uid {
    format!("uid-{name}").into()
}

fn opened(harness: &Harness) -> usize {
    let pods = harness.server.pods.values();
    pods.filter(|it| it.is_gate_open()).count()
}

fn status(harness: &Harness) -> Arc<LimitState> {
    harness.server.limits[&limit("api")]
        .status
        .read()
        .cloned()
        .unwrap()
}

/// Returns the leased slots and the slots that await refill.
fn taken_and_used(harness: &Harness) -> (u64, Option<u64>) {
    let status = status(harness);
    (status.slots(), status.level.map(Level::slots))
}

fn terminate(harness: &mut Harness, name: &str) {
    let view = harness.server.pods[&uid(name)].clone();
    put_terminated(harness, view);
    harness.drain();
}

/// Reports a pod as terminated, as a kubelet would.
fn put_terminated(harness: &mut Harness, mut view: RequestView) {
    view.node.get_or_insert("node-1".into());
    view.progress.phase = PodPhase::Terminal;
    view.progress.containers = Containers::AllTerminated;
    harness.server.put_pod(view);
}

/// Returns the current level in parts, from the status and the time since it was written.
fn parts(harness: &Harness) -> u64 {
    let context = &harness.controllers[0].ledger.context;
    let api = context.limits.get(&limit("api")).unwrap();
    api.bucket.level_at(context.now.tick).parts
}
