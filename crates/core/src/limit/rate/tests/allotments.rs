//! Tests for allotments: a client that takes frequently holds some slots and the same fraction of
//! the refill rate, and meters its own takes.

use std::collections::BTreeMap;

use super::random::TakeLog;
use super::*;
use crate::testing::claim_helpers::{phase, release, renew};

/// Returns a reusable claim of kind `RateLimit` for `slots` of `api`.
pub(super) fn allotment(program: &str, name: &str, slots: u64) -> RequestView {
    let mut view = crate::testing::claim(name, &format!("api={slots}"));
    if let Some(claim) = &mut view.claim {
        claim.reuse = Some(Reuse::new(program.into(), ReusePurpose::Rate));
    }
    view
}

fn create(harness: &mut Harness, view: RequestView) -> Uid {
    let uid = crate::testing::helpers::create(harness, view);
    harness.drain();
    uid
}

fn reuse(harness: &Harness, uid: &Uid) -> Option<Reuse> {
    let view = harness.server.pods.get(uid)?;
    view.claim.as_ref()?.reuse.clone()
}

fn is_recalled(harness: &Harness, uid: &Uid) -> bool {
    reuse(harness, uid).is_some_and(|reuse| reuse.allowed == 0)
}

fn refill_rate(harness: &Harness) -> u32 {
    let context = &harness.controllers[0].ledger.context;
    let api = context.limits.get(&limit("api")).unwrap();
    api.bucket.rate.unwrap().slots
}

#[test]
fn allotment_takes_its_fraction_of_the_refill_rate() {
    let mut harness = harness(100, decay(50, 1));
    let one = create(&mut harness, allotment("one", "one", 30));
    assert_eq!(reuse(&harness, &one).unwrap().refills, Some(decay(15, 1)));
    assert_eq!(refill_rate(&harness), 35);
    // The takes of other requests are refilled only at the remaining rate.
    submit(&mut harness, rate_pod("a", "api=70", ""));
    run_for(&mut harness, 1_000);
    assert_eq!(parts(&harness), 35_000);
    release(&mut harness, &one);
    harness.drain();
    assert_eq!(
        (parts(&harness), refill_rate(&harness)),
        (65_000, 50),
        "all of it is used"
    );
}

#[test]
fn allotment_is_denied_without_a_decay() {
    let mut harness = Harness::new(1, 0, 1);
    harness.server.create_limit(limit("api"), limit_spec(5));
    harness.drain();
    let one = create(&mut harness, allotment("one", "one", 1));
    assert_eq!(phase(&harness, &one), Some(ClaimPhase::Denied));
}

#[test]
fn allotment_is_recalled_on_rate_change_or_long_waits() {
    let mut harness = harness(100, decay(50, 1));
    let uids: Vec<Uid> = (0..10)
        .map(|number| create(&mut harness, allotment("one", &format!("one-{number}"), 10)))
        .collect();
    let recalled = |harness: &Harness| {
        let chosen = uids.iter().filter(|uid| is_recalled(harness, uid));
        chosen.count()
    };
    assert_eq!((recalled(&harness), refill_rate(&harness)), (0, 0));
    submit(&mut harness, rate_pod("a", "api=3", ""));
    run_for(&mut harness, 500);
    assert_eq!(recalled(&harness), 1);
    let chosen = uids.iter().find(|uid| is_recalled(&harness, uid)).unwrap();
    let chosen = chosen.clone();
    release(&mut harness, &chosen);
    run_for(&mut harness, 700);
    assert!(harness.server.pods[&uid("a")].is_gate_open());
    assert_eq!(recalled(&harness), 0, "one was enough");
    harness
        .server
        .edit_spec(&limit("api"), |spec| spec.decay = Some(decay(20, 1)));
    run_for(&mut harness, 2_000);
    assert_eq!(recalled(&harness), 9);
}

#[test]
fn takes_recall_only_what_they_cannot_refill_in_turn() {
    // Each allotment refills five slots per second, and a take may wait for two seconds.
    for (takes, expected) in [(1, 1), (7, 1), (15, 2), (25, 3)] {
        let mut harness = harness(8, decay(40, 1));
        let uids: Vec<Uid> = (0..8)
            .map(|number| create(&mut harness, allotment("one", &format!("one-{number}"), 1)))
            .collect();
        for number in 0..takes {
            submit(&mut harness, rate_pod(&format!("a{number}"), "api=1", ""));
        }
        run_for(&mut harness, 500);
        let recalled = uids.iter().filter(|uid| is_recalled(&harness, uid));
        assert_eq!(recalled.count(), expected, "{takes} takes");
    }
}

#[test]
fn short_wait_marks_allotments() {
    let mut harness = harness(4, decay(20, 1));
    let one = create(&mut harness, allotment("one", "one", 3));
    harness.settle_seconds(5);
    for name in ["a", "b"] {
        submit(&mut harness, rate_pod(name, "api=1", ""));
    }
    run_for(&mut harness, 300);
    assert!(harness.server.pods[&uid("b")].is_gate_open());
    assert_eq!(reuse(&harness, &one).unwrap().allowed, 1);
}

#[test]
fn allotments_are_marked_while_a_request_waits() {
    let mut harness = harness(100, decay(50, 1));
    let uids = ["one", "two"].map(|name| create(&mut harness, allotment(name, name, 50)));
    harness.settle_seconds(5);
    let allowed = |harness: &Harness| {
        uids.each_ref()
            .map(|it| reuse(harness, it).unwrap().allowed)
    };
    assert!(allowed(&harness).iter().all(|it| *it > 1));
    create(&mut harness, allotment("one", "more", 10));
    harness.settle_seconds(3);
    assert_eq!(allowed(&harness), [1, 1]);
}

#[test]
fn allotment_beyond_its_namespace_share_is_denied() {
    let mut harness = harness(100, decay(50, 1));
    crate::testing::helpers::edit(&mut harness, "api", |spec| {
        (spec.admits, spec.namespace_max) = (Admits::All, Some(15));
    });
    let phases = ["one", "two"].map(|name| {
        let mut view = allotment("one", name, 10);
        view.namespace = "team".into();
        let uid = create(&mut harness, view);
        phase(&harness, &uid).unwrap()
    });
    assert_eq!(phases, [ClaimPhase::Granted, ClaimPhase::Denied]);
}

/// Takes as many slots as the client's allotment allows now. `used` is the client's local level, in
/// parts, and the tick at which it was measured.
fn take(view: &RequestView, used: &mut (u64, u64), now: u64) -> u64 {
    let reuse = view.claim.as_ref().unwrap().reuse.as_ref().unwrap();
    let Some(rate) = reuse.refills else {
        return 0;
    };
    let held = view.granted.as_ref().unwrap().leases[0].amount.slots();
    let refilled = u64::from(rate.slots) * (now - used.1);
    *used = (used.0.saturating_sub(refilled), now);
    let slots = held - used.0.div_ceil(rate.period.0);
    used.0 += slots * rate.period.0;
    slots
}

/// Pods and clients take as much as they can, and clients release their allotments when recalled.
#[test]
fn pods_and_allotments_together_respect_the_rate() {
    assert_shared_rate(1, 40);
}

/// Pods and clients must each take more than `minimum` slots.
fn assert_shared_rate(seeds: u64, minimum: usize) {
    let (mut by_pods, mut by_clients) = (0, 0);
    for seed in 1..=seeds {
        let mut rng = Rng::new(seed);
        let capacity = 10 + rng.roll(20);
        let rate = decay(20 + u32::try_from(rng.roll(40)).unwrap(), 1);
        let mut harness = harness(capacity, rate);
        let mut log = TakeLog {
            read: 0,
            takes: Vec::new(),
        };
        let mut used: BTreeMap<Uid, (u64, u64)> = BTreeMap::new();
        for step in 0..1_000 {
            if step % 10 == 0 {
                let pod = rate_pod(&format!("p{step}"), "api=2", "");
                harness.server.put_pod(pod);
            }
            if used.len() < 8 && rng.one_in(20) {
                let program = ["one", "two", "three"][rng.roll(3) as usize];
                let slots = 1 + rng.roll(4);
                let uid = create(&mut harness, allotment(program, &format!("c{step}"), slots));
                used.insert(uid, (0, harness.tick));
            }
            used.retain(|uid, used| {
                let Some(view) = harness.server.pods.get(uid).cloned() else {
                    return false;
                };
                if view.claim.as_ref().unwrap().phase == ClaimPhase::Granted {
                    let slots = take(&view, used, harness.tick);
                    log.takes
                        .extend((slots > 0).then_some((harness.tick, slots)));
                    by_clients += slots;
                }
                let ends = is_recalled(&harness, uid) || rng.one_in(200);
                if ends {
                    release(&mut harness, uid);
                } else {
                    renew(&mut harness, uid);
                }
                !ends
            });
            run_for(&mut harness, 10);
            log.read(&harness);
        }
        log.check(capacity, rate)
            .unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        by_pods += opened(&harness);
    }
    assert!(
        by_pods > minimum && by_clients > minimum as u64,
        "pods took {by_pods}, clients {by_clients}"
    );
}

mod long {
    use super::*;

    #[test]
    #[ignore = "is slow; .ci/long runs it"]
    fn pods_and_allotments_together_respect_the_rate_with_all_seeds() {
        assert_shared_rate(12, 500);
    }
}
