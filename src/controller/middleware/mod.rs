//! Transport middleware, which every write passes through.

pub(super) mod faults;
mod intercepted;
pub(super) mod leader_only;
