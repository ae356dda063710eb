//! Configurations of the `lease` model: renewals alone, renewals combined with each other event,
//! and every faulty variant.

use super::Also::{Adopt, Copy, Dies, Drift, Force, Linger, Release, Vanish};
use super::properties::{NO_EFFECT, ONE_GUARD};
use super::{Renewal, Wrong};
use crate::check::{Configuration, Searched, Size, words};
use crate::properties::BELIEVES;

/// All configurations of this model.
pub(crate) fn configurations() -> Vec<Configuration> {
    let mut all = protocol();
    all.extend(wrong());
    all
}

fn protocol() -> Vec<Configuration> {
    let model = |hold, in_flight, also| Renewal {
        also,
        hold,
        in_flight,
        wrong: None,
    };
    let small = |name, also| model(2, 2, also).holds(name, Size::Small);
    let large = |name, also| model(2, 2, also).holds(name, Size::Large);
    let longer = |name, also| model(3, 3, also).holds(name, Size::Large);
    let all_ends = "adopted, released, revoked and vanished";
    vec![
        small("renewals", &[]),
        small("releases", &[Release]),
        small("revoked by force", &[Release, Force]),
        small("vanishes", &[Vanish]),
        small("lock delay", &[Linger, Vanish]),
        small("clocks of other rates", &[Drift]),
        small("adopted", &[Adopt]),
        small("adopted from the dead", &[Adopt, Dies]),
        model(2, 1, &[Copy, Release]).holds("copied", Size::Small),
        longer("renewals, three in flight", &[]),
        longer("ends, three in flight", &[Release, Force, Vanish]),
        longer("clocks of other rates, three in flight", &[Drift]),
        large("adopted and released", &[Adopt, Release]),
        large(
            "adopted from the dead and released",
            &[Adopt, Dies, Release],
        ),
        large("copied, two in flight", &[Copy, Release]),
        large(all_ends, &[Release, Force, Vanish, Adopt]),
    ]
}

fn wrong() -> Vec<Configuration> {
    let breaks = |property, wrong, also, steps| {
        let model = Renewal {
            also,
            hold: 2,
            in_flight: 2,
            wrong: Some(wrong),
        };
        model.breaks(&words(wrong), property, steps)
    };
    let believes = |wrong, also, steps| breaks(BELIEVES, wrong, also, steps);
    vec![
        // Renewals and revokes.
        believes(Wrong::FreedDirectly, &[], 7),
        believes(Wrong::WallClock, &[], 5),
        believes(Wrong::DeadlineFromAnswer, &[], 9),
        believes(Wrong::RenewsARevokedClaim, &[Force], 8),
        believes(Wrong::SeqFalls, &[], 12),
        believes(Wrong::SameSeqAgain, &[], 11),
        believes(Wrong::RevokeWithoutSeqTest, &[], 9),
        believes(Wrong::NoGap, &[Drift], 5),
        // Ends other than expiry, and the lock delay.
        believes(Wrong::BelievesUntilReleased, &[Release], 3),
        believes(Wrong::RevokeByForceFreesAtOnce, &[Release, Force], 3),
        believes(Wrong::VanishedClaimFreesAtOnce, &[Vanish], 3),
        believes(Wrong::VanishedClaimFreesByLastSight, &[Vanish], 9),
        breaks(NO_EFFECT, Wrong::NoLockDelay, &[Linger], 7),
        breaks(
            NO_EFFECT,
            Wrong::NoLockDelayAfterVanishing,
            &[Linger, Vanish],
            6,
        ),
        // The swap of a session, by which a second guard adopts the claim.
        breaks(ONE_GUARD, Wrong::AdopterBelievesAtOnce, &[Adopt], 4),
        believes(Wrong::SwapWithoutNewSeq, &[Adopt, Dies], 10),
        believes(Wrong::SwapWithoutSeqTest, &[Adopt, Dies], 13),
        believes(Wrong::SwapWithoutReleaseTest, &[Adopt, Dies, Release], 7),
        believes(Wrong::AdopterReleasesTooEarly, &[Adopt, Release], 7),
        believes(Wrong::ReleaseWithoutSessionTest, &[Adopt, Release], 12),
        breaks(ONE_GUARD, Wrong::RenewWithoutSessionTest, &[Adopt], 13),
        // Two copies of one machine.
        breaks(ONE_GUARD, Wrong::CopiesCountAlike, &[Copy], 8),
        breaks(ONE_GUARD, Wrong::CopyRenewsWithoutSeqTest, &[Copy], 9),
        believes(Wrong::CopyReleasesWithoutSeqTest, &[Copy, Release], 9),
    ]
}
