//! The `resume` model: a leader completes a grant that another leader started.
//!
//! Leaders follow the recovery table in docs/internals/design.md 5.1. Some leases of the current
//! attempt are durable. If the remaining leases fit, the leader writes them and opens the gate;
//! otherwise it aborts. Any number of leaders may do this concurrently, and the original leader may
//! resume at any time. Everything else is as in `grant`.

use crate::check::{Configuration, Searched, Size, words};
use crate::grant::{Grant, scope, three_requests, two_requests};
use crate::properties::{FITS, RUN};
use crate::world::{Rules, Wrong};

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let model = |wants, last_attempt, in_flight, wrong| Grant {
        scope: scope(wants, last_attempt, in_flight),
        rules: Rules {
            completes: true,
            wrong,
        },
    };
    let two = two_requests();
    let breaks = |wrong, property, steps| {
        model(two, 2, 3, Some(wrong)).breaks(&words(wrong), property, steps)
    };
    vec![
        model(two, 1, 2, None).holds("two requests", Size::Small),
        model(two, 2, 3, None).holds("two requests, three writes in flight", Size::Large),
        model(three_requests(), 1, 2, None).holds("three requests", Size::Large),
        breaks(Wrong::VoidLeaseCounts, RUN, 18),
        breaks(Wrong::SightOutlivesRaise, RUN, 17),
        breaks(Wrong::RoomNotRecomputed, FITS, 6),
        breaks(Wrong::OpenGateWithoutAttemptTest, RUN, 16),
        breaks(Wrong::RollbackWithoutRaise, RUN, 15),
    ]
}
