//! The SDK on the real control plane, with the real controller.
//!
//! Each test has a namespace and a controller of its own. [`stage`] makes clients. [`faulty`] is a store around the real one
//! that loses answers and counts calls. [`beliefs`] records who believed to hold slots, and when.

mod basics;
mod beliefs;
mod bursts;
mod crowd;
mod dropping;
mod ended;
mod ending;
mod faulty;
mod identity;
mod ids;
mod killed;
mod losing;
mod partition;
mod pods;
mod refusals;
mod reuse;
mod reuse_rate;
mod shared;
mod stage;
