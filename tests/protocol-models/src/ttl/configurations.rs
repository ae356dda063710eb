//! Configurations of the `ttl` model: the correct protocol and every faulty variant.

use super::{Bug, Ttl};
use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::properties::EXCLUSIVE;

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let breaks = |bug, steps| {
        let model = Ttl { bug: Some(bug) };
        model.breaks(&bug_name(bug), EXCLUSIVE, steps)
    };
    vec![
        Ttl { bug: None }.holds("first deadline", Size::Small),
        breaks(Bug::DeadlineFromObservation, 17),
        breaks(Bug::DeadlineFromResponse, 18),
        breaks(Bug::DeadlineFromSecondCreate, 16),
        breaks(Bug::NoRenewFirst, 15),
        breaks(Bug::HandedOverUnacknowledged, 16),
        breaks(Bug::NoGap, 15),
        breaks(Bug::WaitedFromResponse, 16),
        breaks(Bug::WaitingUntilOpened, 15),
        breaks(Bug::LapsesByWatch, 14),
        breaks(Bug::WaitingByTimestamp, 13),
        breaks(Bug::WaitedFromSwap, 16),
    ]
}
