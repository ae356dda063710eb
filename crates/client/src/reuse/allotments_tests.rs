//! Tests of `allotments`, `bucket` and `take_queue`, with numbers for claims and callers.

use sluice_api::Decay;

use super::super::bucket::allotment_size;
use super::super::take_queue::TakeQueue;
use super::*;

fn at(milliseconds: u64) -> Stamp {
    let time = Duration::from_millis(milliseconds);
    Stamp {
        monotonic: time,
        wall: time,
    }
}

fn decay(slots: i32, per_seconds: i32) -> Decay {
    Decay { slots, per_seconds }
}

fn of(slots: &[(&str, u32)]) -> Take {
    let slots = slots.iter().map(|(limit, it)| ((*limit).to_owned(), *it));
    Take {
        slots: slots.collect(),
        priority: 0,
    }
}

fn try_take(allotments: &mut Allotments<u32>, slots: u32, now: Stamp) -> TakeOutcome {
    allotments.try_take(&of(&[("api", slots)]), now, |_| true)
}

fn waits(milliseconds: Option<u64>) -> TakeOutcome {
    let wait = milliseconds.map(Duration::from_millis);
    TakeOutcome::Wait(vec![Shortage { index: 0, wait }])
}

/// Adds a pool with these allotments of ten slots, each of which refills ten slots per second.
fn add(allotments: &mut Allotments<u32>, limit: &str, claims: &[u32]) {
    let first = allotments.try_take(&of(&[(limit, 1)]), at(0), |_| true);
    assert_eq!(first, TakeOutcome::NeedsClaim);
    for claim in claims {
        assert!(
            allotments.order(limit, 0) && !allotments.order(limit, 0),
            "one at a time"
        );
        let bucket = Bucket::new(10, decay(10, 1), at(0));
        allotments.ordered(limit, 0, Some(Allotment::new(*claim, bucket, at(0))));
    }
}

fn allotments(claims: &[u32]) -> Allotments<u32> {
    let mut allotments = Allotments::default();
    add(&mut allotments, "api", claims);
    allotments
}

fn takes(allotments: &mut Allotments<u32>, now: u64) -> usize {
    let mut takes = 0;
    while try_take(allotments, 1, at(now)) == TakeOutcome::Done {
        takes += 1;
    }
    takes
}

#[test]
fn infrequent_takes_use_dedicated_claims() {
    let mut allotments: Allotments<u32> = Allotments::default();
    for now in [0, 1_000, 2_500] {
        assert_eq!(
            try_take(&mut allotments, 1, at(now)),
            TakeOutcome::NeedsClaim
        );
    }
    assert_eq!(try_take(&mut allotments, 1, at(3_000)), waits(None));
}

#[test]
fn allotment_starts_full_and_refills() {
    let mut allotments = allotments(&[1]);
    assert_eq!(takes(&mut allotments, 0), 10);
    assert_eq!(try_take(&mut allotments, 1, at(30)), waits(Some(70)));
    assert_eq!(takes(&mut allotments, 100), 1);
    // One slot every 100 ms, regardless of when the takes happen.
    let later: usize = (101..=5_000).map(|now| takes(&mut allotments, now)).sum();
    assert_eq!(later, 49);
    assert_eq!(takes(&mut allotments, 60_000), 10);
    assert_eq!(try_take(&mut allotments, 11, at(60_000)), waits(None));
}

#[test]
fn refill_uses_the_slower_clock_and_recovers_from_a_rewind() {
    let mut allotments = allotments(&[1]);
    assert_eq!(takes(&mut allotments, 0), 10);
    let set_back = |milliseconds: u64| Stamp {
        monotonic: Duration::from_millis(milliseconds),
        wall: Duration::ZERO,
    };
    assert_eq!(
        try_take(&mut allotments, 1, set_back(900)),
        waits(Some(100))
    );
    let back = |milliseconds: u64| Stamp {
        wall: Duration::from_millis(milliseconds.saturating_sub(1_500)),
        ..set_back(milliseconds)
    };
    assert_ne!(try_take(&mut allotments, 1, back(1_500)), TakeOutcome::Done);
    assert_eq!(try_take(&mut allotments, 1, back(1_600)), TakeOutcome::Done);
}

#[test]
fn waiting_takes_precede_new_ones() {
    let (mut allotments, one) = (allotments(&[1]), of(&[("api", 1)]));
    allotments.set_waiting(&one, true);
    assert_eq!(
        try_take(&mut allotments, 1, at(0)),
        TakeOutcome::Wait(Vec::new())
    );
    assert_eq!(allotments.take(&one, at(0), |_| true), TakeOutcome::Done);
    allotments.set_waiting(&one, false);
    assert_eq!(try_take(&mut allotments, 1, at(0)), TakeOutcome::Done);
}

#[test]
fn idle_allotments_expire_and_lost_ones_are_skipped() {
    let mut allotments = allotments(&[1, 2]);
    assert_eq!(try_take(&mut allotments, 1, at(4_000)), TakeOutcome::Done);
    let lost = allotments.try_take(&of(&[("api", 1)]), at(4_000), |_| false);
    assert_eq!(lost, waits(None));
    assert_eq!(allotments.expire(at(5_000)), [2]);
    assert_eq!(allotments.remove_all(), [1]);
    assert!(allotments.is_empty());
}

#[test]
fn denied_allotment_forces_dedicated_claims() {
    let mut allotments = allotments(&[]);
    add(&mut allotments, "tokens", &[1]);
    allotments.suspend_orders("api", at(0));
    for take in [of(&[("api", 1)]), of(&[("api", 1), ("tokens", 1)])] {
        assert_eq!(
            allotments.try_take(&take, at(500), |_| true),
            TakeOutcome::NeedsClaim
        );
        assert_eq!(
            allotments.take(&take, at(500), |_| true),
            TakeOutcome::NeedsClaim
        );
    }
}

#[test]
fn contended_allotment_is_released_unless_it_is_used() {
    let mut allotments = allotments(&[1, 2, 3]);
    let recall = |claim: &u32| match claim {
        3 => Recall::None,
        _ => Recall::IfUnderused,
    };
    let mut removed = Vec::new();
    // Ten takes per second use the refill of the first allotment.
    for now in (0..5_000).step_by(100) {
        assert_eq!(try_take(&mut allotments, 1, at(now)), TakeOutcome::Done);
        removed.extend(allotments.remove_unwanted(at(now), recall));
    }
    assert_eq!(removed, [2]);
    let recalled = allotments.remove_unwanted(at(5_000), |_| Recall::Now);
    assert_eq!(recalled, [1, 3]);
    assert_eq!(try_take(&mut allotments, 1, at(5_000)), waits(None));
}

#[test]
fn client_that_lost_its_last_underused_allotment_uses_claims() {
    let mut allotments = allotments(&[1]);
    let removed = allotments.remove_unwanted(at(2_000), |_| Recall::IfUnderused);
    assert_eq!(removed, [1]);
    for now in (2_000..22_000).step_by(500) {
        let outcome = try_take(&mut allotments, 1, at(now));
        assert_eq!(outcome, TakeOutcome::NeedsClaim);
    }
    assert_eq!(try_take(&mut allotments, 1, at(22_000)), waits(None));
}

#[test]
fn only_oversized_takes_use_dedicated_claims() {
    let mut allotments = allotments(&[1]);
    allotments.mark_too_large("api", 30);
    let outcomes = [40, 30, 5, 11].map(|slots| try_take(&mut allotments, slots, at(0)));
    let (own, done) = (|| TakeOutcome::NeedsClaim, TakeOutcome::Done);
    assert_eq!(outcomes, [own(), own(), done, waits(None)]);
}

#[test]
fn oversized_take_does_not_wait_for_a_pool_that_cannot_grow() {
    let mut allotments = allotments(&[1, 2]);
    add(&mut allotments, "tokens", &[3]);
    allotments.mark_too_large("api", 8);
    assert_eq!(try_take(&mut allotments, 8, at(0)), TakeOutcome::Done);

    let mut take = |slots| allotments.try_take(&of(slots), at(0), |_| true);
    assert_eq!(take(&[("api", 13)]), TakeOutcome::NeedsClaim);
    assert_eq!(take(&[("api", 8), ("tokens", 11)]), TakeOutcome::NeedsClaim);
}

#[test]
fn take_is_split_across_allotments() {
    let mut allotments = allotments(&[1, 2, 3]);
    assert_eq!(try_take(&mut allotments, 25, at(0)), TakeOutcome::Done);
    assert_eq!(takes(&mut allotments, 0), 5);
    assert_eq!(try_take(&mut allotments, 30, at(0)), waits(Some(1_000)));
}

#[test]
fn limits_are_debited_together_within_their_window_bounds() {
    for seed in 0..50 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut allotments = allotments(&[1, 2]);
        add(&mut allotments, "tokens", &[3, 4]);
        // A leaky bucket in thousandths of a slot. The two allotments have 20 slots, and refill 20
        // per second.
        let (mut levels, mut now, mut done) = ([0_u64; 2], 0, 0);
        for _ in 0..500 {
            let elapsed = random.u64(0..200);
            now += elapsed;
            levels = levels.map(|level| level.saturating_sub(elapsed * 20));
            let slots = [random.u32(1..8), random.u32(1..8)];
            let take = of(&[("api", slots[0]), ("tokens", slots[1])]);
            let free = |allotments: &mut Allotments<u32>| {
                let all = allotments
                    .pools
                    .values_mut()
                    .flat_map(|pool| &mut pool.allotments);
                all.map(|part| part.bucket.free(at(now))).sum::<u32>()
            };
            let before = free(&mut allotments);
            let is_done = allotments.take(&take, at(now), |_| true) == TakeOutcome::Done;
            let debited = slots.map(|it| it * u32::from(is_done));
            assert_eq!(before - free(&mut allotments), debited[0] + debited[1]);
            levels = [0, 1].map(|it| levels[it] + u64::from(debited[it]) * 1_000);
            assert!(levels.iter().all(|level| *level <= 20_000), "seed {seed}");
            done += usize::from(is_done);
        }
        assert!((150..400).contains(&done), "seed {seed}: {done}");
    }
}

fn serve(
    queue: &mut TakeQueue<u32>,
    allotments: &mut Allotments<u32>,
    now: u64,
) -> Vec<(u32, bool)> {
    let pass = queue.serve(at(now), |take| allotments.take(take, at(now), |_| true));
    let finished = pass.finished.into_iter();
    finished.map(|(_, caller, done)| (caller, done)).collect()
}

#[test]
fn waiting_take_blocks_only_its_exhausted_limits() {
    let (mut queue, mut allotments) = (TakeQueue::default(), allotments(&[1]));
    add(&mut allotments, "tokens", &[2]);
    assert_eq!(takes(&mut allotments, 0), 10);
    queue.push(of(&[("api", 5), ("tokens", 1)]), 1, at(0));
    queue.push(of(&[("api", 1)]), 2, at(0));
    queue.push(of(&[("tokens", 1)]), 3, at(0));
    assert_eq!(serve(&mut queue, &mut allotments, 100), [(3, true)]);
    let urgent = Take {
        priority: 1,
        ..of(&[("api", 1)])
    };
    queue.push(urgent, 4, at(100));
    assert_eq!(serve(&mut queue, &mut allotments, 100), [(4, true)]);
    assert_eq!(
        serve(&mut queue, &mut allotments, 700),
        [(1, true), (2, true)]
    );
}

#[test]
fn take_falls_back_to_a_claim_without_an_allotment() {
    let (mut queue, mut allotments) = (TakeQueue::default(), allotments(&[]));
    queue.push(of(&[("api", 1)]), 1, at(0));
    assert_eq!(serve(&mut queue, &mut allotments, 0), []);
    assert_eq!(serve(&mut queue, &mut allotments, 2_999), []);
    assert_eq!(serve(&mut queue, &mut allotments, 3_000), [(1, false)]);
}

#[test]
fn time_behind_a_starved_take_counts_towards_the_fallback() {
    let (mut queue, mut allotments) = (TakeQueue::default(), allotments(&[]));
    add(&mut allotments, "tokens", &[1]);
    queue.push(of(&[("api", 1)]), 1, at(0));
    queue.push(of(&[("api", 1), ("tokens", 1)]), 2, at(0));
    assert_eq!(serve(&mut queue, &mut allotments, 0), []);
    queue.push(of(&[("api", 1)]), 3, at(1_000));
    assert_eq!(
        serve(&mut queue, &mut allotments, 3_000),
        [(1, false), (2, false)]
    );
    assert_eq!(serve(&mut queue, &mut allotments, 3_999), []);
    assert_eq!(serve(&mut queue, &mut allotments, 4_000), [(3, false)]);
}

#[test]
fn allotment_size_depends_on_the_limit() {
    assert_eq!(allotment_size(1_000, decay(1_000, 1), 1), Some(15));
    assert_eq!(allotment_size(1_000, decay(1_000, 1), 20), Some(20));
    assert_eq!(allotment_size(1_000, decay(20, 1), 1), Some(50));
    assert_eq!(allotment_size(100, decay(1_000, 1), 1), Some(1));
    // An allotment refills one take within two seconds.
    assert_eq!(allotment_size(50, decay(450, 60), 1), Some(4));
    assert_eq!(allotment_size(50_000, decay(900_000, 60), 700), Some(1_167));
    // An allotment of one slot would refill 1 per second instead of 1.5.
    assert_eq!(allotment_size(100, decay(150, 1), 1), Some(2));
    // A quarter of this limit refills 20 slots in two seconds.
    assert_eq!(allotment_size(120, decay(40, 1), 20), Some(20));
    assert_eq!(allotment_size(120, decay(40, 1), 21), None);
    // The limit is too slow, or has too few slots.
    assert_eq!(allotment_size(10, decay(2, 1), 1), None);
    assert_eq!(allotment_size(3, decay(1_000, 1), 1), None);
    assert_eq!(allotment_size(1_000, decay(1_000, 3_600), 1), None);
}
