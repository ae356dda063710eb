//! Message fragments about a paused limit, lock or worker.

use super::text::quoted;
use crate::data::LimitKey;
use crate::data::bounds::PAUSE_REASON_BYTES_MAX;

/// Returns the user's reason for a pause as the suffix of a message. It is empty without a reason.
pub(crate) fn reason_suffix(reason: Option<&str>) -> String {
    // Clients offer the text between backticks as a command.
    reason.map_or_else(String::new, |reason| {
        let reason = quoted(&reason.replace('`', "'"), PAUSE_REASON_BYTES_MAX);
        format!(" (reason: {reason})")
    })
}

/// Returns the hint for a paused limit, lock or worker.
pub(crate) fn how_to_resume(paused: &LimitKey) -> String {
    let name = paused.short();
    format!(
        "to resume, run `sluice resume {name} -n {}`",
        paused.namespace
    )
}
