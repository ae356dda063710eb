//! Turns cluster state into rows, messages and advice.
//!
//! - [`rows`]: output rows for limits and holders. [`named_slots`]: the state of slot names.
//! - [`mode`]: since when a limit is paused or disabled.
//! - [`holds`]: the user, reason and end time of holds. [`overtaking`]: which later requests can be
//!   granted first.
//! - [`request_status`]: the reason why a request is waiting, consistent across commands.
//! - [`suggest`]: the command that unblocks a request.
//! - [`explain`]: the full explanation of one pod, claim or Job.

pub(in crate::cli) mod explain;
pub(in crate::cli) mod holds;
pub(in crate::cli) mod mode;
pub(in crate::cli) mod named_slots;
mod overdue;
pub(in crate::cli) mod overtaking;
pub(in crate::cli) mod reapply;
pub(in crate::cli) mod request_status;
pub(in crate::cli) mod rows;
pub(in crate::cli) mod suggest;
