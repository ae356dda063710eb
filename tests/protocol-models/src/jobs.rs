//! The `jobs` model: whole Jobs, whose gate users can close again (docs/internals/design.md 5.11).
//!
//! There is one slot and two Jobs. The controller sends a patch in one step, and it arrives in any
//! later step or never. Users edit a waiting Job's request, reapply its manifest, suspend and
//! resume a running Job, and delete it while its pods are running.
//!
//! `pods` covers multiple slots, multiple leaders and recounts; there, a Job is an ordinary
//! request.

use stateright::{Model, Property};

use crate::check::{Checkable, Configuration, Size, bug_name};
use crate::properties::{RUN, RUNS_AFTER_ABORT, STAYS};

const RUNS_AGAIN: &str = "a Job that its user suspended runs again";
const WAITS_FOR_PODS: &str = "a deleted Job holds its slot while its pods run";

const JOBS: [usize; 2] = [0, 1];
const ATTEMPT_MAX: u8 = 1;

/// Injected bugs. A configuration has at most one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// The patch that raises the attempt does not test that there is no record.
    RaisesAStartedJob,
    /// The patch that starts a Job does not test its attempt.
    StartsAnAbortedJob,
    /// The slot of a deleted Job is freed immediately.
    FreesADeletedJob,
    /// Reapplying a manifest with `suspend: false` starts a waiting Job.
    ApplyingStarts,
}

#[derive(Clone, Debug)]
struct Jobs {
    bug: Option<Bug>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Job {
    deleted: bool,
    complete: bool,
    resumed: bool,
    attempt: u8,
    /// It has the annotation `sluice.dev/granted`.
    record: bool,
    has_pods: bool,
    /// Its user suspended it after its start.
    paused: bool,
    /// In-flight patches: one bit for each attempt that a patch was computed for.
    starts: u8,
    raises: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    /// The Job and the attempt whose lease is in the status of the limit.
    lease: Option<(usize, u8)>,
    jobs: [Job; 2],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// The controller writes the lease.
    Take,
    /// The controller sends the patch that starts the Job.
    Start,
    StartArrives(u8),
    /// The controller cancels the grant: it sends the patch that raises the attempt.
    Raise,
    RaiseArrives(u8),
    /// The controller removes the lease.
    Free,
    /// The Job controller of Kubernetes creates the pods.
    CreatePods,
    /// The pods of a suspended or deleted Job have stopped.
    PodsStop,
    Complete,
    /// The user edits the request, and the policy *job-attempt* raises the attempt.
    Edit,
    /// The user reapplies the manifest, which has `suspend: false`.
    Apply,
    Suspend,
    Resume,
    Delete,
}

impl Jobs {
    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Returns `true` if the controller considers this Job to be waiting.
    fn waits(job: &Job) -> bool {
        let lives = !job.deleted && !job.complete;
        lives && !job.resumed && !job.has_pods && !job.record
    }

    fn may(&self, state: &State, it: usize, action: Action) -> bool {
        let job = &state.jobs[it];
        let waits = Self::waits(job);
        let holds = state.lease == Some((it, job.attempt));
        let lives = !job.deleted && !job.complete;
        match action {
            Action::Take => waits && state.lease.is_none(),
            Action::Start | Action::Raise => waits && holds,
            Action::StartArrives(attempt) => job.starts & 1 << attempt != 0,
            Action::RaiseArrives(attempt) => job.raises & 1 << attempt != 0,
            Action::Free => {
                let is_void = !job.deleted && !holds;
                let pods_matter = job.deleted && !self.is(Bug::FreesADeletedJob);
                let has_ended = job.complete || job.deleted;
                let is_over = has_ended && !(pods_matter && job.has_pods);
                state.lease.is_some_and(|lease| lease.0 == it) && (is_void || is_over)
            }
            Action::CreatePods => lives && job.resumed && !job.has_pods,
            Action::PodsStop => job.has_pods && (job.deleted || !job.resumed),
            Action::Complete => lives && job.resumed && job.has_pods,
            Action::Edit => lives && !job.resumed && !job.record && job.attempt < ATTEMPT_MAX,
            Action::Apply => self.is(Bug::ApplyingStarts) && lives && !job.resumed && !job.record,
            Action::Suspend => lives && job.resumed,
            Action::Resume => lives && !job.resumed && job.record,
            Action::Delete => lives,
        }
    }

    /// Applies a controller's patch as the API server would.
    fn arrives(&self, job: &mut Job, attempt: u8, starts: bool) {
        let tests_record = starts || !self.is(Bug::RaisesAStartedJob);
        let tests_attempt = !starts || !self.is(Bug::StartsAnAbortedJob);
        let has_record = job.record && tests_record;
        let differs = job.attempt != attempt && tests_attempt;
        if job.deleted || job.resumed || has_record || differs {
            return;
        }
        if starts {
            (job.resumed, job.record) = (true, true);
        } else {
            job.attempt = (attempt + 1).min(ATTEMPT_MAX);
        }
    }
}

impl Model for Jobs {
    type State = State;
    type Action = (usize, Action);

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        let arrivals =
            (0..=ATTEMPT_MAX).flat_map(|it| [Action::StartArrives(it), Action::RaiseArrives(it)]);
        let others = [
            Action::Take,
            Action::Start,
            Action::Raise,
            Action::Free,
            Action::CreatePods,
            Action::PodsStop,
            Action::Complete,
            Action::Edit,
            Action::Apply,
            Action::Suspend,
            Action::Resume,
            Action::Delete,
        ];
        let every: Vec<Action> = arrivals.chain(others).collect();
        let all = JOBS
            .into_iter()
            .flat_map(|job| every.iter().map(move |action| (job, *action)));
        actions.extend(all.filter(|(job, action)| self.may(state, *job, *action)));
    }

    fn next_state(&self, last: &State, (it, action): Self::Action) -> Option<State> {
        let mut state = *last;
        let job = &mut state.jobs[it];
        match action {
            Action::Take => state.lease = Some((it, job.attempt)),
            Action::Start => job.starts |= 1 << job.attempt,
            Action::StartArrives(attempt) => {
                job.starts &= !(1 << attempt);
                self.arrives(job, attempt, true);
            }
            Action::Raise => job.raises |= 1 << job.attempt,
            Action::RaiseArrives(attempt) => {
                job.raises &= !(1 << attempt);
                self.arrives(job, attempt, false);
            }
            Action::Free => state.lease = None,
            Action::CreatePods => job.has_pods = true,
            Action::PodsStop => job.has_pods = false,
            Action::Complete => (job.complete, job.has_pods) = (true, false),
            Action::Edit => job.attempt += 1,
            Action::Apply | Action::Resume => job.resumed = true,
            Action::Suspend => (job.resumed, job.paused) = (false, true),
            Action::Delete => job.deleted = true,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RUN, |_, state: &State| {
                state.jobs.iter().filter(|it| it.has_pods).count() <= 1
            }),
            Property::always(STAYS, |_, state: &State| {
                JOBS.into_iter().all(|job| {
                    let has_lease = state.lease.is_some_and(|lease| lease.0 == job);
                    has_lease || !state.jobs[job].has_pods
                })
            }),
            Property::sometimes(RUNS_AFTER_ABORT, |_, state: &State| {
                state.jobs.iter().any(|it| it.has_pods && it.attempt > 0)
            }),
            Property::sometimes(RUNS_AGAIN, |_, state: &State| {
                state
                    .jobs
                    .iter()
                    .any(|it| it.has_pods && it.paused && it.resumed)
            }),
            Property::sometimes(WAITS_FOR_PODS, |_, state: &State| {
                state.jobs.iter().any(|it| it.has_pods && it.deleted)
            }),
        ]
    }
}

pub(crate) fn configurations() -> Vec<Configuration> {
    let breaks = |bug, steps| {
        let model = Jobs { bug: Some(bug) };
        model.breaks(&bug_name(bug), RUN, steps)
    };
    vec![
        Jobs { bug: None }.holds("two Jobs", Size::Small),
        breaks(Bug::RaisesAStartedJob, 12),
        breaks(Bug::StartsAnAbortedJob, 10),
        breaks(Bug::FreesADeletedJob, 10),
        breaks(Bug::ApplyingStarts, 4),
    ]
}
