//! The kinds of events in the hash of a trace.

pub(super) const REPLICA: u64 = 1;
pub(super) const WATCH: u64 = 2;
pub(super) const REQUEST: u64 = 3;
pub(super) const LATE_REQUEST: u64 = 4;
pub(super) const RESPONSE: u64 = 5;
pub(super) const NODE: u64 = 6;
pub(super) const USER: u64 = 7;
pub(super) const FAULT: u64 = 8;
pub(super) const TENANT: u64 = 12;
/// Added to the kind of a request or response if it is a holder's.
pub(super) const HOLDER_OFFSET: u64 = 6;
