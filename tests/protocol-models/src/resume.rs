//! The `resume` model: a leader completes a grant that another leader started.
//!
//! Leaders follow the recovery table in docs/internals/design.md 5.1. Some leases of the current
//! attempt are durable. If the remaining leases fit, the leader writes them and opens the gate;
//! otherwise it aborts. Any number of leaders may do this concurrently, and the original leader may
//! resume at any time. Everything else is as in `grant`.

use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::cluster::{Bug, Rules};
use crate::grant::{Grant, scope, three_requests, two_requests};
use crate::properties::{FITS, RUN};

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let model = |wants, last_attempt, in_flight_max, bug| Grant {
        scope: scope(wants, last_attempt, in_flight_max),
        rules: Rules {
            completes: true,
            bug,
        },
    };
    let two = two_requests();
    let breaks =
        |bug, property, steps| model(two, 2, 3, Some(bug)).breaks(&bug_name(bug), property, steps);
    vec![
        model(two, 1, 2, None).holds("two requests", Size::Small),
        model(two, 2, 3, None).holds("two requests, three writes in flight", Size::Large),
        model(three_requests(), 1, 2, None).holds("three requests", Size::Large),
        breaks(Bug::VoidLeaseCounts, RUN, 18),
        breaks(Bug::ObservationOutlivesRaise, RUN, 17),
        breaks(Bug::CapacityNotRechecked, FITS, 6),
        breaks(Bug::OpenGateWithoutAttemptTest, RUN, 16),
        breaks(Bug::RollbackWithoutRaise, RUN, 15),
    ]
}
