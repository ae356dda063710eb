//! Tests that level arithmetic is exact, however finely time is divided.

use proptest::prelude::*;

use super::*;
use crate::limit::Limit;
use crate::limit::observed::Observed;

#[test]
fn no_fraction_is_lost_over_a_million_tiny_steps() {
    // At 3 slots per 7 s, the refill per millisecond is an integer only when counted in parts.
    let rate = decay(3, 7);
    let full = Level::EMPTY.rescaled(rate).with(1_000);
    let start = LeakyBucket {
        level: full,
        at: Tick(0),
        rate: Some(rate),
    };
    let mut stepped = start;
    for tick in 1..=1_000_000 {
        let at = Tick(tick);
        stepped = LeakyBucket {
            level: stepped.level_at(at),
            at,
            ..stepped
        };
    }
    assert_eq!(stepped.level, start.level_at(Tick(1_000_000)));
    // 1000 s refill 428 4/7 slots, which leaves 571 3/7.
    assert_eq!(stepped.level.parts, 1_000 * 7_000 - 3 * 1_000_000);
    assert_eq!(stepped.level.slots(), 572);
}

#[test]
fn largest_limit_counts_exactly() {
    let rate = decay(1_000_000, 86_400);
    let full = Level::EMPTY.rescaled(rate).with(1_000_000);
    assert_eq!(full.parts, 86_400_000 * 1_000_000);
    assert!(full.parts < bounds::LEVEL_PARTS_MAX / 50);
    let day = Span::seconds(86_400);
    assert_eq!(full.drained(rate, Span(day.0 - 1)).parts, 1_000_000);
    assert_eq!(full.drained(rate, day).parts, 0);
}

proptest! {
    #[test]
    fn refill_is_independent_of_step_size(
        slots in 1_u32..2_000, seconds in 1_u64..100, taken in 0_u64..5_000,
        steps in proptest::collection::vec(0_u64..5_000, 1..50),
    ) {
        let rate = decay(slots, seconds);
        let full = Level::EMPTY.rescaled(rate).with(taken);
        let whole = full.drained(rate, Span(steps.iter().sum()));
        let cut = steps.iter().fold(full, |level, step| level.drained(rate, Span(*step)));
        prop_assert_eq!(whole, cut);
    }

    #[test]
    fn rescaling_a_level_frees_no_slots(parts in 0_u64..10_000_000_000, from in 1_u64..90_000, to in 1_u64..90_000) {
        let level = Level { parts, parts_per_slot: from };
        let there = level.rescaled(Decay { slots: 1, period: Span(to) });
        let (was, is) = (u128::from(parts) * u128::from(to), u128::from(there.parts) * u128::from(from));
        prop_assert!(is >= was && is < was + u128::from(from));
        prop_assert!(there.slots() >= level.slots());
    }

    #[test]
    fn slots_are_free_exactly_at_the_predicted_tick(
        capacity in 1_u64..20, rate in 1_u32..5_000, seconds in 1_u64..20, taken in 0_u64..20, wanted in 1_u64..20,
    ) {
        let (taken, wanted) = (taken.min(capacity), wanted.min(capacity));
        let mut limit = Limit::new(limit("api"));
        let rate = decay(rate, seconds);
        limit.bucket = LeakyBucket { level: Level::EMPTY.rescaled(rate).with(taken), at: Tick(100), rate: Some(rate) };
        limit.observed = Observed::of(object(rated(capacity, rate), None));
        let at = limit.free_at(wanted).unwrap();
        prop_assert!(limit.free(at) >= wanted);
        prop_assert!(at == Tick(100) || limit.free(Tick(at.0 - 1)) < wanted);
    }
}

fn object(spec: LimitSpec, level: Option<Level>) -> LimitObject {
    let status = LimitState {
        level,
        ..Default::default()
    };
    LimitObject {
        status: Parsed::Read(status.into()),
        ..server::created(limit("api"), "limit".into(), Version(1), spec)
    }
}

/// The watch may deliver the same status again after the edit. The time before the edit must still
/// be counted at the old rate.
#[test]
fn time_before_a_decay_edit_refills_at_the_old_rate() {
    let level = Level {
        parts: 12_000,
        parts_per_slot: 6_000,
    };
    let version_with = |spec_decay: Decay, batch: &str| {
        let mut object = object(rated(2, spec_decay), Some(level));
        if let Parsed::Read(status) = &mut object.status {
            Arc::make_mut(status).batch = Some(batch.into());
        }
        object
    };
    let mut limit = Limit {
        observed: Observed::of(version_with(decay(1, 6), "before")),
        last_computed: Some(("ours".into(), Tick(1_000))),
        ..Limit::new(limit("api"))
    };
    for (spec_decay, at, left) in [
        (decay(1, 6), 1_100, 12_000),
        // Two seconds at one slot per six seconds refill a third of a slot.
        (decay(3, 10), 3_000, 16_667),
        (decay(3, 10), 3_000, 16_667),
    ] {
        let object = version_with(spec_decay, "ours");
        limit.bucket = limit.bucket_for(&object, Tick(at));
        limit.observed = Observed::of(object);
        assert_eq!(limit.bucket.level.parts, left, "at {at}");
    }
}
