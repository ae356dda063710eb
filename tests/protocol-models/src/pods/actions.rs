//! Enabled actions of the `pods` model: local decisions by leaders, delivery of in-flight patches,
//! and remaining user actions.

use super::{Action, Bug, Leader, Phase, Pod, Pods, REQUESTS, SLOTS, State, Status};
use crate::leases::{Attempt, Lease};

impl Pods {
    fn is_void(&self, pod: Pod, lease: Lease) -> bool {
        let without_gate =
            self.is(Bug::AbortWithoutGateTest) || self.is(Bug::RecountWithoutGateTest);
        let may_be_void = match pod.phase {
            Phase::Gated => true,
            Phase::Running(..) => without_gate,
            Phase::Absent | Phase::Ended => false,
        };
        may_be_void && lease.attempt < pod.attempt
    }

    fn grant_actions(&self, state: &State, at: usize, actions: &mut Vec<Action>) {
        let Leader::Granting {
            request,
            attempt,
            wants,
            ready,
        } = state.leaders[at]
        else {
            return;
        };

        for limit in wants.iter().filter(|limit| !ready.has(*limit)) {
            let status = state.limits[limit];
            let mine = status.leases.has(Lease { request, attempt });
            let has_capacity = status.leases.len() < SLOTS && !status.leases.has_any_of(request);
            if status.disabled {
                actions.push(Action::PassDisabled(at, limit));
            } else if status.fenced && (mine || has_capacity) {
                actions.push(Action::Take(at, limit));
            }
            if self.is(Bug::OpenFromCache) && status.was_open && !status.disabled {
                actions.push(Action::PassByCache(at, limit));
            }
        }

        if ready == wants {
            actions.push(Action::OpenGate(at));
        }
    }

    fn idle_actions(&self, state: &State, at: usize, actions: &mut Vec<Action>) {
        for request in (0..REQUESTS).filter(|it| state.pods[*it].phase == Phase::Gated) {
            actions.push(Action::Plan(at, request));
            let attempt = state.pods[request].attempt;
            let held = |status: &Status| status.leases.has(Lease { request, attempt });
            if attempt < self.last_attempt && state.limits.iter().any(held) {
                actions.push(Action::DecideAbort(at, request));
            }
        }
        for (limit, status) in state.limits.iter().enumerate() {
            if !status.fenced && !status.disabled {
                actions.push(Action::List(at, limit));
            }
            let void = |lease: &Lease| self.is_void(state.pods[lease.request], *lease);
            let leases = status.leases.iter().filter(void);
            actions.extend(leases.map(|lease| Action::DecideRemove(at, limit, lease)));
        }
    }

    pub(super) fn leader_actions(&self, state: &State, at: usize, actions: &mut Vec<Action>) {
        match state.leaders[at] {
            // Leaders are symmetric, so only one idle leader acts.
            Leader::Idle if at > 0 && state.leaders[at - 1] == Leader::Idle => return,
            Leader::Idle => return self.idle_actions(state, at, actions),
            Leader::Granting { .. } => self.grant_actions(state, at, actions),
            Leader::Aborting { .. } => actions.push(Action::Abort(at)),
            Leader::Removing { .. } => actions.push(Action::Remove(at)),
            Leader::Recounting { listed, .. } => self.recount_actions(state, at, listed, actions),
        }
        actions.push(Action::Forget(at));
    }

    fn recount_actions(
        &self,
        state: &State,
        at: usize,
        listed: [Option<Attempt>; REQUESTS],
        actions: &mut Vec<Action>,
    ) {
        let mut left = false;
        for (request, pod) in state.pods.iter().enumerate() {
            if listed[request] != Some(pod.attempt) {
                continue;
            }
            let gated = pod.phase == Phase::Gated;
            let runs = matches!(pod.phase, Phase::Running(..));
            left |= gated;
            if (gated || runs && self.is(Bug::RecountWithoutGateTest))
                && pod.attempt < self.last_attempt
            {
                actions.push(Action::RecountRaise(at, request));
            }
        }
        if !left {
            actions.push(Action::Adopt(at));
        }
    }

    pub(super) fn user_actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (request, pod) in state.pods.iter().enumerate() {
            match pod.phase {
                Phase::Absent => actions.push(Action::Create(request)),
                Phase::Running(..) => actions.push(Action::End(request)),
                Phase::Gated => {
                    let raised = !self.edits_raise || pod.attempt < self.last_attempt;
                    let empty = pod.wants.toggled(1).is_empty();
                    if state.left.edits > 0 && raised && !empty {
                        actions.push(Action::Edit(request));
                    }
                    if state.left.forgeries > 0 && pod.attempt > 0 {
                        actions.push(Action::Forge(request));
                    }
                }
                Phase::Ended => {}
            }
        }

        if state.left.flips > 0 {
            actions.push(Action::Flip);
        }
        if state.left.recreations > 0 {
            actions.push(Action::Recreate);
        }
    }
}
