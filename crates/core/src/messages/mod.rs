//! User-facing text of the ledger: causes, conditions and events.
//!
//! These modules format facts that the caller supplies. They make no decisions and have no access
//! to limits or requests.

mod cause;
mod condition_names;
mod conditions;
mod events;
mod holders;
mod long_running;
mod manual;
mod named_slots;
mod overtaking;
mod pause;
mod reason;
mod request_status;
mod retained_workers;
mod stall;
mod text;
mod waiting;

pub use cause::{Cause, does_not_exist, was_deleted};
pub(crate) use condition_names::SATURATED;
pub use condition_names::{CONDITION_REASONS, CONDITION_TYPES};
pub(crate) use conditions::{
    ConditionInputs, Conditions, Quarantine, describe, describe_quarantine,
};
pub(crate) use events::EventMessage;
pub(crate) use holders::{DeletedPod, HolderDetails, HolderNotice, Holders, request_name};
pub(crate) use long_running::LongRunningWorkload;
pub use long_running::{BlockingServices, OldPods};
pub use manual::manual;
pub(crate) use named_slots::{NameConflict, names_suffix};
pub(crate) use overtaking::Protection;
pub use overtaking::{Overtakers, Overtaking};
pub(crate) use pause::{how_to_resume, reason_suffix};
pub use reason::{Reason, RequestPhase};
pub use request_status::{NO_PODS, RequestStatus, is_missing, unread};
pub(crate) use retained_workers::{RetainedState, retained_workers};
pub use stall::StallLocation;
pub use waiting::other_kind_exists;
pub(crate) use waiting::{
    Ahead, WaitContext, WaitMessage, explain, in_namespace, misspelt, not_per_worker, other_kind,
    own_maximum, timed_out, too_large,
};
