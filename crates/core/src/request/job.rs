//! Handling specific to whole Jobs (docs/internals/design.md 5.11).
//!
//! A Job waits, is granted and is aborted like a pod, but terminates differently.
//! `kubectl delete job` returns while the pods are still stopping, so a deleted Job retains its
//! slots until a list finds no running pod. A Job's gate is `spec.suspend`, which users can also
//! set.
//!
//! The controller does not watch a Job's pods. It also lists them while they are stopping, to learn
//! their grace periods (`grace.rs`).
//!
//! A list cannot distinguish a pod that terminated from one that was force-deleted, so a short
//! watch from the previous list's version replays the missing pod. Without that, the pod counts as
//! force-deleted. Only the leader lists, so after a failover the Job waits for the whole period in
//! its lease.
//!
//! Tested in `tests/data/golden`, and on a real control plane in `tests/it/scenarios/jobs.rs`.

use std::sync::Arc;

use super::live_read::LiveRead;
use super::termination::DeletionEvidence;
use super::{Action, Actions, Phase, Request};
use crate::data::bounds::{JOB_PODS_CHECK_EVERY, JOB_WITHOUT_PODS_EVENT_DELAY};
use crate::data::{
    Effect, JobPodList, JobPods, PatchOutcome, PodPhase, ReleasePolicy, RequestView, Tick,
};
use crate::messages::{Cause, EventMessage};
use crate::queue::Context;

/// In-memory state for a Job, with times on this process's clock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct JobObservations {
    /// Boxed, because most requests never list pods.
    pod_lists: Option<Box<PodLists>>,
    /// Whether an event has reported that the Job is suspended while holding slots.
    suspension_reported: bool,
    /// When the Job was first observed holding slots without a pod.
    podless_since: Option<Tick>,
    /// Whether an event has reported that the Job has no pod.
    no_pods_reported: bool,
    /// Whether an event has reported that the API server rejected the patch to fail the Job.
    rejection_reported: bool,
}

/// The repeated list of a Job's pods.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct PodLists {
    schedule: LiveRead,
    latest: Arc<JobPodList>,
    /// The state of the Job when the latest list started, unless that failed.
    started_in: Option<JobState>,
}

/// The state of a Job, as far as it indicates that pods are being deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum JobState {
    /// The Job exists, and this many of its pods are terminating.
    Exists { terminating: u32, deleting: bool },
    /// The Job is gone, so it creates no more pods.
    Gone,
}

impl JobObservations {
    /// Allows the next list immediately, because the slots of a finished or deleted Job wait for it.
    pub(super) fn on_ended(&mut self) {
        if let Some(lists) = &mut self.pod_lists {
            lists.schedule.schedule(Tick(0));
        }
    }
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
        self.record_grace(context, actions);
        self.request_pod_list(context, actions);
    }

    /// Lists the pods of a Job when some are deleted, and until their grace periods are over.
    pub(super) fn follow_stopping_pods(&mut self, context: &Context, actions: &mut Actions) {
        let Some(job) = self.view.job else {
            return;
        };
        let state = self.job_state();
        let lists = self.job.pod_lists.as_deref();
        let is_stopping = state != JobState::Gone && (job.terminating > 0 || self.view.deleting);
        let has_changed = lists.and_then(|lists| lists.started_in) != Some(state);

        let now = context.now.tick;
        let mut live = lists.iter().flat_map(|lists| &lists.latest.live);
        let awaits_pod = live.any(|pod| self.grace_end_of(pod).is_some_and(|end| end > now));
        if (is_stopping && has_changed) || awaits_pod {
            self.request_pod_list(context, actions);
        }
    }

    fn job_state(&self) -> JobState {
        match self.view.job {
            Some(job) if self.presence.may_exist() => JobState::Exists {
                terminating: job.terminating,
                deleting: self.view.deleting,
            },
            Some(_) | None => JobState::Gone,
        }
    }

    /// Requests a list of the Job's pods as soon as the schedule allows.
    pub(super) fn request_pod_list(&mut self, context: &Context, actions: &mut Actions) {
        let state = self.job_state();
        let lists = self.job.pod_lists.get_or_insert_default();
        if lists.schedule.poll_ready(context.now.tick, actions) {
            lists.schedule.start();
            lists.started_in = Some(state);
            actions.push(Action::Effect(Effect::ReadJobPods {
                job: self.view.uid.clone(),
                namespace: self.view.namespace.clone(),
                previous: Arc::clone(&lists.latest),
            }));
        }
    }

    /// Handles a list of the Job's pods, which is `None` if it failed.
    pub(crate) fn on_job_pods_read(&mut self, pods: Option<JobPods>, now: Tick) {
        let lists = self.job.pod_lists.get_or_insert_default();
        let Some(pods) = pods else {
            lists.started_in = None;
            lists.schedule.fail(&self.view.uid, now);
            return;
        };
        lists.latest = Arc::clone(&pods.list);
        lists
            .schedule
            .finish_and_schedule(now.after(JOB_PODS_CHECK_EVERY));

        if lists.started_in == Some(JobState::Gone) {
            self.presence.on_pods_listed(!pods.list.live.is_empty());
        } else if !self.presence.may_exist() {
            // The Job may have created a pod between this list and its deletion.
            self.job.on_ended();
        }
        self.observe_job_grace(&pods, now);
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
