//! Tests of `claim_pool`, with numbers for claims and names for waiters.

use super::*;

type Plain = Shelf<u32, &'static str, &'static str>;

fn at(milliseconds: u64) -> Stamp {
    let time = Duration::from_millis(milliseconds);
    Stamp {
        monotonic: time,
        wall: time,
    }
}

fn ask(shelf: &mut Plain, pool: &str, now: u64) -> Offer<u32> {
    let (names, priority) = pool.split_once('@').unwrap_or((pool, "0"));
    let scope = || PoolScope {
        names: names.split('+').map(str::to_owned).collect(),
        priority: priority.parse().unwrap(),
    };
    shelf.ask(pool, scope, at(now), |_| true)
}

/// Returns the IDs of the pool's orders, oldest first.
fn orders(shelf: &Plain, pool: &str) -> Vec<u64> {
    shelf.pools[pool].orders.keys().copied().collect()
}

/// Grants the oldest order, if there is one.
fn grant(shelf: &mut Plain, pool: &str, copies: usize, now: u64) {
    let oldest = orders(shelf, pool).first().copied();
    shelf.came(pool, oldest.unwrap_or(0), copies, at(now));
}

fn has_ordered_too_many(shelf: &Plain, now: u64) -> bool {
    let is_surplus = |order| shelf.is_surplus("api", order, at(now));
    orders(shelf, "api").into_iter().any(is_surplus)
}

/// Returns a pool with one claim in use.
fn hot(pool: &str) -> Plain {
    let mut shelf = Plain::default();
    assert_eq!(ask(&mut shelf, pool, 0), Offer::Own);
    assert_eq!(ask(&mut shelf, pool, 500), Offer::Waits);
    shelf.wait(pool, "first", || "plan", at(500));
    let one = ClaimOrder {
        id: 2,
        plan: "plan",
        copies: 1,
    };
    assert_eq!(shelf.order(pool, at(500)), Some(one));
    assert_eq!(shelf.order(pool, at(500)), None, "one order per waiter");
    grant(&mut shelf, pool, 1, 510);
    assert_eq!(shelf.put(pool, 1, true, at(510)), Put::Next("first", 1));
    shelf
}

#[test]
fn rare_acquisitions_have_a_claim_each() {
    let mut shelf = Plain::default();
    for now in [0, 1_000, 2_500] {
        assert_eq!(ask(&mut shelf, "api", now), Offer::Own);
    }
    assert_eq!(ask(&mut shelf, "api", 3_000), Offer::Waits);
}

#[test]
fn a_claim_given_back_serves_the_next_in_the_queue() {
    let mut shelf = hot("api");
    for name in ["second", "third"] {
        assert_eq!(ask(&mut shelf, "api", 600), Offer::Waits);
        shelf.wait("api", name, || "plan", at(600));
    }
    assert_eq!(shelf.put("api", 1, true, at(700)), Put::Next("second", 1));
    // A later caller has to wait behind those in the queue.
    assert_eq!(ask(&mut shelf, "api", 700), Offer::Waits);
    assert_eq!(shelf.put("api", 1, true, at(800)), Put::Next("third", 1));
    assert_eq!(shelf.put("api", 1, true, at(900)), Put::Kept);
    assert_eq!(ask(&mut shelf, "api", 900), Offer::Claim(1));
}

fn ordered(shelf: &mut Plain, now: u64) -> usize {
    let orders = std::iter::from_fn(|| shelf.order("api", at(now)));
    orders.map(|order| order.copies).sum()
}

#[test]
fn as_many_claims_are_ordered_as_are_in_use() {
    let mut shelf = hot("api");
    for name in ["second", "third", "fourth"] {
        shelf.wait("api", name, || "plan", at(600));
    }
    assert_eq!(ordered(&mut shelf, 600), 1);
    grant(&mut shelf, "api", 1, 510);
    assert_eq!(shelf.put("api", 2, true, at(600)), Put::Next("second", 2));
    assert_eq!(ordered(&mut shelf, 600), 2);
}

#[test]
fn a_claim_is_ordered_for_each_caller_if_none_is_in_use_or_waits_are_long() {
    let mut shelf = Plain::default();
    ask(&mut shelf, "api", 0);
    for name in ["one", "two", "three"] {
        assert_eq!(ask(&mut shelf, "api", 10), Offer::Waits);
        shelf.wait("api", name, || "plan", at(10));
    }
    assert_eq!(ordered(&mut shelf, 10), 3);
    shelf.note_scarce("api", orders(&shelf, "api")[0], at(10));
    assert_eq!(ordered(&mut shelf, 10), 2);
    grant(&mut shelf, "api", 1, 510);
    assert_eq!(shelf.put("api", 1, true, at(50)), Put::Next("one", 1));
    let is_surplus = |order| shelf.is_surplus("api", order, at(60));
    let surplus: Vec<bool> = orders(&shelf, "api").into_iter().map(is_surplus).collect();
    assert_eq!(surplus, [false, true], "the newest is cancelled");
    assert!(!has_ordered_too_many(&shelf, 160));
    shelf.wait("api", "four", || "plan", at(160));
    assert_eq!(ordered(&mut shelf, 300), 0);
    assert_eq!(ordered(&mut shelf, 310), 1);
}

#[test]
fn an_idle_claim_expires() {
    let mut shelf = hot("api");
    assert_eq!(shelf.put("api", 1, true, at(1_000)), Put::Kept);
    assert_eq!(shelf.expire(at(5_900)), [0; 0]);
    assert_eq!(shelf.expire(at(6_000)), [1]);
    assert!(shelf.has_no_idle() && shelf.pools.is_empty());
}

#[test]
fn a_recalled_claim_is_released_and_another_one_is_ordered() {
    let mut shelf = hot("api");
    shelf.wait("api", "second", || "plan", at(600));
    assert_eq!(shelf.put("api", 1, false, at(600)), Put::Leaves(1));
    assert_eq!(ordered(&mut shelf, 600), 1, "another one is ordered");
}

#[test]
fn claims_are_released_if_another_kind_waits_for_their_limit() {
    let mut shelf = hot("api");
    assert_eq!(shelf.put("api", 1, true, at(600)), Put::Kept);
    ask(&mut shelf, "api+db", 700);
    assert_eq!(ask(&mut shelf, "api+db", 700), Offer::Waits);
    shelf.wait("api+db", "both", || "plan", at(700));
    grant(&mut shelf, "api", 1, 510);
    assert_eq!(shelf.put("api", 2, true, at(700)), Put::Kept);
    assert_eq!(shelf.make_way("api+db"), [1, 2]);
    grant(&mut shelf, "api", 1, 510);
    assert_eq!(shelf.put("api", 3, true, at(800)), Put::Leaves(3));
    grant(&mut shelf, "api+db", 1, 510);
    assert_eq!(shelf.put("api+db", 4, true, at(900)), Put::Next("both", 4));
}

#[test]
fn an_order_is_not_needed_after_its_caller_has_gone() {
    let mut shelf = hot("api");
    let ticket = shelf.wait("api", "second", || "plan", at(600));
    assert!(shelf.order("api", at(600)).is_some() && !has_ordered_too_many(&shelf, 600));
    assert!(shelf.leave("api", ticket) && !shelf.leave("api", ticket));
    assert!(has_ordered_too_many(&shelf, 600));
}

#[test]
fn a_kind_keeps_nothing_if_its_claims_serve_one_acquisition_only() {
    let mut shelf = hot("api");
    shelf.note_plain("api", at(600));
    assert_eq!(ask(&mut shelf, "api", 700), Offer::Own);
    assert_eq!(ask(&mut shelf, "api", 60_700), Offer::Waits);
}

#[test]
fn claims_that_a_limit_has_no_room_for_are_not_reused() {
    let mut shelf = hot("api");
    for claim in [2, 3] {
        grant(&mut shelf, "api", 1, 510);
        assert_eq!(shelf.put("api", claim, true, at(520)), Put::Kept);
    }
    assert!(shelf.begin_look("api"));
    assert!(!shelf.begin_look("api"), "one at a time");
    assert!(shelf.end_look("api", 0).is_empty());
    assert!(shelf.begin_look("api"));
    assert_eq!(shelf.end_look("api", usize::MAX), [2, 3]);
    shelf.wait("api", "next", || "plan", at(530));
    assert_eq!(shelf.put("api", 1, true, at(540)), Put::Leaves(1));
    // A claim that is granted later is reused as before.
    grant(&mut shelf, "api", 1, 510);
    assert_eq!(shelf.put("api", 4, true, at(550)), Put::Next("next", 4));
    assert!(!shelf.begin_look("api"), "the pool has only one claim");
}

#[test]
fn missing_copies_are_ordered_as_one_claim_unless_a_limit_had_no_room() {
    let mut shelf = Plain::default();
    ask(&mut shelf, "api", 0);
    for name in ["one", "two", "three", "four"] {
        ask(&mut shelf, "api", 10);
        shelf.wait("api", name, || "plan", at(10));
    }
    let copies = |shelf: &mut Plain, now| {
        let orders = std::iter::from_fn(|| shelf.order("api", at(now)));
        orders.map(|order| order.copies).collect::<Vec<usize>>()
    };
    assert_eq!(copies(&mut shelf, 10), [4]);
    shelf.note_scarce("api", orders(&shelf, "api")[0], at(130));
    assert_eq!(copies(&mut shelf, 130), [1, 1, 1]);
    for order in orders(&shelf, "api") {
        shelf.end_order("api", order);
    }
    assert_eq!(copies(&mut shelf, 1_130), [4]);
    grant(&mut shelf, "api", 2, 1_150);
    for claim in [1, 2] {
        assert!(matches!(
            shelf.put("api", claim, true, at(1_150)),
            Put::Next(..)
        ));
    }
    assert_eq!(copies(&mut shelf, 1_150), [1, 1]);
}

/// Returns a hot pool with one waiter, while the order of the `other` pool is stalled.
fn competing(other: &'static str) -> Plain {
    let mut shelf = hot("api");
    shelf.wait("api", "second", || "plan", at(600));
    ask(&mut shelf, other, 600);
    shelf.wait(other, "other", || "plan", at(600));
    shelf.make_way(other);
    shelf
}

#[test]
fn a_new_grant_serves_one_acquisition_before_it_yields() {
    let mut shelf = competing("api+db");
    assert_eq!(shelf.put("api", 1, true, at(700)), Put::Leaves(1));
    grant(&mut shelf, "api", 1, 710);
    let put = shelf.put_granted("api", 2, true, at(710));
    assert_eq!(put, Put::Next("second", 2));
}

#[test]
fn a_pool_yields_to_a_lower_priority_only_when_idle() {
    let mut shelf = competing("api@-1");
    assert_eq!(shelf.put("api", 1, true, at(700)), Put::Next("second", 1));
    assert_eq!(shelf.put("api", 1, true, at(800)), Put::Leaves(1));
}

#[test]
fn a_final_error_fails_all_acquisitions_that_waited_before_the_order() {
    for (is_final, failed) in [(true, &["one", "two"][..]), (false, &["one"])] {
        let mut shelf = hot("api");
        shelf.wait("api", "one", || "plan", at(600));
        shelf.wait("api", "two", || "plan", at(600));
        let order = shelf.order("api", at(600)).unwrap();
        shelf.wait("api", "later", || "plan", at(610));
        assert_eq!(shelf.fail_order("api", order.id, is_final), failed);
    }
}
