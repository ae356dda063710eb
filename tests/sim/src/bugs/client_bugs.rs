//! Seeded bugs in claim holders: incorrect rules that clients once followed or plausibly could.
//!
//! The controllers are unmodified. The world queries each bug by name with
//! [`World::has_bug`](crate::world::World::has_bug).

use super::Bug;
use super::mutation::IDENTITY;

const fn habit(name: &'static str) -> Bug {
    let mutation = IDENTITY;
    Bug { name, mutation }
}

/// A claim that exists with the session of a process counts as its own.
pub const SESSION_IS_PROOF: Bug = habit("SessionIsProof");
/// A process releases each claim of its session that it does not follow.
pub const STRAYS_ARE_RELEASED: Bug = habit("StraysAreReleased");
/// Names and sessions come from the clock.
pub const NAMES_FROM_THE_CLOCK: Bug = habit("NamesFromTheClock");
/// The slots that a silent process keeps are released for it, as if it had ended.
pub const SILENCE_IS_END: Bug = habit("SilenceIsEnd");
/// Copies of a process send the same renewals: their numbers rise by one, and nothing else tells them apart.
pub const COPIES_COUNT_ALIKE: Bug = habit("CopiesCountAlike");
/// A renewal does not test the last number that its process knows.
pub const RENEWS_UNTESTED: Bug = habit("RenewsUntested");
/// A release does not test the last number that its process knows.
pub const RELEASES_UNTESTED: Bug = habit("ReleasesUntested");

/// A process that takes a claim over has the token of the holder before it.
pub const TAKEOVER_KEEPS_TOKEN: Bug = habit("TakeoverKeepsToken");

/// All bugs of this file.
pub(super) const BUGS: &[Bug] = &[
    SESSION_IS_PROOF,
    STRAYS_ARE_RELEASED,
    NAMES_FROM_THE_CLOCK,
    SILENCE_IS_END,
    COPIES_COUNT_ALIKE,
    RENEWS_UNTESTED,
    RELEASES_UNTESTED,
    TAKEOVER_KEEPS_TOKEN,
];
