//! Disaster recovery tests: one for each section of `docs/runbook.md`, checking the condition,
//! event and metric that report the failure. Lease deletion is tested in `election`.

mod crds;
mod limits;
mod named_slots;
mod quarantine;
mod reinstall;
mod restore;
