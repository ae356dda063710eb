//! Logs the API server's warning that a claim's priority will be lowered. Only the cluster knows the maximum.

use std::collections::BTreeSet;
use std::sync::Mutex;

use http::HeaderMap;
use http::header::WARNING;

use crate::data::locked;

/// Maximum number of distinct priorities to log a warning for.
const PRIORITIES_MAX: usize = 16;

/// The priorities for which a warning was logged.
#[derive(Debug, Default)]
pub(super) struct PriorityWarnings(Mutex<BTreeSet<i32>>);

impl PriorityWarnings {
    /// Logs the warnings in the response to a claim creation, once per positive priority.
    pub(super) fn log(&self, priority: Option<i32>, response: &HeaderMap) {
        let raised = priority.filter(|priority| *priority > 0 && response.contains_key(WARNING));
        let Some(priority) = raised else { return };

        let mut logged = locked(&self.0);
        if logged.len() >= PRIORITIES_MAX || !logged.insert(priority) {
            return;
        }
        drop(logged);

        for header in response.get_all(WARNING) {
            // `to_str` accepts only visible ASCII. The format is `299 - "text"` (RFC 7234, section 5.5).
            let header = header.to_str().unwrap_or_default();
            let text = header.split_once('"').map_or(header, |(_, text)| text);
            tracing::warn!(target: "sluice::client", priority, "{}", text.trim_end_matches('"'));
        }
    }
}
