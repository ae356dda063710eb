//! Turns cluster state into rows, messages and advice.
//!
//! - [`rows`]: output rows for limits and holders. [`named_slots`]: the state of slot names.
//! - [`mode`]: since when a limit is paused or disabled.
//! - [`holds`]: the user, reason and end time of holds. [`overtaking`]: which later requests can be
//!   granted first.
//! - [`request_status`]: the reason why a request is waiting, consistent across commands.
//! - [`suggest`]: the command that unblocks a request.
//! - [`explain`]: the full explanation of one pod, claim or Job.

pub(crate) mod explain;
pub(crate) mod holds;
pub(crate) mod mode;
pub(crate) mod named_slots;
pub(crate) mod next_run;
mod overdue;
pub(crate) mod overtaking;
pub(crate) mod reapply;
pub(crate) mod request_status;
pub(crate) mod rows;
pub(crate) mod suggest;
