//! The simulation's integration tests. They share one binary because the comparisons with a real
//! server spend most of their time waiting.
#![cfg(test)]

mod bugs;
mod contract;
mod fleet;
mod history;
mod seeds;
