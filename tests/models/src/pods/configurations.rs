//! Configurations of the `pods` model: pairwise feature combinations and every faulty variant.

use super::{Budget, Pods, Wrong};
use crate::check::{Configuration, Searched, Size, words};
use crate::leases::Set;
use crate::properties::RUN;

/// Two leaders, attempts up to 2, the policies in force.
fn pods(asks: [&[usize]; 3], budget: Budget) -> Pods {
    Pods {
        asks: asks.map(Set::of),
        late: Set::default(),
        leaders: 2,
        last_attempt: 2,
        budget,
        recreated: 0,
        edits_raise: true,
        wrong: None,
    }
}

const NOTHING: Budget = Budget::new(0, 0, 0, 0);
const EDITS: Budget = Budget::new(2, 0, 0, 0);
const FLIPS: Budget = Budget::new(0, 2, 0, 0);
const RECREATION: Budget = Budget::new(0, 0, 1, 0);
const FORGERY: Budget = Budget::new(0, 0, 0, 1);

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let mut all = protocol();
    all.extend(wrong());
    all
}

fn protocol() -> Vec<Configuration> {
    let small = |name, model: Pods| model.holds(name, Size::Small);
    let large = |name, model: Pods| model.holds(name, Size::Large);
    let two = |budget| pods([&[0, 1], &[0], &[]], budget);
    let edits = || pods([&[0], &[0, 1], &[]], EDITS);
    let without_policy = Pods {
        edits_raise: false,
        ..edits()
    };
    let second_limit = Pods {
        recreated: 1,
        ..pods([&[0, 1], &[1], &[]], EDITS + RECREATION)
    };
    let late = Pods {
        late: Set::of(&[1, 2]),
        ..pods([&[0], &[0], &[0]], FLIPS)
    };
    let three_leaders = Pods {
        leaders: 3,
        ..two(RECREATION)
    };
    vec![
        small("aborts", pods([&[0, 1], &[1], &[]], NOTHING)),
        small("edits", edits()),
        small("edits without the policy", without_policy),
        small("modes", pods([&[0], &[0], &[]], FLIPS)),
        small("re-creation", two(RECREATION)),
        large("three aborts", pods([&[0, 1], &[1], &[1]], NOTHING)),
        large("three edits", pods([&[0, 1], &[1], &[0]], EDITS)),
        large("three modes", pods([&[0], &[0], &[0, 1]], FLIPS)),
        pods([&[0, 1], &[0], &[0]], RECREATION + RECREATION)
            .holds("three re-creations", Size::Large),
        large("edits and re-creation", second_limit),
        large("modes and re-creation", two(FLIPS + RECREATION)),
        large("edits and modes", two(EDITS + FLIPS)),
        two(EDITS + FLIPS + RECREATION).holds("edits, modes and re-creation", Size::Large),
        large("created late", late),
        large("three leaders", three_leaders),
    ]
}

fn wrong() -> Vec<Configuration> {
    let breaks = |wrong, mut model: Pods, steps| {
        model.wrong = Some(wrong);
        model.breaks(&words(wrong), RUN, steps)
    };
    let one_limit = |budget| pods([&[0], &[0], &[]], budget);
    let aborts = pods([&[0, 1], &[1], &[]], NOTHING);
    let without_policy = Pods {
        edits_raise: false,
        ..pods([&[0], &[1], &[]], EDITS)
    };
    let edited_back = Pods {
        edits_raise: false,
        recreated: 1,
        ..pods([&[0, 1], &[1], &[]], EDITS + RECREATION)
    };
    let more_attempts = Pods {
        last_attempt: 3,
        ..one_limit(FLIPS + RECREATION)
    };
    let late = Pods {
        late: Set::of(&[1]),
        ..one_limit(FLIPS)
    };
    vec![
        breaks(Wrong::AbortWithoutGateTest, aborts, 11),
        breaks(Wrong::RecountWithoutGateTest, one_limit(RECREATION), 13),
        breaks(Wrong::ZombieLeaseSatisfiesAdoption, one_limit(FLIPS), 18),
        breaks(Wrong::OpenGateWithoutAnnotationTest, without_policy, 7),
        breaks(Wrong::OpenGateWithoutAttemptTest, one_limit(NOTHING), 10),
        breaks(Wrong::AttemptUnguarded, one_limit(RECREATION + FORGERY), 11),
        edited_back.breaks("edited away, fenced, edited back", RUN, 13),
        breaks(Wrong::DisabledUnmarked, one_limit(FLIPS), 8),
        breaks(Wrong::RecountOutlivesDisabled, more_attempts, 12),
        breaks(Wrong::OpenFromCache, late, 11),
        breaks(Wrong::RecountByWaiting, one_limit(RECREATION), 9),
        breaks(Wrong::NoRecount, one_limit(RECREATION), 7),
        breaks(Wrong::NoAdoption, one_limit(RECREATION), 10),
    ]
}
