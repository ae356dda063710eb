//! How a whole Job differs from a pod (docs/internals/design.md 5.11).
//!
//! A Job waits, is granted and is aborted like a pod. Its end is different: `kubectl delete job` answers while the
//! pods are still being stopped, so the slots of a deleted Job stay taken until a list shows that none of its pods
//! runs. The gate of a Job is `spec.suspend`, which people may set as well.
//!
//! Tested by stories in `tests/scenarios`, and on a real control plane (`tests/it/scenarios/jobs.rs`).

use super::end::Gone;
use super::live_read::LiveRead;
use super::{Action, Actions, Phase, Request};
use crate::data::bounds::{JOB_PODS_CHECK_EVERY, JOB_PODS_PATIENCE};
use crate::data::{
    Amount, Effect, LimitKey, PatchOutcome, PodPhase, ReleasePolicy, RequestView, Tick,
};
use crate::messages::{Cause, Notice};
use crate::queue::Context;

/// What this process has seen of a Job, by its own clock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct JobWatch {
    /// The schedule for listing the pods of a deleted Job.
    pod_list: LiveRead,
    /// An event has said that it is suspended although it has its slots.
    suspension_told: bool,
    /// Since when it has its slots and no pod.
    podless_since: Option<Tick>,
    /// An event has said that it has no pod.
    lack_told: bool,
    /// An event has said that the API server does not let us fail it.
    refusal_told: bool,
}

/// Returns `true` if pods may outlive this deleted object. A Job that was observed waiting until
/// its deletion never had pods, and a finished Job has none left.
pub(super) fn may_leave_pods(view: &RequestView, evidence: Gone) -> bool {
    let never_started = evidence == Gone::Watched && !view.is_gate_open();
    view.job.is_some() && !never_started && view.progress.phase != PodPhase::Terminal
}

impl Request {
    /// It holds what it has until none of its pods runs, and gets nothing more.
    pub(super) fn wait_for_pods(&mut self, context: &Context, actions: &mut Actions) {
        self.cancel_queued(actions);
        self.stop_waiting(actions);
        self.phase = Phase::Held;
        self.free_if_released(context, actions);
        if !self.is_unresolved() {
            self.adopt_if_uncounted(context, actions);
        }
        self.want_pods(context, actions);
    }

    /// Asks for a list of its pods, not before its pause is over.
    pub(super) fn want_pods(&mut self, context: &Context, actions: &mut Actions) {
        if self.job.pod_list.poll_ready(context.now.tick, actions) {
            self.job.pod_list.start();
            actions.push(Action::Outside(Effect::ReadJobPods {
                job: self.view.uid.clone(),
                namespace: self.view.namespace.clone(),
            }));
        }
    }

    /// Takes in the answer to a list of its pods: whether one of them may still run. `None`: there was no answer.
    pub(crate) fn job_pods_read(&mut self, running: Option<bool>, now: Tick) {
        let Some(running) = running else {
            self.job.pod_list.fail(&self.view.uid, now);
            return;
        };
        self.job
            .pod_list
            .finish_and_schedule(now.after(JOB_PODS_CHECK_EVERY));
        self.presence.on_pods_listed(running);
    }

    /// The first limit that wants proof for each pod, which a whole Job cannot give: its conditions also count pods on lost
    /// nodes as ended.
    pub(super) fn lacks_proof(&self, context: &Context) -> Option<Cause> {
        let id = self.place.shape().filter(|_| self.is_job())?;
        let mut demand = context.queues.shape(id)?.demand.iter();
        let asks = |(key, amount): &(&LimitKey, &Amount)| {
            let limit = context.limits.existing(key).filter(|it| !it.is_disabled());
            let policy = limit.and_then(|limit| limit.spec()).map(|it| it.release);
            policy == Some(ReleasePolicy::Confirmed) && !amount.is_rate()
        };
        let (key, _) = demand.find(asks)?;
        Some(Cause::PodsOnly(key.clone()))
    }

    /// It has its slots, and its Job is suspended: by its user, or by another controller. An event says that it keeps them.
    pub(super) fn note_suspension(&mut self, actions: &mut Actions) {
        let suspended = self.view.job.is_some_and(|job| job.suspended);
        if suspended && !self.job.suspension_told {
            actions.push(Action::Tell(Notice::Suspended));
        }
        self.job.suspension_told = suspended;
    }

    /// It has its slots, and Kubernetes creates no pod for it. Only the Job controller knows why, so one event says where to look.
    pub(super) fn note_lack_of_pods(&mut self, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        if !self.view.job.is_some_and(|job| job.lacks_pods) {
            self.job.podless_since = None;
            return;
        }
        let since = self.job.podless_since.get_or_insert(now);
        let at = since.after(JOB_PODS_PATIENCE);
        if at > now {
            actions.push(Action::WakeAt(at));
        } else if !self.job.lack_told {
            self.job.lack_told = true;
            actions.push(Action::Tell(Notice::NoPods));
        }
    }

    /// The patch that fails the request was answered. A failed pod shows the reason itself; for a Job, an event does.
    /// If the patch is refused, the Job stays suspended, and one event says so.
    pub(super) fn note_fail_answered(
        &mut self,
        outcome: &PatchOutcome,
        context: &Context,
        actions: &mut Actions,
    ) {
        if !self.is_job() {
            return;
        }
        match outcome {
            PatchOutcome::Applied(_) => {
                let (cause, message) = self.explain_end(context);
                actions.push(Action::Tell(Notice::GaveUp(cause, message)));
            }
            PatchOutcome::Refused(message) if !self.job.refusal_told => {
                self.job.refusal_told = true;
                actions.push(Action::Tell(Notice::FailRefused(message.clone())));
            }
            PatchOutcome::Refused(_)
            | PatchOutcome::Gone
            | PatchOutcome::Busy
            | PatchOutcome::Unknown => {}
        }
    }

    /// It was given up, and the Job controller is about to fail it.
    pub(crate) fn is_failing(&self) -> bool {
        self.view.job.is_some_and(|job| job.failing)
    }
}
