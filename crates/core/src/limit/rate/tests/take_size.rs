//! Tests for takes with `minSlots`, which the ledger sizes.

use super::*;
use crate::testing::claim_helpers::phase;
use crate::testing::helpers::edit;

fn flexible(name: &str, least: u32, most: u32) -> RequestView {
    let mut view = rate_claim(name, &format!("api={most}"));
    view.claim.as_mut().unwrap().min_slots = vec![least];
    view
}

fn granted(harness: &Harness, name: &str) -> Option<SlotCount> {
    let granted = harness.server.pods[&uid(name)].granted.as_ref()?;
    Some(granted.leases[0].amount.slots())
}

#[test]
fn take_gets_the_slots_that_can_be_free_beside_the_holders() {
    for (least, most, expected) in [(1, 3, 3), (1, 500, 6), (6, 7, 6)] {
        let mut harness = harness(10, decay(10, 1));
        submit(&mut harness, pod("holder", "api=4"));
        submit(&mut harness, flexible("take", least, most));
        assert_eq!(granted(&harness, "take"), Some(expected));
    }
}

#[test]
fn take_waits_for_its_minimum_and_is_denied_above_the_capacity() {
    let mut harness = harness(10, decay(10, 1));
    submit(&mut harness, pod("holder", "api=4"));
    submit(&mut harness, flexible("take", 7, 500));
    submit(&mut harness, flexible("large", 11, 500));
    run_for(&mut harness, 2_000);
    assert_eq!(granted(&harness, "take"), None);
    assert_eq!(phase(&harness, &uid("large")), Some(ClaimPhase::Denied));
    terminate(&mut harness, "holder");
    run_for(&mut harness, 1_000);
    assert_eq!(granted(&harness, "take"), Some(10));
}

#[test]
fn waiting_take_is_resized_when_its_limit_shrinks() {
    let mut harness = harness(10, decay(10, 1));
    submit(&mut harness, rate_claim("first", "api=10"));
    submit(&mut harness, flexible("take", 1, 500));
    edit(&mut harness, "api", |spec| spec.capacity = 3);
    run_for(&mut harness, 1_500);
    assert_eq!(granted(&harness, "take"), Some(3));
}
