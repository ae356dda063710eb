//! The polling schedule for the limits of other namespaces that a team requests, for a user who cannot watch them all.
//!
//! Polling runs only while a view is open. It needs no watch per namespace, and follows a change of
//! permissions. [`shared`] selects the parts to poll. Tested in `tests/it/cli/views/member`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::rates::ObservedLimit;
use crate::cli::error::CliError;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::model::visibility::{Coverage, Listing, Part};
use crate::cli::query::read::shared;
use crate::ledger::GrantedLease;

/// The interval at which a part is listed.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The interval for a part whose limits lack a grant that the team has received since.
const OUTDATED_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The interval for a part whose list was denied.
const DENIED_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// The age from which a list is discarded. It reaches that only while no view is open.
const AGE_MAX: Duration = Duration::from_secs(30);

/// The latest poll of each part.
#[derive(Default)]
pub(super) struct SharedLimits(BTreeMap<Part, Poll>);

struct Poll {
    started: Instant,
    /// `None` until the first poll has an outcome.
    listing: Option<Listing>,
    limits: Vec<ObservedLimit>,
    /// The error of the latest poll, if it failed for another reason than a denial.
    error: Option<String>,
}

impl Poll {
    fn is_due(&self, grants: &[&GrantedLease]) -> bool {
        let lacks = |grant: &&GrantedLease| self.limits.iter().any(|limit| limit.predates(grant));
        let interval = if self.listing == Some(Listing::Denied) {
            DENIED_POLL_INTERVAL
        } else if grants.iter().any(lacks) {
            OUTDATED_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        };
        self.started.elapsed() >= interval
    }
}

impl SharedLimits {
    pub(super) fn limits(&self) -> impl Iterator<Item = &ObservedLimit> {
        self.0.values().flat_map(|poll| &poll.limits)
    }

    pub(super) fn errors(&self) -> impl Iterator<Item = &String> {
        self.0.values().filter_map(|poll| poll.error.as_ref())
    }

    /// Adds the polled parts to `coverage`.
    pub(super) fn extend_coverage(&self, coverage: &mut Coverage) {
        for (part, poll) in &self.0 {
            if let Some(listing) = poll.listing {
                coverage.record(part.clone(), listing);
            }
        }
    }

    /// Discards the limits that no view has refreshed.
    pub(super) fn expire(&mut self) {
        self.0.retain(|_, poll| {
            poll.listing == Some(Listing::Denied) || poll.started.elapsed() < AGE_MAX
        });
    }

    /// Follows the parts that `requests` need, apart from the `watched` ones. Returns those to poll now.
    pub(super) fn start_polls(
        &mut self,
        requests: &[Arc<RequestInfo>],
        watched: &Coverage,
    ) -> Vec<Part> {
        let keys = requests.iter().flat_map(|request| request.limit_keys());
        let requested = shared::parts(keys, watched);
        self.0.retain(|part, _| requested.contains(part));

        let grants: Vec<&GrantedLease> = requests
            .iter()
            .flat_map(|request| &request.view.granted)
            .flat_map(|granted| granted.leases.iter())
            .collect();
        let mut due = Vec::new();
        for part in requested {
            if self.0.get(&part).is_some_and(|poll| !poll.is_due(&grants)) {
                continue;
            }
            let started = Instant::now();
            let first = Poll {
                started,
                listing: None,
                limits: Vec::new(),
                error: None,
            };
            self.0.entry(part.clone()).or_insert(first).started = started;
            due.push(part);
        }
        due
    }

    pub(super) fn record(&mut self, part: &Part, outcome: Result<Vec<ObservedLimit>, CliError>) {
        let Some(poll) = self.0.get_mut(part) else {
            return;
        };
        poll.error = None;
        match outcome {
            Ok(limits) => {
                poll.listing = Some(Listing::Read);
                poll.limits = limits;
            }
            Err(error) if error.is_forbidden() => {
                poll.listing = Some(Listing::Denied);
                poll.limits.clear();
            }
            Err(error) => {
                poll.error = Some(format!(
                    "the limits of namespace {} may be out of date: {error}",
                    part.namespace()
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::error::failed;
    use crate::cli::fixtures;

    fn requests(slots: &[impl AsRef<str>]) -> Vec<Arc<RequestInfo>> {
        slots
            .iter()
            .map(|slots| fixtures::waiting("pod", 1, json!({"sluice.dev/slots": slots.as_ref()})))
            .map(|pod| Arc::new(fixtures::pod(&pod)))
            .collect()
    }

    fn team() -> Coverage {
        Coverage::Parts([(Part::Namespace("team".into()), Listing::Read)].into())
    }

    fn error(code: u16) -> CliError {
        let status = serde_json::from_value(json!({"code": code})).unwrap();
        failed("failed to list".to_owned(), kube::Error::Api(status))
    }

    #[tokio::test(start_paused = true)]
    async fn namespaces_are_polled_every_ten_seconds_and_denied_ones_every_minute() {
        let requests = requests(&["db", "open/db", "closed/db"]);
        let mut shared = SharedLimits::default();
        let mut polls: BTreeMap<String, usize> = BTreeMap::new();
        for _ in 0..120 {
            for part in shared.start_polls(&requests, &team()) {
                let is_open = part.namespace().as_str() == "open";
                shared.record(
                    &part,
                    if is_open {
                        Ok(Vec::new())
                    } else {
                        Err(error(403))
                    },
                );
                *polls.entry(part.namespace().to_string()).or_default() += 1;
            }
            shared.expire();
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(polls, [("closed".into(), 2), ("open".into(), 12)].into());
    }

    #[tokio::test(start_paused = true)]
    async fn polls_are_bounded_and_end_with_the_requests_or_the_view() {
        let keys: Vec<String> = (0..20).map(|index| format!("ns-{index}/db")).collect();
        let mut shared = SharedLimits::default();
        assert_eq!(shared.start_polls(&requests(&keys), &team()).len(), 8);
        shared.start_polls(&requests(&keys[..1]), &team());
        assert_eq!(shared.0.len(), 1);

        tokio::time::advance(AGE_MAX).await;
        shared.expire();
        assert!(shared.0.is_empty());
    }

    #[tokio::test]
    async fn failed_poll_is_reported_and_is_no_denial() {
        let mut shared = SharedLimits::default();
        let part = shared
            .start_polls(&requests(&["other/db"]), &team())
            .remove(0);
        shared.record(&part, Err(error(503)));

        let mut coverage = Coverage::default();
        shared.extend_coverage(&mut coverage);
        assert_eq!(coverage, Coverage::default());
        assert_eq!(shared.errors().count(), 1);
    }
}
