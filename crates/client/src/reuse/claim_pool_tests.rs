//! Tests of `claim_pool`, with numbers for claims and names for waiters.

use super::*;

type TestPools = ClaimPools<u32, &'static str, &'static str>;

fn at(milliseconds: u64) -> Stamp {
    let time = Duration::from_millis(milliseconds);
    Stamp {
        monotonic: time,
        wall: time,
    }
}

fn check_out(pools: &mut TestPools, pool: &str, now: u64) -> Checkout<u32> {
    let (names, priority) = pool.split_once('@').unwrap_or((pool, "0"));
    let scope = || PoolScope {
        names: names.split('+').map(str::to_owned).collect(),
        priority: priority.parse().unwrap(),
    };
    pools.check_out(pool, scope, at(now), |_| true)
}

/// Returns the IDs of the pool's orders, oldest first.
fn orders(pools: &TestPools, pool: &str) -> Vec<u64> {
    pools.pools[pool].orders.keys().copied().collect()
}

/// Grants the oldest order, if there is one.
fn grant(pools: &mut TestPools, pool: &str, copies: usize, now: u64) {
    let oldest = orders(pools, pool).first().copied();
    pools.on_granted(pool, oldest.unwrap_or(0), copies, at(now));
}

fn has_surplus_order(pools: &TestPools, now: u64) -> bool {
    let is_surplus = |order| pools.is_surplus("api", order, at(now));
    orders(pools, "api").into_iter().any(is_surplus)
}

/// Returns a pool with one claim in use.
fn hot(pool: &str) -> TestPools {
    let mut pools = TestPools::default();
    assert_eq!(check_out(&mut pools, pool, 0), Checkout::Dedicated);
    assert_eq!(check_out(&mut pools, pool, 500), Checkout::Wait);
    pools.wait(pool, "first", || "plan", at(500));
    let one = ClaimOrder {
        id: 2,
        plan: "plan",
        copies: 1,
    };
    assert_eq!(pools.next_order(pool, at(500)), Some(one));
    assert_eq!(
        pools.next_order(pool, at(500)),
        None,
        "one order per waiter"
    );
    grant(&mut pools, pool, 1, 510);
    assert_eq!(
        pools.check_in(pool, 1, true, at(510)),
        Checkin::Next("first", 1)
    );
    pools
}

#[test]
fn infrequent_acquisitions_use_dedicated_claims() {
    let mut pools = TestPools::default();
    for now in [0, 1_000, 2_500] {
        assert_eq!(check_out(&mut pools, "api", now), Checkout::Dedicated);
    }
    assert_eq!(check_out(&mut pools, "api", 3_000), Checkout::Wait);
}

#[test]
fn checked_in_claim_serves_the_next_waiter() {
    let mut pools = hot("api");
    for name in ["second", "third"] {
        assert_eq!(check_out(&mut pools, "api", 600), Checkout::Wait);
        pools.wait("api", name, || "plan", at(600));
    }
    assert_eq!(
        pools.check_in("api", 1, true, at(700)),
        Checkin::Next("second", 1)
    );
    // A later caller has to wait behind those in the queue.
    assert_eq!(check_out(&mut pools, "api", 700), Checkout::Wait);
    assert_eq!(
        pools.check_in("api", 1, true, at(800)),
        Checkin::Next("third", 1)
    );
    assert_eq!(pools.check_in("api", 1, true, at(900)), Checkin::Idle);
    assert_eq!(check_out(&mut pools, "api", 900), Checkout::Claim(1));
}

fn ordered(pools: &mut TestPools, now: u64) -> usize {
    let orders = std::iter::from_fn(|| pools.next_order("api", at(now)));
    orders.map(|order| order.copies).sum()
}

#[test]
fn as_many_claims_are_ordered_as_are_in_use() {
    let mut pools = hot("api");
    for name in ["second", "third", "fourth"] {
        pools.wait("api", name, || "plan", at(600));
    }
    assert_eq!(ordered(&mut pools, 600), 1);
    grant(&mut pools, "api", 1, 510);
    assert_eq!(
        pools.check_in("api", 2, true, at(600)),
        Checkin::Next("second", 2)
    );
    assert_eq!(ordered(&mut pools, 600), 2);
}

#[test]
fn each_waiter_gets_an_order_on_cold_start_or_long_waits() {
    let mut pools = TestPools::default();
    check_out(&mut pools, "api", 0);
    for name in ["one", "two", "three"] {
        assert_eq!(check_out(&mut pools, "api", 10), Checkout::Wait);
        pools.wait("api", name, || "plan", at(10));
    }
    assert_eq!(ordered(&mut pools, 10), 3);
    pools.mark_contended("api", orders(&pools, "api")[0], at(10));
    assert_eq!(ordered(&mut pools, 10), 2);
    grant(&mut pools, "api", 1, 510);
    assert_eq!(
        pools.check_in("api", 1, true, at(50)),
        Checkin::Next("one", 1)
    );
    let is_surplus = |order| pools.is_surplus("api", order, at(60));
    let surplus: Vec<bool> = orders(&pools, "api").into_iter().map(is_surplus).collect();
    assert_eq!(surplus, [false, true], "the newest is cancelled");
    assert!(!has_surplus_order(&pools, 160));
    pools.wait("api", "four", || "plan", at(160));
    assert_eq!(ordered(&mut pools, 300), 0);
    assert_eq!(ordered(&mut pools, 310), 1);
}

#[test]
fn idle_claim_expires() {
    let mut pools = hot("api");
    assert_eq!(pools.check_in("api", 1, true, at(1_000)), Checkin::Idle);
    assert_eq!(pools.expire(at(5_900)), [0; 0]);
    assert_eq!(pools.expire(at(6_000)), [1]);
    assert!(pools.has_no_idle() && pools.pools.is_empty());
}

#[test]
fn recalled_claim_is_released_and_another_one_is_ordered() {
    let mut pools = hot("api");
    pools.wait("api", "second", || "plan", at(600));
    assert_eq!(
        pools.check_in("api", 1, false, at(600)),
        Checkin::Release(1)
    );
    assert_eq!(ordered(&mut pools, 600), 1, "another one is ordered");
}

#[test]
fn claims_are_released_for_a_competing_pool() {
    let mut pools = hot("api");
    assert_eq!(pools.check_in("api", 1, true, at(600)), Checkin::Idle);
    check_out(&mut pools, "api+db", 700);
    assert_eq!(check_out(&mut pools, "api+db", 700), Checkout::Wait);
    pools.wait("api+db", "both", || "plan", at(700));
    grant(&mut pools, "api", 1, 510);
    assert_eq!(pools.check_in("api", 2, true, at(700)), Checkin::Idle);
    assert_eq!(pools.evict_idle("api+db"), [1, 2]);
    grant(&mut pools, "api", 1, 510);
    assert_eq!(pools.check_in("api", 3, true, at(800)), Checkin::Release(3));
    grant(&mut pools, "api+db", 1, 510);
    assert_eq!(
        pools.check_in("api+db", 4, true, at(900)),
        Checkin::Next("both", 4)
    );
}

#[test]
fn order_is_surplus_after_its_waiter_leaves() {
    let mut pools = hot("api");
    let ticket = pools.wait("api", "second", || "plan", at(600));
    assert!(pools.next_order("api", at(600)).is_some() && !has_surplus_order(&pools, 600));
    assert!(pools.leave("api", ticket) && !pools.leave("api", ticket));
    assert!(has_surplus_order(&pools, 600));
}

#[test]
fn single_use_pool_retains_no_claims() {
    let mut pools = hot("api");
    pools.mark_single_use("api", at(600));
    assert_eq!(check_out(&mut pools, "api", 700), Checkout::Dedicated);
    assert_eq!(check_out(&mut pools, "api", 60_700), Checkout::Wait);
}

#[test]
fn copies_are_ordered_as_one_claim_unless_contended() {
    let mut pools = TestPools::default();
    check_out(&mut pools, "api", 0);
    for name in ["one", "two", "three", "four"] {
        check_out(&mut pools, "api", 10);
        pools.wait("api", name, || "plan", at(10));
    }
    let copies = |pools: &mut TestPools, now| {
        let orders = std::iter::from_fn(|| pools.next_order("api", at(now)));
        orders.map(|order| order.copies).collect::<Vec<usize>>()
    };
    assert_eq!(copies(&mut pools, 10), [4]);
    pools.mark_contended("api", orders(&pools, "api")[0], at(130));
    assert_eq!(copies(&mut pools, 130), [1, 1, 1]);
    for order in orders(&pools, "api") {
        pools.end_order("api", order);
    }
    assert_eq!(copies(&mut pools, 1_130), [4]);
    grant(&mut pools, "api", 2, 1_150);
    for claim in [1, 2] {
        assert!(matches!(
            pools.check_in("api", claim, true, at(1_150)),
            Checkin::Next(..)
        ));
    }
    assert_eq!(copies(&mut pools, 1_150), [1, 1]);
}

/// Returns a hot pool with one waiter, while the order of the `other` pool is stalled.
fn competing(other: &'static str) -> TestPools {
    let mut pools = hot("api");
    pools.wait("api", "second", || "plan", at(600));
    check_out(&mut pools, other, 600);
    pools.wait(other, "other", || "plan", at(600));
    pools.evict_idle(other);
    pools
}

#[test]
fn new_grant_serves_one_acquisition_before_it_yields() {
    let mut pools = competing("api+db");
    assert_eq!(pools.check_in("api", 1, true, at(700)), Checkin::Release(1));
    grant(&mut pools, "api", 1, 710);
    let put = pools.check_in_granted("api", 2, true, at(710));
    assert_eq!(put, Checkin::Next("second", 2));
}

#[test]
fn pool_yields_to_a_lower_priority_only_when_idle() {
    let mut pools = competing("api@-1");
    assert_eq!(
        pools.check_in("api", 1, true, at(700)),
        Checkin::Next("second", 1)
    );
    assert_eq!(pools.check_in("api", 1, true, at(800)), Checkin::Release(1));
}

#[test]
fn final_error_fails_all_earlier_waiters() {
    for (is_final, failed) in [(true, &["one", "two"][..]), (false, &["one"])] {
        let mut pools = hot("api");
        pools.wait("api", "one", || "plan", at(600));
        pools.wait("api", "two", || "plan", at(600));
        let order = pools.next_order("api", at(600)).unwrap();
        pools.wait("api", "later", || "plan", at(610));
        assert_eq!(pools.fail_order("api", order.id, is_final), failed);
    }
}
