//! State transitions of the `pods` model: the effect of each action on objects and leader state.

use super::{Action, Bug, Leader, Phase, Pod, Pods, REQUESTS, SLOTS, State, Status};
use crate::leases::{Attempt, Lease, Leases, Limit, Set};

impl Pods {
    pub(super) fn act(&self, state: &mut State, action: Action) -> Option<()> {
        match action {
            Action::Plan(at, request) => {
                let Pod { attempt, wants, .. } = state.pods[request];
                state.leaders[at] = Leader::Granting {
                    request,
                    attempt,
                    wants,
                    ready: Set::default(),
                };
            }
            Action::Take(at, limit)
            | Action::PassDisabled(at, limit)
            | Action::PassByCache(at, limit) => {
                self.make_ready(state, at, limit, action);
            }
            Action::OpenGate(at) => self.open_gate(state, at),
            Action::DecideAbort(at, request) => {
                let from = state.pods[request].attempt;
                state.leaders[at] = Leader::Aborting { request, from };
            }
            Action::Abort(at) => {
                let Leader::Aborting { request, from } = state.leaders[at] else {
                    return None;
                };
                self.raise(&mut state.pods[request], from, Bug::AbortWithoutGateTest);
                state.leaders[at] = Leader::Idle;
            }
            Action::List(at, limit) => state.leaders[at] = self.list(state, limit),
            Action::RecountRaise(at, request) => {
                let Leader::Recounting { listed, .. } = state.leaders[at] else {
                    return None;
                };
                let from = listed[request]?;
                self.raise(&mut state.pods[request], from, Bug::RecountWithoutGateTest);
            }
            Action::Adopt(at) => self.adopt(state, at),
            Action::DecideRemove(at, limit, lease) => {
                state.leaders[at] = Leader::Removing { limit, lease };
            }
            Action::Remove(at) => {
                let Leader::Removing { limit, lease } = state.leaders[at] else {
                    return None;
                };
                state.limits[limit].leases.remove(lease);
                state.leaders[at] = Leader::Idle;
            }
            Action::Forget(at) => state.leaders[at] = Leader::Idle,
            Action::Release(limit, lease) => state.limits[limit].leases.remove(lease),
            Action::End(_) | Action::Create(_) | Action::Edit(_) | Action::Forge(_) => {
                self.change_pod(state, action);
            }
            Action::Flip => {
                state.left.flips -= 1;
                state.limits[0].disabled ^= true;
                if !self.is(Bug::RecountOutlivesDisabled) {
                    // A recount ends with a write that tests the generation its
                    // leader has observed. This edit changes the generation.
                    state.restart_recounts(0);
                }
            }
            Action::Recreate => self.recreate(state),
        }
        state.leaders.sort();
        Some(())
    }

    fn make_ready(&self, state: &mut State, at: usize, limit: Limit, action: Action) {
        if let Leader::Granting {
            request,
            attempt,
            ready,
            ..
        } = &mut state.leaders[at]
        {
            *ready = ready.with(limit);
            let status = &mut state.limits[limit];
            match action {
                Action::PassDisabled(..) if !self.is(Bug::DisabledUnmarked) => {
                    status.open = true;
                    status.fenced = false;
                    status.was_open = self.is(Bug::OpenFromCache);
                }
                Action::Take(..) => status.leases.insert(Lease {
                    request: *request,
                    attempt: *attempt,
                }),
                _ => {}
            }
        }
    }

    fn open_gate(&self, state: &mut State, at: usize) {
        let Leader::Granting {
            request,
            attempt,
            wants,
            ..
        } = state.leaders[at]
        else {
            return;
        };
        state.leaders[at] = Leader::Idle;

        let pod = &mut state.pods[request];
        let same_attempt = pod.attempt == attempt || self.is(Bug::OpenGateWithoutAttemptTest);
        let same_request = pod.wants == wants || self.is(Bug::OpenGateWithoutAnnotationTest);
        if pod.phase == Phase::Gated && same_attempt && same_request {
            pod.phase = Phase::Running(attempt, pod.wants);
            for limit in pod.wants.iter() {
                let counts = state.limits[limit].fenced && !state.limits[limit].disabled;
                state.overrun |= counts && state.running(limit).count() > SLOTS;
            }
        }
    }

    fn list(&self, state: &State, limit: Limit) -> Leader {
        let mut listed = [None; REQUESTS];
        for (request, pod) in state.pods.iter().enumerate() {
            let named = pod.phase == Phase::Gated && pod.wants.has(limit);
            if named && !self.is(Bug::RecountByWaiting) {
                listed[request] = Some(pod.attempt);
            }
        }
        Leader::Recounting { limit, listed }
    }

    fn adopt(&self, state: &mut State, at: usize) {
        let Leader::Recounting { limit, .. } = state.leaders[at] else {
            return;
        };
        state.leaders[at] = Leader::Idle;
        if state.limits[limit].fenced || state.limits[limit].disabled {
            return;
        }

        let holders: Vec<Lease> = state.running(limit).collect();
        let status = &mut state.limits[limit];
        for lease in holders {
            let there = status.leases.has_any_of(lease.request);
            if self.is(Bug::NoAdoption) || there && self.is(Bug::ZombieLeaseSatisfiesAdoption) {
                continue;
            }
            status.leases.remove_all_of(lease.request);
            status.leases.insert(lease);
        }
        status.fenced = true;
        status.open = false;
    }

    fn change_pod(&self, state: &mut State, action: Action) {
        match action {
            Action::End(request) => state.pods[request].phase = Phase::Ended,
            Action::Create(request) => state.pods[request].phase = Phase::Gated,
            Action::Edit(request) => {
                state.left.edits -= 1;
                let pod = &mut state.pods[request];
                pod.wants = pod.wants.toggled(1);
                pod.attempt += u8::from(self.edits_raise);
            }
            Action::Forge(request) => {
                state.left.forgeries -= 1;
                state.pods[request].attempt = 0;
            }
            _ => {}
        }
    }

    fn recreate(&self, state: &mut State) {
        state.left.recreations -= 1;
        let limit = self.recreated;
        state.restart_recounts(limit);
        let lost =
            |leader: &Leader| matches!(leader, Leader::Removing { limit: of, .. } if *of == limit);
        for leader in state.leaders.iter_mut().filter(|it| lost(it)) {
            *leader = Leader::Idle;
        }
        state.limits[limit] = Status {
            disabled: false,
            open: false,
            fenced: self.is(Bug::NoRecount),
            leases: Leases::default(),
            was_open: state.limits[limit].was_open,
        };
    }

    fn raise(&self, pod: &mut Pod, from: Attempt, untested: Bug) {
        let gated = pod.phase == Phase::Gated;
        let runs = matches!(pod.phase, Phase::Running(..));
        if pod.attempt == from && (gated || runs && self.is(untested)) {
            pod.attempt = from + 1;
        }
    }
}
