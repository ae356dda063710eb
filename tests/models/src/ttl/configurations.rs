//! Configurations of the `ttl` model: the correct protocol and every faulty variant.

use super::{Ttl, Wrong};
use crate::check::{Configuration, Searched, Size, words};
use crate::properties::BELIEVES;

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let breaks = |wrong, steps| {
        let model = Ttl { wrong: Some(wrong) };
        model.breaks(&words(wrong), BELIEVES, steps)
    };
    vec![
        Ttl { wrong: None }.holds("first deadline", Size::Small),
        breaks(Wrong::DeadlineFromSight, 17),
        breaks(Wrong::DeadlineFromAnswer, 18),
        breaks(Wrong::DeadlineFromSecondCreate, 16),
        breaks(Wrong::NoRenewFirst, 15),
        breaks(Wrong::HandedOverUnanswered, 16),
        breaks(Wrong::NoGap, 15),
        breaks(Wrong::WaitedFromAnswer, 16),
        breaks(Wrong::WaitingUntilOpened, 15),
        breaks(Wrong::LapsesByWatch, 14),
        breaks(Wrong::WaitingByStamp, 13),
        breaks(Wrong::WaitedFromSwap, 16),
    ]
}
