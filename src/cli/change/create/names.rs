//! Validation of a limit with slot names.

use serde_json::Value;

use crate::api::ConcurrencyLimitSpec;
use crate::api::slot_names::check_key;
use crate::ledger::LimitKey;

/// Checks the names against the limit's key and the rest of its spec.
pub(super) fn validate(target: &LimitKey, spec: &Value) -> Result<(), String> {
    let invalid = |cause: &dyn std::fmt::Display| format!("--names: {cause}");
    check_key(&target.text()).map_err(|cause| invalid(&cause))?;
    let spec: ConcurrencyLimitSpec = serde_json::from_value(spec.clone())
        .map_err(|cause| format!("invalid limit {}: {cause}", target.short()))?;
    spec.checked_names()
        .map(drop)
        .map_err(|cause| invalid(&cause))
}
