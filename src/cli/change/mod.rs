//! The commands that change a limit, a lock or a holder.

pub(crate) mod create;
pub(crate) mod pause;
pub(crate) mod quarantine;
pub(crate) mod release;
pub(crate) mod report;
pub(crate) mod set;
pub(crate) mod unsupported;
