//! The simulation's integration tests.
#![cfg(test)]

mod bugs;
mod fleet;
mod history;
mod seeds;
