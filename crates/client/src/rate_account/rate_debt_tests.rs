//! Tests of debts and refunds.

use std::collections::VecDeque;

use super::*;

const NOW: Stamp = at(0);

const fn at(milliseconds: u64) -> Stamp {
    let time = Duration::from_millis(milliseconds);
    Stamp {
        monotonic: time,
        wall: time,
    }
}

/// A limit of 100 slots that refills 100 per second.
const LIMIT: Option<KnownLimit> = Some(KnownLimit {
    slots: 100,
    decay: Some(Decay {
        slots: 100,
        per_seconds: 1,
    }),
});

fn debt_with_known_limit() -> RateDebt {
    let mut debt = RateDebt::default();
    assert!(debt.read("llm", LIMIT, NOW) && debt.read("llm", None, NOW));
    debt
}

/// Pays the debt and takes the slots. Returns the total.
fn acquire(debt: &mut RateDebt, named: u32, now: Stamp) -> u32 {
    let (took, owed) = (debt.take("llm", named, now), debt.owed("llm", u64::MAX));
    debt.pay("llm", owed);
    debt.granted("llm", named, took, now);
    took + owed
}

#[test]
fn next_request_settles_debts_and_refunds() {
    let mut debt = debt_with_known_limit();
    debt.spend("llm", 7, NOW);
    assert_eq!([0; 2].map(|_| acquire(&mut debt, 10, NOW)), [17, 10]);
    debt.spend("llm", -12, NOW);
    assert_eq!([0; 3].map(|_| acquire(&mut debt, 10, NOW)), [1, 7, 10]);
    debt.spend("llm", 150, NOW);
    assert_eq!([0; 3].map(|_| acquire(&mut debt, 10, NOW)), [160, 10, 10]);
    assert_eq!(debt.take("other", 10, NOW), 10);
}

#[test]
fn debt_is_forwarded_without_reading_the_limit() {
    let mut debt = RateDebt::default();
    assert_eq!(debt.spend("llm", 5, NOW), Spend::NewLimit);
    assert!(debt.is_unread("llm", NOW) && !debt.has_credit("llm"));
    assert!(!debt.read("llm", None, NOW));
    let target = debt.target("llm").unwrap();
    debt.pay("llm", 2);
    assert_eq!(debt.owed("llm", target), 3);
    debt.spend("llm", 4, NOW);
    debt.pay("llm", 3);
    assert_eq!(
        (debt.owed("llm", target), debt.owed("llm", u64::MAX)),
        (0, 4)
    );
    assert!(!debt.is_unread("llm", NOW) && debt.is_unread("llm", at(10_000)));
    debt.read("llm", LIMIT, NOW);
    assert!(!debt.is_unread("llm", at(10_000)) && debt.is_unread("llm", at(60_000)));
}

#[test]
fn refund_excludes_refilled_slots() {
    for (refunded, requested, takes) in [(0, 0, 20), (500, 500, 70), (0, 500, 70), (0, 800, 100)] {
        let mut debt = debt_with_known_limit();
        acquire(&mut debt, 80, NOW);
        debt.spend("llm", -80, at(refunded));
        assert_eq!(acquire(&mut debt, 100, at(requested)), takes);
    }
}

#[test]
fn late_refunds_do_not_count_against_newer_takes() {
    let mut debt = debt_with_known_limit();
    for second in 0..5 {
        acquire(&mut debt, 50, at(second * 1_000));
    }
    for _ in 0..5 {
        debt.spend("llm", -50, at(9_000));
        assert_eq!(acquire(&mut debt, 50, at(9_000)), 50);
    }
    debt.spend("llm", -50, at(9_000));
    assert_eq!(acquire(&mut debt, 50, at(9_000)), 1);
}

#[test]
fn refund_before_the_first_read_expires_too() {
    let mut debt = RateDebt::default();
    acquire(&mut debt, 50, NOW);
    acquire(&mut debt, 50, at(5_000));
    debt.spend("llm", -50, at(5_000));
    debt.read("llm", LIMIT, at(5_000));
    assert_eq!(acquire(&mut debt, 50, at(5_000)), 50);
}

#[test]
fn discount_expires_while_its_request_waits() {
    let mut debt = debt_with_known_limit();
    acquire(&mut debt, 80, NOW);
    debt.spend("llm", -80, NOW);
    assert_eq!([0; 2].map(|_| debt.take("llm", 61, NOW)), [1, 41]);
    let tolerance = Duration::from_millis(200);
    assert!(!debt.revoke_expired("llm", 60, tolerance, at(200)));
    assert!(debt.revoke_expired("llm", 60, tolerance, at(300)));
    assert!(!debt.revoke_expired("llm", 20, tolerance, at(300)));
    assert_eq!(debt.take("llm", 10, at(300)), 10, "no further discount");
}

#[test]
fn expired_refunds_offset_the_overuse_of_one_request() {
    let mut debt = debt_with_known_limit();
    for _ in 0..5 {
        acquire(&mut debt, 10, NOW);
    }
    for slots in [-10, -10, -10, 6, 7] {
        debt.spend("llm", slots, at(9_000));
    }
    assert_eq!(acquire(&mut debt, 10, at(9_000)), 13);
}

#[test]
fn no_slot_is_used_without_being_granted_or_owed() {
    let mut random = fastrand::Rng::with_seed(7);
    for _ in 0..200 {
        let mut debt = debt_with_known_limit();
        let (mut granted, mut used, mut calls) = (0, 0, VecDeque::new());
        for _ in 0..100 {
            if let Some(named) = calls.pop_front_if(|_| random.bool()) {
                let slots = random.i64(-i64::from(named)..300);
                debt.spend("llm", slots, NOW);
                used += slots;
                continue;
            }
            let (named, paid) = (
                random.u32(1..=100),
                random.u32(..=debt.owed("llm", u64::MAX)),
            );
            debt.pay("llm", paid);
            granted += i64::from(paid);
            let took = debt.take("llm", named, NOW);
            assert!((1..=100).contains(&took), "{took}");
            if random.u8(..) < 50 {
                debt.undo("llm", named, took, NOW);
            } else {
                debt.granted("llm", named, took, NOW);
                calls.push_back(named);
                (granted, used) = (granted + i64::from(took), used + i64::from(named));
            }
            let account = &debt.0["llm"];
            let unused = account.credit.balance() + account.allowance;
            assert_eq!(granted + account.debt as i64 - unused as i64, used);
        }
    }
}

#[test]
fn limit_of_a_denied_request_is_checked_once() {
    let mut debt = RateDebt::default();
    debt.take("warehouse", 1, NOW);
    assert_eq!(debt.spend("warehouse", 5, NOW), Spend::NewLimit);
    assert_eq!(debt.spend("warehouse", 5, NOW), Spend::Recorded);
}

#[test]
fn tracked_limits_are_bounded_and_settled_ones_evicted() {
    let mut debt = RateDebt::default();
    for limit in 0..LIMITS_MAX {
        assert_eq!(debt.spend(&limit.to_string(), 1, NOW), Spend::NewLimit);
    }
    assert_eq!(debt.spend("one more", 1, NOW), Spend::TooManyLimits);
    assert_eq!(debt.spend("8", -1, NOW), Spend::Recorded);
    assert_eq!(debt.spend("one more", 1, NOW), Spend::NewLimit);
}

#[test]
fn only_a_higher_priority_or_a_later_turn_replaces_the_payer() {
    let mut debt = debt_with_known_limit();
    let payers = [(0, 0), (0, 1), (1, 2), (0, 10_001), (0, 10_002)].map(|(priority, millis)| {
        Role::Payer(Payer {
            priority,
            since: at(millis),
        })
    });
    assert_eq!(
        payers.map(|it| debt.assign("llm", it)),
        [true, false, true, false, true]
    );
    debt.unassign("llm", payers[0]);
    assert!(!debt.assign("llm", payers[4]));
    debt.unassign("llm", payers[4]);
    assert!(debt.assign("llm", payers[4]));
}
