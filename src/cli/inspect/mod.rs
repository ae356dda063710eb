//! The commands that read limits and requests once, and print them.

pub(crate) mod get;
pub(crate) mod holders;
pub(crate) mod limits;
pub(crate) mod queue;
pub(crate) mod why;
