//! Handling specific to whole Jobs (docs/internals/design.md 5.11).
//!
//! A Job waits, is granted and is aborted like a pod, but terminates differently.
//! `kubectl delete job` returns while the pods are still stopping, so a deleted Job retains its
//! slots until a list finds no running pod. A Job's gate is `spec.suspend`, which users can also
//! set.
//!
//! Tested in `tests/data/golden`, and on a real control plane in `tests/it/scenarios/jobs.rs`.

use super::live_read::LiveRead;
use super::termination::DeletionEvidence;
use super::{Action, Actions, Phase, Request};
use crate::data::bounds::{JOB_PODS_CHECK_EVERY, JOB_WITHOUT_PODS_EVENT_DELAY};
use crate::data::{Effect, PatchOutcome, PodPhase, ReleasePolicy, RequestView, Tick};
use crate::messages::{Cause, EventMessage};
use crate::queue::Context;

/// In-memory state for a Job, with times on this process's clock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct JobObservations {
    /// The schedule for listing the pods of a deleted Job.
    pod_list: LiveRead,
    /// Whether an event has reported that the Job is suspended while holding slots.
    suspension_reported: bool,
    /// When the Job was first observed holding slots without a pod.
    podless_since: Option<Tick>,
    /// Whether an event has reported that the Job has no pod.
    no_pods_reported: bool,
    /// Whether an event has reported that the API server rejected the patch to fail the Job.
    rejection_reported: bool,
}

/// Returns `true` if pods may outlive this deleted object. A Job that was observed waiting until
/// its deletion never had pods, and a finished Job has none left.
pub(super) fn may_leave_pods(view: &RequestView, evidence: DeletionEvidence) -> bool {
    let never_started = evidence == DeletionEvidence::Watched && !view.is_gate_open();
    view.job.is_some() && !never_started && view.progress.phase != PodPhase::Terminal
}

impl Request {
    /// Handles a deleted Job, which retains its slots until none of its pods is running and is
    /// granted nothing more.
    pub(super) fn wait_for_pods(&mut self, context: &Context, actions: &mut Actions) {
        self.cancel_queued(actions);
        self.stop_waiting(actions);
        self.phase = Phase::Held;
        self.free_if_released(context, actions);
        if !self.is_lease_only() {
            self.adopt_if_uncounted(context, actions);
        }
        self.request_pod_list(context, actions);
    }

    /// Requests a list of the Job's pods as soon as the schedule allows.
    pub(super) fn request_pod_list(&mut self, context: &Context, actions: &mut Actions) {
        if self.job.pod_list.poll_ready(context.now.tick, actions) {
            self.job.pod_list.start();
            actions.push(Action::Effect(Effect::ReadJobPods {
                job: self.view.uid.clone(),
                namespace: self.view.namespace.clone(),
            }));
        }
    }

    /// Handles a list of the Job's pods. `running` is whether any may still be running, or `None`
    /// if the list failed.
    pub(crate) fn on_job_pods_read(&mut self, running: Option<bool>, now: Tick) {
        let Some(running) = running else {
            self.job.pod_list.fail(&self.view.uid, now);
            return;
        };
        self.job
            .pod_list
            .finish_and_schedule(now.after(JOB_PODS_CHECK_EVERY));
        self.presence.on_pods_listed(running);
    }

    /// Returns a cause if one of the Job's limits serves only single pods. A whole Job cannot
    /// provide proof of termination, because its conditions also count pods on lost nodes as
    /// terminated. It cannot receive slot names, because its pods have no grant record, and it is
    /// never Ready.
    pub(super) fn pods_only_cause(&self, context: &Context) -> Option<Cause> {
        let id = self.queue_state.shape()?;
        if !self.is_job() {
            return None;
        }

        context
            .queues
            .shape(id)?
            .demand
            .iter()
            .find_map(|(key, amount)| {
                let limit = context
                    .limits
                    .requestable(key)
                    .filter(|limit| !limit.is_disabled());
                let spec = limit?.spec()?;
                if amount.is_rate() {
                    return None;
                }
                if spec.release == ReleasePolicy::Confirmed {
                    return Some(Cause::PodsOnly(key.clone()));
                }
                if spec.startup_timeout.is_some() {
                    return Some(Cause::StartupForPods(key.clone()));
                }
                spec.names
                    .is_some()
                    .then(|| Cause::NamedForPods(key.clone()))
            })
    }

    /// Emits an event if a user or another controller suspends the Job while it holds slots,
    /// because it retains them.
    pub(super) fn report_suspension(&mut self, actions: &mut Actions) {
        let suspended = self.view.job.is_some_and(|job| job.suspended);
        if suspended && !self.job.suspension_reported {
            actions.push(Action::Emit(EventMessage::Suspended));
        }
        self.job.suspension_reported = suspended;
    }

    /// Emits one event if the Job holds slots but Kubernetes creates no pod. Only the Job
    /// controller knows the cause, so the event points the user there.
    pub(super) fn report_no_pods(&mut self, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        if !self.view.job.is_some_and(|job| job.lacks_pods) {
            self.job.podless_since = None;
            return;
        }
        let since = self.job.podless_since.get_or_insert(now);
        let at = since.after(JOB_WITHOUT_PODS_EVENT_DELAY);
        if at > now {
            actions.push(Action::WakeAt(at));
        } else if !self.job.no_pods_reported {
            self.job.no_pods_reported = true;
            actions.push(Action::Emit(EventMessage::NoPods));
        }
    }

    /// Handles the response to the patch that fails the request. If the patch is rejected, a Job
    /// stays suspended, which is reported once.
    pub(super) fn on_fail_response(&mut self, outcome: &PatchOutcome, actions: &mut Actions) {
        if let PatchOutcome::Refused(message) = outcome
            && self.is_job()
            && !self.job.rejection_reported
        {
            self.job.rejection_reported = true;
            actions.push(Action::Emit(EventMessage::FailRefused(message.clone())));
        }
    }

    /// Returns `true` if the Job has stopped waiting and the Job controller is about to fail it.
    pub(crate) fn is_failing(&self) -> bool {
        self.view.job.is_some_and(|job| job.failing)
    }
}
