//! Configurations of the `lease` model: renewals alone, renewals combined with each other event,
//! and every faulty variant.

use super::Event::{Adopt, Copy, Dies, Drift, Force, Linger, Release, Vanish};
use super::properties::{NO_EFFECT, ONE_GUARD};
use super::{Bug, Renewal};
use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::properties::EXCLUSIVE;

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let mut all = protocol();
    all.extend(faulty());
    all
}

fn protocol() -> Vec<Configuration> {
    let model = |hold, in_flight_max, events| Renewal {
        events,
        hold,
        in_flight_max,
        bug: None,
    };

    let small = |name, events| model(2, 2, events).holds(name, Size::Small);
    let large = |name, events| model(2, 2, events).holds(name, Size::Large);
    let longer = |name, events| model(3, 3, events).holds(name, Size::Large);
    let all_ends = "adopted, released, revoked and vanished";
    vec![
        small("renewals", &[]),
        small("releases", &[Release]),
        small("revoked by force", &[Release, Force]),
        small("vanishes", &[Vanish]),
        small("lock delay", &[Linger, Vanish]),
        small("clock drift", &[Drift]),
        small("adopted", &[Adopt]),
        small("adopted after exit", &[Adopt, Dies]),
        model(2, 1, &[Copy, Release]).holds("copied", Size::Small),
        longer("renewals, three in flight", &[]),
        longer("ends, three in flight", &[Release, Force, Vanish]),
        longer("clock drift, three in flight", &[Drift]),
        large("adopted and released", &[Adopt, Release]),
        large("adopted after exit and released", &[Adopt, Dies, Release]),
        large("copied, two in flight", &[Copy, Release]),
        large(all_ends, &[Release, Force, Vanish, Adopt]),
    ]
}

fn faulty() -> Vec<Configuration> {
    let breaks = |property, bug, events, steps| {
        let model = Renewal {
            events,
            hold: 2,
            in_flight_max: 2,
            bug: Some(bug),
        };
        model.breaks(&bug_name(bug), property, steps)
    };

    let breaks_exclusion = |bug, events, steps| breaks(EXCLUSIVE, bug, events, steps);
    vec![
        // Renewals and revocations.
        breaks_exclusion(Bug::FreedDirectly, &[], 7),
        breaks_exclusion(Bug::WallClock, &[], 5),
        breaks_exclusion(Bug::DeadlineFromResponse, &[], 9),
        breaks_exclusion(Bug::RenewsARevokedClaim, &[Force], 8),
        breaks_exclusion(Bug::SeqDecreases, &[], 12),
        breaks_exclusion(Bug::SameSeqAgain, &[], 11),
        breaks_exclusion(Bug::RevokeWithoutSeqTest, &[], 9),
        breaks_exclusion(Bug::NoGap, &[Drift], 5),
        // Releases, forced revocations, deletions and the lock delay.
        breaks_exclusion(Bug::HoldsUntilReleaseAcknowledged, &[Release], 3),
        breaks_exclusion(Bug::ForcedRevocationFreesImmediately, &[Release, Force], 3),
        breaks_exclusion(Bug::DeletedClaimFreesImmediately, &[Vanish], 3),
        breaks_exclusion(Bug::DeletedClaimFreesByLastObservation, &[Vanish], 9),
        breaks(NO_EFFECT, Bug::NoLockDelay, &[Linger], 7),
        breaks(
            NO_EFFECT,
            Bug::NoLockDelayAfterVanishing,
            &[Linger, Vanish],
            6,
        ),
        // Session swaps, by which a second guard adopts the claim.
        breaks(ONE_GUARD, Bug::AdopterHoldsImmediately, &[Adopt], 4),
        breaks_exclusion(Bug::SwapWithoutNewSeq, &[Adopt, Dies], 10),
        breaks_exclusion(Bug::SwapWithoutSeqTest, &[Adopt, Dies], 13),
        breaks_exclusion(Bug::SwapWithoutReleaseTest, &[Adopt, Dies, Release], 7),
        breaks_exclusion(Bug::AdopterReleasesTooEarly, &[Adopt, Release], 7),
        breaks_exclusion(Bug::ReleaseWithoutSessionTest, &[Adopt, Release], 12),
        breaks(ONE_GUARD, Bug::RenewWithoutSessionTest, &[Adopt], 13),
        // Two copies of one machine.
        breaks(ONE_GUARD, Bug::CopiesUseSameSeq, &[Copy], 8),
        breaks(ONE_GUARD, Bug::CopyRenewsWithoutSeqTest, &[Copy], 9),
        breaks_exclusion(Bug::CopyReleasesWithoutSeqTest, &[Copy, Release], 9),
    ]
}
