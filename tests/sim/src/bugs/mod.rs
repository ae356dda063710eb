//! Mutation testing: seeded bugs that show the checks can fail.
//!
//! A buggy controller is the released controller behind a transport that alters its traffic, so
//! each bug is a small [`Mutation`] value. Bugs are grouped by what they alter: [`observed`] for
//! the objects a controller observes, [`sent`] for its writes, and [`responses`] for the responses
//! it receives. [`client_bugs`] has bugs in claim holders.
//!
//! `tests/sim/bugs.txt` describes each bug and the seeds or directed run that catch it (see
//! [`list`]). It also lists bugs that can exist only inside the core, each with a directed test
//! that failed with the bug. `tests/bugs.rs` verifies the whole list, and
//! `cargo run -p sluice-sim -- bugs` prints it.

mod answered;
pub mod catch;
pub mod habits;
mod liar;
mod lie;
pub mod list;
mod memory;
mod sent;
mod shown;

pub use self::liar::FaultyTransport;
use self::lie::Mutation;

/// A seeded bug.
pub struct Bug {
    /// Its name in `tests/sim/bugs.txt`.
    pub name: &'static str,
    mutation: Mutation,
}

impl std::fmt::Debug for Bug {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.name)
    }
}

/// All bugs that a transport or a process with a claim can cause.
pub fn all() -> impl Iterator<Item = &'static Bug> {
    let of_controllers = shown::BUGS.iter().chain(sent::BUGS).chain(answered::BUGS);
    of_controllers.chain(habits::BUGS)
}

/// The bug of this name, unless only the core itself can have it.
pub fn named(name: &str) -> Option<&'static Bug> {
    all().find(|bug| bug.name == name)
}
