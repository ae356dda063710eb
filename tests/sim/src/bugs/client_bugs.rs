//! Seeded bugs in claim holders: incorrect rules that clients once followed or plausibly could.
//!
//! The controllers are unmodified. The simulation queries each bug by name with
//! [`Simulation::has_bug`](crate::simulation::Simulation::has_bug).

use super::Bug;
use super::mutation::IDENTITY;

const fn client_bug(name: &'static str) -> Bug {
    let mutation = IDENTITY;
    Bug { name, mutation }
}

/// A process treats any existing claim with its session as its own.
pub const SESSION_IS_PROOF: Bug = client_bug("SessionIsProof");
/// A process releases every untracked claim with its session.
pub const STRAYS_ARE_RELEASED: Bug = client_bug("StraysAreReleased");
/// Names and sessions derive from the clock.
pub const NAMES_FROM_THE_CLOCK: Bug = client_bug("NamesFromTheClock");
/// The idle slots of an unresponsive process are released as if it had exited.
pub const SILENCE_IS_EXIT: Bug = client_bug("SilenceIsExit");
/// Clones of a process send identical renewals: consecutive sequence numbers, and nothing else that distinguishes them.
pub const CLONES_RENEW_IDENTICALLY: Bug = client_bug("ClonesRenewIdentically");
/// A renewal does not test the last known sequence number.
pub const RENEWS_UNTESTED: Bug = client_bug("RenewsUntested");
/// A release does not test the last known sequence number.
pub const RELEASES_UNTESTED: Bug = client_bug("ReleasesUntested");

/// A process that takes over a claim reuses the previous holder's token.
pub const TAKEOVER_KEEPS_TOKEN: Bug = client_bug("TakeoverKeepsToken");

/// The bugs in this module.
pub(super) const BUGS: &[Bug] = &[
    SESSION_IS_PROOF,
    STRAYS_ARE_RELEASED,
    NAMES_FROM_THE_CLOCK,
    SILENCE_IS_EXIT,
    CLONES_RENEW_IDENTICALLY,
    RENEWS_UNTESTED,
    RELEASES_UNTESTED,
    TAKEOVER_KEEPS_TOKEN,
];
