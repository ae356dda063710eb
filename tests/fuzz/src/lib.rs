//! Fuzz targets. Each accepts arbitrary bytes and panics if a check fails.
//!
//! | target | covers |
//! |---|---|
//! | [`input`] | every parser of user input: annotations, records, keys, and whole pods, claims, limits and locks |
//! | [`core`] | the ledger, with arbitrarily ordered events and contradictory responses |
//!
//! `cargo fuzz run input` and `cargo fuzz run core` run coverage-guided fuzzing on a nightly
//! toolchain. On stable, `tests/run` runs each target briefly (`tests/fuzz.rs`) with inputs that
//! [`mutate`] derives from valid examples.

pub mod examples;
pub mod mutate;

mod core;
mod input;

pub use core::core;
pub use input::input;
