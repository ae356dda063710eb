//! Exhaustive model checking of Sluice's protocol on small instances.
//!
//! Each model specifies, in a few hundred lines, the possible actions of leaders, users and the API
//! server. The search explores every interleaving and checks the invariants in
//! docs/internals/design.md 5.2. To show that it can fail, each model also has variants with one
//! deliberately broken rule. These must fail in exactly the number of steps listed in
//! configurations.tsv.
//!
//! This crate shares no code with the ledger and never runs it. It verifies the design, using the
//! code's terminology (lease, attempt, gate, raise, recount, open). The ledger's tests and the
//! simulation verify that the code implements the design.
//!
//! `tests/run --test protocol-models` runs all small configurations.
//! `cargo run --release -p sluice-protocol-models` can run any configuration.

mod check;
mod cluster;
mod copies;
mod election;
mod grant;
mod holders;
mod jobs;
mod leader;
mod lease;
mod leases;
mod names;
mod pods;
mod properties;
mod recreate;
mod resume;
mod reuse;
mod ttl;

pub use check::{
    Configuration, Counterexample, Expected, LARGE_STATES_MAX, Report, SMALL_STATES_MAX, Size,
    format_trace,
};

/// Every configuration of every model.
pub fn configurations() -> Vec<Configuration> {
    let models = [
        ("grant", grant::configurations()),
        ("resume", resume::configurations()),
        ("recreate", recreate::configurations()),
        ("pods", pods::configurations()),
        ("election", election::configurations()),
        ("lease", lease::configurations()),
        ("ttl", ttl::configurations()),
        ("names", names::configurations()),
        ("reuse", reuse::configurations()),
        ("copies", copies::configurations()),
        ("holders", holders::configurations()),
        ("jobs", jobs::configurations()),
    ];
    let named = models.into_iter().flat_map(|(model, all)| {
        all.into_iter().map(move |mut it| {
            it.name = format!("{model}/{}", it.name);
            it
        })
    });
    named.collect()
}
