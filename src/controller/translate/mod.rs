//! Pure conversions between API objects and the ledger's plain data.
//!
//! A parse failure becomes a message for the user, never an error that stops the controller.
//! Covered by round-trip tests here, and against real API server output in `tests/it`.

mod action;
mod claim;
pub(crate) mod event;
mod job;
mod limit;
pub(crate) mod owner;
mod parse_guard;
mod patch;
mod pod;
mod pod_stall;
mod pod_termination;
mod pod_wire;
mod status;
mod worker_limit;

pub use action::request_patch;
pub use claim::claim;
#[cfg(feature = "cli")]
pub(crate) use job::ExternalController;
pub use job::{JobWire, LeftAlone, job};
#[cfg(feature = "cli")]
pub(crate) use limit::RELEASES_MAX;
pub(crate) use limit::label_map;
pub use limit::limit;
pub(crate) use limit::{LimitWire, limit_of};
#[cfg(feature = "cli")]
pub(crate) use parse_guard::MetaWire;
pub(crate) use parse_guard::{MetaOnly, ParseGuard, Wire};
pub(crate) use patch::{add, metadata_path, remove};
pub use pod::pod;
#[cfg(feature = "cli")]
pub(crate) use pod::{amount, effective_priority};
pub(crate) use pod::{has_request, is_managed};
#[cfg(feature = "cli")]
pub(crate) use pod_wire::PodStatusWire;
pub use pod_wire::PodWire;
pub use status::{status_json, status_patch, words_patch};
pub use worker_limit::{child_manifest, child_patch, spec_json};

#[cfg(test)]
mod condition_tests;
#[cfg(test)]
mod earlier_tests;
#[cfg(test)]
mod format_tests;
#[cfg(test)]
mod kubelet_tests;
#[cfg(test)]
mod slot_name_tests;
