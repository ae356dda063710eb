//! End-to-end controller scenarios, from the user's point of view.
//!
//! Each scenario uses one or two namespaces, is written with the helpers in `support`, and finishes
//! by verifying the invariants.

mod bad_input;
mod bad_status;
mod changes;
mod claims;
mod claims_expiry;
mod claims_many;
mod claims_targets;
mod claims_timestamps;
mod claims_until;
mod denied;
mod event_order;
mod families;
mod family_limits;
mod fault_isolation;
mod golden;
mod history_lines;
mod incarnations;
mod jobs;
mod latest;
mod locks;
mod manual_edits;
mod named_slots;
mod named_slots_changes;
mod namespaces;
mod never_ran;
mod no_node;
mod observability;
mod order;
mod past_admission;
mod proof;
mod random;
mod rates;
mod reference_model;
mod startup;
mod termination;
mod timeouts;
mod unguarded;
mod workers;
mod writes;
