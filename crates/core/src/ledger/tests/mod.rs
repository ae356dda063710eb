//! Directed tests of the whole ledger against the in-memory cluster of [`crate::testing`].

mod bounds;
mod claim_ends;
mod claims;
mod copies;
mod cost;
mod downtime;
mod fair_sharing;
mod fault_isolation;
mod foreign_leases;
mod history;
mod holds;
mod isolation;
mod leadership;
mod lists;
mod loop_guard;
mod named_slots;
mod only_latest;
mod prefect_parity;
mod priority;
mod reuse;
mod services;
mod shares;
mod startup;
mod stuck_holders;
mod terminating;
mod wait_events;
