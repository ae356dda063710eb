//! Read-only check that the release's admission policies are enforced.
//!
//! While a policy is missing, pods may run without their slots and users can edit the controller's
//! records. The controller reports this in its log and in the `Unguarded` condition of every limit,
//! and `sweep` runs more often to find pods that admission missed. Tested by
//! `tests/it/scenarios/unguarded.rs`.

use std::time::Duration;

use futures::future::Fuse;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};

use crate::controller::config::{POLICY_CHECK_INTERVAL, POLICY_RESYNC_INTERVAL};
use crate::controller::kube_transport::SharedTransport;
use crate::controller::transport::{Failure, Kind, Object, Policy};
use crate::controller::watches::context::ReconcilerMessage;
use crate::ledger::{Command, Micros, Name, Span};

/// Grace period after startup during which missing policies cause no warning: an install creates
/// them after the Deployment.
const INSTALL_GRACE: Duration = Duration::from_secs(10);
/// How long API servers may take to apply a new policy.
const APPLIED_WITHIN: Span = Span::seconds(3);
/// How long checks may fail before the sweep stops relying on the policies.
const UNREADABLE_AFTER: Duration = Duration::from_secs(60);

/// The state of admission, which determines how often to sweep.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in crate::controller) struct Admission {
    /// Whether a policy is missing.
    pub(in crate::controller) is_unguarded: bool,
    /// The only namespaces in which a new request can lack the managed label. `None` if that is
    /// possible everywhere, or unknown.
    pub(in crate::controller) excluded_namespaces: Option<Vec<Name>>,
    /// When a change of the policies was last observed.
    pub(in crate::controller) changed_at: Option<Instant>,
}

/// Checks the `expected` policies after each change, and reports missing ones to the ledger.
pub(in crate::controller) async fn check_periodically(
    transport: SharedTransport,
    expected: Vec<Name>,
    reconciler: mpsc::Sender<ReconcilerMessage>,
    admission: watch::Sender<Admission>,
) {
    let mut check = PolicyCheck::new(expected, Instant::now());
    let mut changes = transport.policy_changes().fuse();
    let mut list = Fuse::terminated();
    loop {
        let due = check.due();
        let listed = tokio::select! {
            biased;
            listed = &mut list => listed,
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                check.on_list_started();
                list = transport.list(Kind::Policy, None).fuse();
                continue;
            }
            Some(()) = changes.next() => {
                check.on_change();
                continue;
            }
        };

        let command = check.on_listed(listed, Instant::now());
        check.record_recent_install(Micros(transport.server_micros()), Instant::now());
        admission.send_if_modified(|published| {
            std::mem::replace(published, check.admission.clone()) != check.admission
        });
        if let Some(command) = command {
            // The receiver is gone during shutdown.
            let _ = reconciler.send(ReconcilerMessage::Command(command)).await;
        }
    }
}

/// Decides when to list the policies, and interprets the lists.
struct PolicyCheck {
    expected: Vec<Name>,
    started: Instant,
    phase: Phase,
    /// Whether a watch has reported a change since the last list started.
    is_stale: bool,
    failing_since: Option<Instant>,
    /// The expected policies in the last successful list.
    enforced: Option<Vec<Policy>>,
    /// The missing policies that the log has reported.
    logged: String,
    admission: Admission,
}

enum Phase {
    Starting,
    Listing,
    Idle { since: Instant },
}

impl PolicyCheck {
    fn new(expected: Vec<Name>, now: Instant) -> Self {
        Self {
            expected,
            started: now,
            phase: Phase::Starting,
            is_stale: false,
            failing_since: None,
            enforced: None,
            logged: String::new(),
            admission: Admission::default(),
        }
    }

    /// Returns when the next list must start, or `None` while one is in flight.
    fn due(&self) -> Option<Instant> {
        let since = match self.phase {
            Phase::Starting => return Some(self.started),
            Phase::Listing => return None,
            Phase::Idle { since } => since,
        };
        let is_logged = self.missing().as_ref() == Some(&self.logged);
        if self.is_stale || self.failing_since.is_some() || !is_logged {
            return Some(since + POLICY_CHECK_INTERVAL);
        }
        Some(since + POLICY_RESYNC_INTERVAL)
    }

    fn on_change(&mut self) {
        self.is_stale = true;
    }

    fn on_list_started(&mut self) {
        self.phase = Phase::Listing;
        self.is_stale = false;
    }

    /// Returns a command if the set of missing policies has changed.
    fn on_listed(&mut self, listed: Result<Vec<Object>, Failure>, now: Instant) -> Option<Command> {
        self.phase = Phase::Idle { since: now };
        let found = match listed {
            Ok(found) => found,
            Err(failure) => {
                self.on_failure(&failure, now);
                return None;
            }
        };

        let reported = self.missing();
        self.record_enforced(expected_policies(&self.expected, found), now);
        let missing = self.missing()?;
        self.admission.is_unguarded = !missing.is_empty();

        if now < self.started + INSTALL_GRACE {
            if reported.is_none() && !missing.is_empty() {
                info!(%missing, "waiting for admission policies to be installed");
            }
        } else if self.logged != missing {
            log_missing(&missing);
            self.logged.clone_from(&missing);
        }

        if reported.as_ref() == Some(&missing) {
            return None;
        }
        let missing = missing.into();
        Some(Command::GuardsSeen { missing })
    }

    fn record_enforced(&mut self, enforced: Vec<Policy>, now: Instant) {
        // Revisions also reveal a policy that was removed and restored between two lists.
        let has_changed = match &self.enforced {
            Some(previous) => *previous != enforced,
            None => self.failing_since.is_some(),
        };
        if has_changed {
            self.admission.changed_at = Some(now);
        }

        self.admission.excluded_namespaces = enforced
            .iter()
            .find_map(|policy| policy.excluded_namespaces.clone());
        self.enforced = Some(enforced);
        self.failing_since = None;
    }

    /// Treats a policy that was created just before this process as a change, because pods may
    /// still bypass it after the initial search.
    fn record_recent_install(&mut self, server_time: Micros, now: Instant) {
        if self
            .enforced
            .iter()
            .flatten()
            .any(|policy| server_time.since(policy.created) < APPLIED_WITHIN)
        {
            self.admission.changed_at.get_or_insert(now);
        }
    }

    fn on_failure(&mut self, failure: &Failure, now: Instant) {
        if self.failing_since.is_none() {
            warn!(%failure, "failed to read admission policies; their removal will not be detected");
        }
        if now >= *self.failing_since.get_or_insert(now) + UNREADABLE_AFTER {
            self.admission.excluded_namespaces = None;
        }
    }

    /// Returns the expected policies that the last successful list lacked, separated by commas.
    fn missing(&self) -> Option<String> {
        let enforced = self.enforced.as_ref()?;
        let is_enforced = |name: &Name| enforced.iter().any(|policy| policy.name == *name);
        let missing = self.expected.iter().filter(|name| !is_enforced(name));
        Some(missing.map(Name::as_str).collect::<Vec<_>>().join(", "))
    }
}

/// Returns the policies in `found` that belong to this release.
fn expected_policies(expected: &[Name], found: Vec<Object>) -> Vec<Policy> {
    let policies = found.into_iter().filter_map(|object| match object {
        Object::Policy(policy) if expected.contains(&policy.name) => Some(policy),
        _ => None,
    });
    policies.collect()
}

fn log_missing(missing: &str) {
    if missing.is_empty() {
        info!("all admission policies are in force again");
    } else {
        warn!(
            %missing,
            "admission policies are not in force, so pods may run without their slots; install or upgrade the chart"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn policy(name: &str, revision: &str) -> Object {
        Object::Policy(Policy {
            revision: revision.to_owned(),
            excluded_namespaces: Some(vec!["kube-system".into()]),
            ..name.into()
        })
    }

    /// Returns a check that has found its one policy, and the time of that.
    fn guarded() -> (PolicyCheck, Instant) {
        let now = Instant::now();
        let mut check = PolicyCheck::new(vec!["request".into()], now);
        check.on_listed(Ok(vec![policy("request", "1")]), now);
        (check, now)
    }

    #[test]
    fn missing_policies_are_named_once() {
        let now = Instant::now();
        let mut check = PolicyCheck::new(["gate", "guard", "request"].map(Name::from).into(), now);
        let found = vec![policy("guard", "1"), policy("foreign", "1")];
        let missing = "gate, request".into();
        let command = check.on_listed(Ok(found.clone()), now);
        assert_eq!(command, Some(Command::GuardsSeen { missing }));
        assert!(check.admission.is_unguarded);
        assert_eq!(check.on_listed(Ok(found), now), None);
    }

    #[test]
    fn change_during_a_list_causes_another() {
        let (mut check, now) = guarded();
        assert_eq!(check.due(), Some(now + seconds(3_600)));
        check.on_list_started();
        check.on_change();
        assert_eq!(check.due(), None);
        check.on_listed(Ok(vec![policy("request", "1")]), now);
        assert_eq!(check.due(), Some(now + seconds(5)));
    }

    #[test]
    fn only_our_own_policies_count_as_changes() {
        let (mut check, now) = guarded();
        let foreign = vec![policy("foreign", "1"), policy("request", "1")];
        check.on_listed(Ok(foreign), now);
        assert_eq!(check.admission.changed_at, None);

        assert_eq!(check.on_listed(Ok(vec![policy("request", "2")]), now), None);
        assert_eq!(check.admission.changed_at, Some(now));
    }

    #[test]
    fn policy_that_may_not_apply_yet_counts_as_a_change() {
        let (mut check, now) = guarded();
        check.record_recent_install(Micros(60_000_000), now);
        assert_eq!(check.admission.changed_at, None);
        check.record_recent_install(Micros(1_000_000), now);
        assert_eq!(check.admission.changed_at, Some(now));
    }

    #[test]
    fn policies_that_stay_unreadable_are_not_relied_on() {
        let (mut check, now) = guarded();
        let forbidden = Err(Failure::Refused("forbidden".to_owned()));
        check.on_listed(forbidden.clone(), now);
        assert!(check.admission.excluded_namespaces.is_some());
        assert_eq!(check.due(), Some(now + seconds(5)));

        check.on_listed(forbidden, now + seconds(60));
        assert_eq!(check.admission.excluded_namespaces, None);
    }
}
