//! Configurations of the `pods` model: pairwise feature combinations and every faulty variant.

use super::{Budget, Bug, Pods};
use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::leases::Set;
use crate::properties::RUN;

/// Two leaders, attempts up to 2, the policies in force.
fn pods(wants: [&[usize]; 3], budget: Budget) -> Pods {
    Pods {
        wants: wants.map(Set::of),
        late: Set::default(),
        leaders: 2,
        last_attempt: 2,
        budget,
        recreated: 0,
        edits_raise: true,
        bug: None,
    }
}

const NO_ACTIONS: Budget = Budget::new(0, 0, 0, 0);
const EDITS: Budget = Budget::new(2, 0, 0, 0);
const FLIPS: Budget = Budget::new(0, 2, 0, 0);
const RECREATION: Budget = Budget::new(0, 0, 1, 0);
const FORGERY: Budget = Budget::new(0, 0, 0, 1);

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let mut all = protocol();
    all.extend(faulty());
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
        small("aborts", pods([&[0, 1], &[1], &[]], NO_ACTIONS)),
        small("edits", edits()),
        small("edits without the policy", without_policy),
        small("modes", pods([&[0], &[0], &[]], FLIPS)),
        small("re-creation", two(RECREATION)),
        large("three aborts", pods([&[0, 1], &[1], &[1]], NO_ACTIONS)),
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

fn faulty() -> Vec<Configuration> {
    let breaks = |bug, mut model: Pods, steps| {
        model.bug = Some(bug);
        model.breaks(&bug_name(bug), RUN, steps)
    };

    let one_limit = |budget| pods([&[0], &[0], &[]], budget);
    let aborts = pods([&[0, 1], &[1], &[]], NO_ACTIONS);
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
        breaks(Bug::AbortWithoutGateTest, aborts, 11),
        breaks(Bug::RecountWithoutGateTest, one_limit(RECREATION), 13),
        breaks(Bug::ZombieLeaseSatisfiesAdoption, one_limit(FLIPS), 18),
        breaks(Bug::OpenGateWithoutAnnotationTest, without_policy, 7),
        breaks(Bug::OpenGateWithoutAttemptTest, one_limit(NO_ACTIONS), 10),
        breaks(Bug::AttemptUnguarded, one_limit(RECREATION + FORGERY), 11),
        edited_back.breaks("edited away, fenced, edited back", RUN, 13),
        breaks(Bug::DisabledUnmarked, one_limit(FLIPS), 8),
        breaks(Bug::RecountOutlivesDisabled, more_attempts, 12),
        breaks(Bug::OpenFromCache, late, 11),
        breaks(Bug::RecountByWaiting, one_limit(RECREATION), 9),
        breaks(Bug::NoRecount, one_limit(RECREATION), 7),
        breaks(Bug::NoAdoption, one_limit(RECREATION), 10),
    ]
}
