//! Collects the advice about one request that needs further API requests.

use super::rollout::OwnWait;
use super::{Explanation, State, deadlocks, holders, template};
use crate::cli::args::Server;
use crate::cli::query::model::diagnosis::Diagnosis;
use crate::cli::query::model::health::Severity;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::unhealthy::{self, Unhealthy};
use crate::ledger::{Reason, manual};

/// Additions to an [`Explanation`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Advice {
    pub(crate) diagnosis: Diagnosis,
    /// The reason whose message `diagnosis` replaces, because it states the same facts.
    replaces: Option<Reason>,
    /// Whether the request's own workload is stuck because of it.
    pub(crate) is_rollout_stuck: bool,
    /// A command that replaces the suggested one.
    command: Option<String>,
    /// A reason that replaces the computed one.
    pub(super) reason: Option<Reason>,
    /// The description of an annotation that is on the wrong object.
    misplaced: Option<String>,
}

impl Advice {
    /// Reads the advice for a request in `state`. If `is_workload`, it represents all pods of its workload.
    pub(crate) async fn read(
        server: &Server,
        request: &RequestInfo,
        state: State,
        snapshot: &Snapshot,
        is_workload: bool,
    ) -> Self {
        let of_state = async {
            if state == State::Waiting {
                Self::for_waiting(server, request, snapshot).await
            } else {
                holders::of_holder(server, request, state, snapshot, is_workload).await
            }
        };
        let (misplaced, advice) = tokio::join!(template::misplaced(server, request), of_state);
        Self {
            misplaced,
            ..advice
        }
    }

    /// Reads the workload of a waiting request and the holders that block it.
    pub(super) async fn for_waiting(
        server: &Server,
        request: &RequestInfo,
        snapshot: &Snapshot,
    ) -> Self {
        let rollout = async {
            let wait = OwnWait::of(request, snapshot)?;
            deadlocks::diagnose(&server.client, &wait, snapshot).await
        };
        let (outdated, rollout, blocking) = tokio::join!(
            template::outdated(server, request, snapshot),
            rollout,
            holders::blocking(server, request, snapshot),
        );
        let status = snapshot.computed_wait(&request.view.uid);
        let reason = status.as_ref().map(|status| status.reason);

        let mut advice = Self::default();
        let mut of_holders = unhealthy::diagnose(&blocking);
        if let Some((stuck, diagnosis)) = rollout {
            advice.is_rollout_stuck = stuck.is_some();
            // Ending the deadlock also replaces those pods, and their template was just edited.
            let is_replaced = |holder: &Unhealthy| {
                holder.problem.severity == Severity::Informational
                    && holder.lease.namespace == request.view.namespace
                    && holder.problem.owner == request.owner
            };
            if advice.is_rollout_stuck && blocking.iter().all(is_replaced) {
                of_holders.options.clear();
                of_holders.link = None;
            }
            advice.replaces = reason;
            advice.diagnosis = diagnosis;
        } else if let Some(old_pods) = snapshot.old_pods(&request.view.uid)
            && let Some(competitor) = old_pods.competitor()
        {
            advice.diagnosis = Diagnosis {
                link: Some(old_pods.link()),
                ..Diagnosis::of_fact(format!("old {}, but {competitor}", old_pods.holding()))
            };
        }

        if let Some(outdated) = outdated {
            // The usual advice is about a name that the user has already corrected.
            if outdated.command.is_some()
                && reason == Some(Reason::LimitNotFound)
                && let Some(missing) = status.and_then(|status| status.limit)
            {
                advice.replaces = reason;
                advice.diagnosis = Diagnosis::of_fact(format!("{missing} does not exist"));
            }
            advice.diagnosis.merge(outdated.diagnosis);
            advice.command = outdated.command.map(|command| command.to_string());
        }

        advice.diagnosis.merge(of_holders);
        let has_next_step = !advice.diagnosis.options.is_empty() || advice.diagnosis.link.is_some();
        if !has_next_step && snapshot.blocking_services(&request.view.uid).is_some() {
            advice.diagnosis.merge(beside_services());
        }
        advice
    }

    /// Adds the advice to an explanation.
    pub(crate) fn add_to(&self, explanation: &mut Explanation) {
        if let Some(misplaced) = &self.misplaced {
            explanation.add(Diagnosis::of_fact(misplaced));
        }
        if let Some(reason) = self.reason {
            explanation.reason = reason.as_str().into();
            explanation.code = reason;
        }
        if self.replaces == Some(explanation.code) {
            explanation.replace_status(self.diagnosis.clone());
        } else {
            explanation.add(self.diagnosis.clone());
        }
        explanation.command = self.command.clone().or(explanation.command.take());
    }
}

/// Returns the link for a request that does not fit beside long-running workloads.
pub(crate) fn beside_services() -> Diagnosis {
    Diagnosis {
        link: Some(manual("queueing.md#long-running-workloads")),
        ..Diagnosis::default()
    }
}
