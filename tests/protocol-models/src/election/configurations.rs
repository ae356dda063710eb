//! Configurations of the `election` model: with and without Lease deletion, and every faulty
//! variant.
//!
//! One variant is the actual rule from docs/internals/design.md 3, whose guarantee is weaker after
//! the Lease is deleted.

use super::{Bug, DEPOSED, Election, NOT_STUCK, ONE_WRITER, RAISES_OWN};
use crate::check::{Checkable, Configuration, Size, bug_name};

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let model = |candidates, terms_max, deletions| Election {
        candidates,
        terms_max,
        epochs_max: terms_max + 2,
        deletions,
        clock_floor: false,
        checks_deposed: deletions == 0,
        bug: None,
    };

    let with_clock = |candidates, terms_max, deletions| Election {
        clock_floor: true,
        checks_deposed: true,
        ..model(candidates, terms_max, deletions)
    };

    let variant = |bug, deletions| Election {
        bug,
        checks_deposed: true,
        ..model(2, 3, deletions)
    };

    let breaks = |bug, deletions, property, steps| {
        variant(Some(bug), deletions).breaks(&bug_name(bug), property, steps)
    };

    let clock = "Lease deleted, epochs above the clock";
    let hole = "an epoch that no status has is lost with the Lease";
    vec![
        model(2, 3, 0).holds("two candidates", Size::Small),
        model(2, 3, 1).holds("two candidates, Lease deleted", Size::Small),
        with_clock(2, 3, 1).holds(&format!("two candidates, {clock}"), Size::Small),
        model(3, 5, 0).holds("three candidates", Size::Large),
        model(3, 4, 2).holds("three candidates, Lease deleted", Size::Large),
        with_clock(3, 4, 2).holds(&format!("three candidates, {clock}"), Size::Large),
        variant(None, 1).breaks(hole, DEPOSED, 15),
        breaks(Bug::NoEpochRule, 0, DEPOSED, 10),
        breaks(Bug::EqualEpochPasses, 1, ONE_WRITER, 11),
        breaks(Bug::EpochNotWritten, 0, DEPOSED, 10),
        breaks(Bug::RaiseUnconditionally, 1, RAISES_OWN, 18),
        breaks(Bug::RaiseThoughDeposed, 0, RAISES_OWN, 13),
        breaks(Bug::EpochOfLeaseAlone, 1, NOT_STUCK, 12),
    ]
}
