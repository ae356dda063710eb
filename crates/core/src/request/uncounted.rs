//! Predicts which limits will adopt a running holder that has no lease, because it bypassed
//! admission or its gate was removed manually.
//!
//! This is informational; `adopt.rs` makes the decision. Tested in
//! `src/cli/query/report/explain/tests.rs`.

use super::Request;
use super::resolve::resolve;
use crate::data::LimitKey;
use crate::limit::Limit;
use crate::messages::Cause;
use crate::queue::Context;

/// The limits that will count a holder that has no lease yet.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Uncounted {
    /// Limits and locks that will count the holder as soon as a controller observes it.
    pub soon: Vec<LimitKey>,
    /// Why the other limits will not count it, in their current state.
    pub never: Option<Cause>,
}

impl Request {
    /// Returns the requested limits that will count this holder, and why the others will not.
    pub(crate) fn uncounted(&self, context: &Context) -> Uncounted {
        let resolved = resolve(&self.view, context);
        let mut never = resolved.shape.as_ref().err().cloned();
        let mut soon = Vec::new();
        for (key, amount) in resolved.into_demand() {
            let limit = context.limits.requestable(&key);
            // Slots consumed for a rate are not held, and a `Disabled` limit counts no holders.
            let ignores_holder =
                |limit: &Limit| limit.is_disabled() || !limit.adopts(self.view.kind());
            if amount.is_rate() || limit.is_some_and(ignores_holder) {
                continue;
            }
            if limit.is_some_and(|limit| limit.quarantine().is_some()) {
                never.get_or_insert(Cause::Quarantined(key));
            } else if limit.is_some() || context.limits.parent_family(&key).is_some() {
                soon.push(key);
            } else {
                never.get_or_insert(Cause::NotFound(key));
            }
        }
        Uncounted { soon, never }
    }
}
