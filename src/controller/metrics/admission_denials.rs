//! Metrics and rate-limited logs for controller writes denied by admission policies or webhooks.
//!
//! The ledger decides how a denial affects the request. Tested by `tests/it/scenarios/denied.rs`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tokio::time::Instant;
use tracing::warn;

/// Maximum number of policies and webhooks with their own series. The rest share `_others`.
const NAMES_MAX: usize = 50;
/// Minimum interval between log lines per policy or webhook, since a denied request is retried
/// repeatedly.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Labels identifying the policy or webhook that denied a write.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct DenialLabels {
    by: String,
}

/// Denial counters and log timestamps, by policy or webhook name.
#[derive(Clone, Default)]
pub(super) struct AdmissionDenials {
    counters: Family<DenialLabels, Counter>,
    last_logged: Arc<Mutex<BTreeMap<String, Instant>>>,
}

impl AdmissionDenials {
    pub(super) fn register(&self, registry: &mut Registry) {
        // Export a series from the start, so that alert rules can tell zero from not scraped.
        drop(
            self.counters
                .get_or_create(&DenialLabels { by: String::new() }),
        );
        registry.register(
            "refusals",
            "Writes denied by an admission policy or webhook, by its name. Names beyond the \
             first 50 are summed as _others",
            self.counters.clone(),
        );
    }

    /// Records a failed write if `message` is an admission denial, which most failures are not.
    pub(super) fn record(&self, kind: &'static str, message: &str) {
        let Some(name) = denied_by(message) else {
            return;
        };
        let mut last_logged = self
            .last_logged
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let is_known = last_logged.contains_key(name) || last_logged.len() < NAMES_MAX;
        let name = if is_known { name } else { "_others" };
        let now = Instant::now();
        let last = last_logged.get(name).copied();
        if last.is_none_or(|last| now.duration_since(last) >= LOG_INTERVAL) {
            last_logged.insert(name.to_owned(), now);
            warn!(by = name, kind, error = %message, "an admission policy or webhook denied a write by Sluice");
        }
        let by = name.to_owned();
        self.counters.get_or_create(&DenialLabels { by }).inc();
    }
}

/// Extracts the policy or webhook name from the API server's denial message.
fn denied_by(message: &str) -> Option<&str> {
    let quoted = |before: &str, quote: char| {
        let (_, rest) = message.split_once(before)?;
        Some(rest.split_once(quote)?.0)
    };
    let policy = || {
        if message.contains("denied request") {
            quoted("olicy '", '\'')
        } else {
            None
        }
    };
    let webhook = || quoted("webhook \"", '"');
    policy().or_else(webhook).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::denied_by;

    #[test]
    fn denying_policy_or_webhook_is_parsed_from_message() {
        for (message, name) in [
            (
                "pods \"a\" is forbidden: ValidatingAdmissionPolicy 'owners' with binding 'b' denied request: no owner",
                Some("owners"),
            ),
            (
                "policy 'labels' with binding 'b' denied request: failed to evaluate",
                Some("labels"),
            ),
            (
                "admission webhook \"validate.kyverno.svc-fail\" denied the request: no",
                Some("validate.kyverno.svc-fail"),
            ),
            (
                "Internal error occurred: failed calling webhook \"injector.example.com\": \
                 failed to call webhook: Post \"https://x\": EOF",
                Some("injector.example.com"),
            ),
            (
                "the server rejected our request due to an error in our request",
                None,
            ),
            ("Operation cannot be fulfilled on pods \"a\"", None),
        ] {
            assert_eq!(denied_by(message), name, "{message}");
        }
    }
}
