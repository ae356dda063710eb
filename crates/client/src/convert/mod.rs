//! Converts API specs to the ledger's plain data, for the operator and for embedded clients.
//!
//! No I/O and no panics: an invalid value becomes an error message. Covered by the round-trip tests
//! of `controller/translate` and by the tests of embedded clients.

mod claim;
mod limit;

use jiff::Timestamp;
use sluice_core::Micros;

pub use claim::{
    api_via, claim_grant, claim_mentions, claim_view, claim_wants, limit_reference, seconds,
    wants_of,
};
pub use limit::{api_decay, api_slot_names, decay, limit_spec, lock_spec, slot_names};

/// Converts a time of the ledger. One after the year 9999 becomes the last valid time.
pub fn timestamp(time: Micros) -> Timestamp {
    let micros = i64::try_from(time.0).unwrap_or(i64::MAX);
    Timestamp::from_microsecond(micros).unwrap_or(Timestamp::MAX)
}
