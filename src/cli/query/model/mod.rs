//! The values that commands share, and pure functions on them. No I/O.
//!
//! - [`request`]: a parsed pod, claim or Job. [`workload`]: the owners of pods.
//! - [`diagnosis`]: the layout of an explanation.
//! - [`health`]: the problem of a holder that has terminated, cannot start, or is on a node that is
//!   not ready. [`stall_remedy`]: how to free its slots.
//! - [`leases`]: the holders and the usage of a limit or lock.
//! - [`visibility`]: the data that the user does not have permission to read.

pub(crate) mod diagnosis;
pub(crate) mod health;
pub(crate) mod leases;
pub(crate) mod request;
pub(crate) mod stall_remedy;
pub(crate) mod visibility;
pub(crate) mod workload;
