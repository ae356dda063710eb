//! Versioning of the status format. The `schema` field lets an older Sluice detect a status that it
//! cannot read.
//!
//! Each status is written with the lowest schema version that can represent it. An older Sluice
//! therefore quarantines only the limits that use a new feature, and keeps serving the others. See
//! "Formats" in docs/internals/design.md for the compatibility rules.
//! `controller/translate/format_tests.rs` tests against the first version's parser.

use super::bounds::STATUS_SCHEMA;
use super::ids::HolderKind;
use super::limit_object::LimitState;

/// The initial schema version.
const FIRST: i64 = 1;
/// The schema version that added whole Jobs as holders.
const JOBS: i64 = 2;
/// The schema version that added slot names. Only named limits use it.
pub const NAMES_SCHEMA: i64 = 3;

impl LimitState {
    /// Returns the lowest schema version that can represent this status. Content that no existing
    /// version can represent needs a new number here, and a higher [`STATUS_SCHEMA`].
    ///
    /// A status never leaves [`NAMES_SCHEMA`]: after older CRDs have pruned the names, the version
    /// is the only evidence that the limit had any.
    pub fn format(&self) -> i64 {
        if self.schema == NAMES_SCHEMA || self.entries().any(|lease| lease.slot_names.is_some()) {
            NAMES_SCHEMA
        } else if self.entries().any(|lease| lease.kind == HolderKind::Job) {
            JOBS
        } else {
            FIRST
        }
    }

    /// Returns `true` if the status has a schema version that this code does not support.
    pub(crate) fn has_newer_schema(&self) -> bool {
        self.schema > STATUS_SCHEMA
    }
}

/// Returns the error message for a status with an unsupported schema version.
pub fn later_format(schema: i64) -> String {
    format!(
        "written in format {schema} by a newer version of Sluice, but this version only reads \
         up to format {STATUS_SCHEMA}; use the newer version"
    )
}
