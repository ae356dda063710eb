//! Who refuses what the controller writes: the admission policies and webhooks of the cluster, by name.
//!
//! Counts their refusals for the metrics, and logs each of them now and then. What follows for a request is decided by the
//! ledger. Tested on a real control plane by `tests/it/scenarios/foreign.rs`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tokio::time::Instant;
use tracing::warn;

/// Policies and webhooks with a series of their own. Further ones share `_others`.
const NAMES_MAX: usize = 50;
/// How often each of them is logged: a request that is refused is tried again and again.
const LOGGED_EVERY: Duration = Duration::from_secs(60);

/// The name of a policy or webhook as a label set.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Refuser {
    by: String,
}

/// The refusals of one controller.
#[derive(Clone, Default)]
pub(super) struct Refusals {
    counted: Family<Refuser, Counter>,
    logged: Arc<Mutex<BTreeMap<String, Instant>>>,
}

impl Refusals {
    pub(super) fn register(&self, registry: &mut Registry) {
        // A series from the beginning: rules for alerts can then tell "none" from "not scraped".
        drop(self.counted.get_or_create(&Refuser { by: String::new() }));
        registry.register(
            "refusals",
            "Writes that an admission policy or webhook refused, by its name. Beyond 50 names, _others has the sum",
            self.counted.clone(),
        );
    }

    /// Takes in why a write failed. Most failures are no refusal by a policy or webhook.
    pub(super) fn note(&self, kind: &'static str, message: &str) {
        let Some(name) = refuser(message) else {
            return;
        };
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = logged.contains_key(name) || logged.len() < NAMES_MAX;
        let name = if is_known { name } else { "_others" };
        let now = Instant::now();
        let last = logged.get(name).copied();
        if last.is_none_or(|last| now.duration_since(last) >= LOGGED_EVERY) {
            logged.insert(name.to_owned(), now);
            warn!(by = name, kind, error = %message, "an admission policy or webhook refuses what Sluice writes");
        }
        let by = name.to_owned();
        self.counted.get_or_create(&Refuser { by }).inc();
    }
}

/// The policy or webhook that the API server names in a refusal.
fn refuser(message: &str) -> Option<&str> {
    let quoted = |before: &str, quote: char| {
        let (_, rest) = message.split_once(before)?;
        Some(rest.split_once(quote)?.0)
    };
    let policy = || quoted("olicy '", '\'').filter(|_| message.contains("denied request"));
    let webhook = || quoted("webhook \"", '"');
    policy().or_else(webhook).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::refuser;

    #[test]
    fn the_policy_or_webhook_is_found_in_the_words_of_the_server() {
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
                "Internal error occurred: failed calling webhook \"injector.example.com\": failed to call webhook: Post \"https://x\": EOF",
                Some("injector.example.com"),
            ),
            (
                "the server rejected our request due to an error in our request",
                None,
            ),
            ("Operation cannot be fulfilled on pods \"a\"", None),
        ] {
            assert_eq!(refuser(message), name, "{message}");
        }
    }
}
