//! Converts API specs to the ledger's plain data, for the operator and for embedded clients.
//!
//! No I/O and no panics: an invalid value becomes an error message. Covered by the round-trip tests
//! of `controller/translate` and by the tests of embedded clients.

mod claim;
mod limit;

pub use claim::{
    claim_grant, claim_mentions, claim_view, claim_wants, extend_view, limit_reference, seconds,
    wants_of,
};
pub use limit::{
    api_decay, api_slot_names, decay, limit_spec, lock_spec, slot_names, with_startup,
    with_terminating_timeout,
};
