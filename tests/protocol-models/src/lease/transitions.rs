//! State transitions of the `lease` model: the effect of each action on the claim, guards and
//! controllers.

use super::{
    Action, Bug, Content, Controller, Event, Guard, GuardPhase, Patch, Phase, Renewal, Response,
    Seq, State, Ticks,
};

impl Renewal {
    pub(super) fn act(&self, state: &mut State, action: Action) -> Option<()> {
        match action {
            Action::Tick(gains) => self.tick(state, gains),
            Action::Renew(at) => {
                let seq = self.next_seq(state, at);
                let after = if self.is(Bug::CopyRenewsWithoutSeqTest) {
                    None
                } else {
                    state.guards[at].known
                };
                send(state, at, Content::Renew, seq, after)?;
            }
            Action::RenewAgain(at) => {
                let seq = self.next_seq(state, at).saturating_sub(1);
                send(state, at, Content::Renew, seq, None)?;
            }
            Action::Release(at) => {
                if !self.is(Bug::HoldsUntilReleaseAcknowledged) {
                    state.guards[at].end();
                }
                let after = if self.is(Bug::CopyReleasesWithoutSeqTest) {
                    None
                } else {
                    state.guards[at].known
                };
                send(state, at, Content::Release, 0, after)?;
            }
            Action::Effect(_) => state.effect = self.linger(),
            Action::Die => state.guards[0].end(),
            Action::Read => state.guards[1].phase = GuardPhase::Read(state.claim.seq),
            Action::Swap => {
                let GuardPhase::Read(seq) = state.guards[1].phase else {
                    return None;
                };
                let new = seq + u8::from(!self.is(Bug::SwapWithoutNewSeq));
                state.guards[1].phase = GuardPhase::Idle;
                send(state, 1, Content::Swap(seq), new, None)?;
            }
            Action::Copy => {
                state.guards[1] = Guard {
                    phase: GuardPhase::Saved,
                    ..state.guards[0]
                };
            }
            Action::Wake => {
                state.guards[1].phase = GuardPhase::Holding;
                state.copy_grace = self.hold;
            }
            Action::Reread(at) => self.reread(state, at),
            Action::Arrive(patch) => self.arrive(state, patch)?,
            Action::ReadResponse(patch) => self.read_response(state, patch)?,
            Action::Lose(patch) => {
                take(state, patch)?;
            }
            Action::Observe(at) => self.observe(state, at),
            Action::Revoke(_) => state.claim.phase = Phase::Revoked,
            Action::Force => state.claim.phase = Phase::RevokedByForce,
            Action::Delete => state.claim.phase = Phase::Gone,
            Action::PassOn(_) => {
                state.passed_on = true;
                state.controllers = [Controller::default(); super::CONTROLLERS];
            }
        }

        rank(state);
        state.controllers.sort();
        // A patch that tests the previous `seq` has no effect when it arrives again.
        let again = |it: &Patch| it.after.is_none() || self.is(Bug::CopiesUseSameSeq);
        state
            .in_flight
            .retain(|it| again(it) || it.response != Response::Read);

        // An identical patch does no more than the first one and its duplicates.
        state.in_flight.sort();
        state.in_flight.dedup();
        Some(())
    }

    /// One more than the highest `seq` that the guard knows to be in use. Two copies of a guard raise it by random steps, so
    /// their numbers differ.
    fn next_seq(&self, state: &State, guard: usize) -> Seq {
        let same_seq = self.is(Bug::CopiesUseSameSeq);
        let copied = self.has(Event::Copy);
        let known = state
            .in_flight
            .iter()
            .filter(|patch| patch.guard == guard || copied && !same_seq);
        let highest = known.map(|patch| patch.seq).max().unwrap_or_default();
        let claimed = if same_seq {
            state.guards[guard].known
        } else {
            None
        };
        highest.max(claimed.unwrap_or(state.claim.seq)) + 1
    }

    fn tick(&self, state: &mut State, gains: Option<usize>) {
        let longest = self.expiry() + self.lock_delay();
        for (at, controller) in state.controllers.iter_mut().enumerate() {
            if controller.observed.is_none() {
                continue;
            }
            let gained = gains == Some(at);
            controller.gained |= gained;
            controller.elapsed = longest.min(controller.elapsed + 1 + u8::from(gained));
        }

        for guard in &mut state.guards {
            if guard.phase == GuardPhase::Saved {
                continue;
            }
            guard.phase = match (guard.phase, guard.left.saturating_sub(1)) {
                (GuardPhase::Waiting(_) | GuardPhase::Holding, 0) => guard.ended(),
                (GuardPhase::Waiting(ticks), _) if ticks + 1 >= self.hold => GuardPhase::Holding,
                (GuardPhase::Waiting(ticks), _) => GuardPhase::Waiting(ticks + 1),
                (phase, _) => phase,
            };
            guard.left = guard.left.saturating_sub(1);
        }

        for patch in &mut state.in_flight {
            let matters = matches!(patch.response, Response::None | Response::Applied);
            if matters && patch.content != Content::Release {
                patch.age = self.hold.min(patch.age + 1);
            }
        }

        state.effect = state.effect.saturating_sub(1);
        state.copy_grace = state.copy_grace.saturating_sub(1);
        if self.is(Bug::WallClock) {
            state.claim.age = longest.min(state.claim.age + 1);
        }
    }

    /// Applies a guard's patch as the API server would.
    fn arrive(&self, state: &mut State, patch: Patch) -> Option<()> {
        take(state, patch)?;
        let claim = &mut state.claim;
        let granted = claim.phase == Phase::Granted
            || self.is(Bug::RenewsARevokedClaim) && claim.phase != Phase::Gone;
        let own = claim.session == patch.guard || self.has(Event::Copy);
        let is_known = |after| after == claim.seq && !claim.released;
        let known = patch.after.is_none_or(is_known);
        let response = match patch.content {
            Content::Release => {
                let own = own || self.is(Bug::ReleaseWithoutSessionTest);
                claim.released |= own && known && claim.phase != Phase::Gone;
                if self.is(Bug::HoldsUntilReleaseAcknowledged) {
                    Response::Applied
                } else {
                    return Some(());
                }
            }
            Content::Renew => {
                let own = own || self.is(Bug::RenewWithoutSessionTest);
                if !granted || !own {
                    Response::Rejected
                } else if !known || patch.seq < claim.seq && !self.is(Bug::SeqDecreases) {
                    // A later renewal was applied, so nothing is lost, unless it was that of a copy.
                    Response::Read
                } else {
                    claim.seq = patch.seq;
                    if self.is(Bug::WallClock) {
                        claim.age = patch.age;
                    }
                    Response::Applied
                }
            }
            Content::Swap(observed) => {
                let decreases = patch.seq < claim.seq;
                let same = observed == claim.seq || self.is(Bug::SwapWithoutSeqTest) && !decreases;
                let kept = !claim.released || self.is(Bug::SwapWithoutReleaseTest);
                if granted && kept && claim.session == 0 && same {
                    claim.session = 1;
                    claim.seq = patch.seq;
                    Response::Applied
                } else {
                    Response::Rejected
                }
            }
        };

        let first = patch.response == Response::None;
        let response = if first { response } else { patch.response };
        let age = match response {
            Response::None | Response::Applied => patch.age,
            Response::Rejected | Response::Read => 0,
        };
        state.in_flight.push(Patch {
            age,
            response,
            ..patch
        });
        Some(())
    }

    /// Delivers a response to its guard. The patch may still arrive again.
    fn read_response(&self, state: &mut State, patch: Patch) -> Option<()> {
        take(state, patch)?;
        let guard = &mut state.guards[patch.guard];
        let age = if self.is(Bug::DeadlineFromResponse) {
            0
        } else {
            patch.age
        };
        let left = self.hold - age;

        match (patch.response, patch.content, guard.phase) {
            (_, Content::Release, _) => guard.end(),
            (Response::Applied, _, GuardPhase::Holding | GuardPhase::Waiting(_)) => {
                guard.renewed(patch.seq, left)
            }
            (Response::Applied, _, GuardPhase::Idle) if left > 0 => {
                guard.left = left;
                guard.phase = if self.is(Bug::AdopterHoldsImmediately) || self.has(Event::Dies) {
                    GuardPhase::Holding
                } else {
                    GuardPhase::Waiting(0)
                };
            }
            // A guard whose renewal is rejected has lost the claim. A guard whose swap is rejected may retry: perhaps
            // the swap was sent twice, and the first copy was applied.
            (Response::Rejected, Content::Renew, GuardPhase::Holding | GuardPhase::Waiting(_)) => {
                guard.end()
            }
            _ => {}
        }

        if patch.content != Content::Release {
            state.in_flight.push(Patch {
                age: 0,
                response: Response::Read,
                ..patch
            });
        }
        Some(())
    }

    /// A guard reads the claim. A `seq` that it has not sent is that of a copy, which has won the claim.
    fn reread(&self, state: &mut State, at: usize) {
        let claim = state.claim;
        let guard = &mut state.guards[at];
        let mut own = state.in_flight.iter().filter(|patch| patch.guard == at);
        let sent = own.find(|patch| patch.content == Content::Renew && patch.seq == claim.seq);
        if claim.phase != Phase::Granted || claim.released {
            guard.end();
        } else if let Some(patch) = sent {
            let counts = matches!(patch.response, Response::None | Response::Applied);
            let left = if counts { self.hold - patch.age } else { 0 };
            guard.renewed(patch.seq, left);
        } else if guard.known != Some(claim.seq) {
            guard.end();
            (guard.phase, guard.known) = (GuardPhase::Over { alone: false }, None);
        }
    }

    fn observe(&self, state: &mut State, at: usize) {
        let observation = state.observation();
        let controller = &mut state.controllers[at];
        let counts_on = self.is(Bug::DeletedClaimFreesByLastObservation)
            && observation.0 == Phase::Gone
            && controller.observed.is_some();
        *controller = if counts_on {
            Controller {
                observed: Some(observation),
                ..*controller
            }
        } else {
            Controller {
                observed: Some(observation),
                ..Controller::default()
            }
        };
    }
}

impl Guard {
    /// Returns its phase once it stops. A guard that was waiting for the previous guard cannot know whether that one
    /// has stopped.
    fn ended(self) -> GuardPhase {
        let alone = !matches!(
            self.phase,
            GuardPhase::Waiting(_) | GuardPhase::Over { alone: false }
        );
        GuardPhase::Over { alone }
    }

    /// A renewal was applied.
    fn renewed(&mut self, seq: Seq, left: Ticks) {
        self.left = self.left.max(left);
        self.known = self.known.map(|known| known.max(seq));
    }

    /// Stops using the slot permanently.
    fn end(&mut self) {
        self.phase = self.ended();
        self.left = 0;
    }
}

/// Replaces each number by its rank among those that still matter, because only their order counts.
fn rank(state: &mut State) {
    let mut seqs = vec![&mut state.claim.seq];
    for patch in &mut state.in_flight {
        seqs.extend(&mut patch.after);
        match &mut patch.content {
            Content::Release => continue,
            Content::Renew => {}
            Content::Swap(observed) => seqs.push(observed),
        }
        seqs.push(&mut patch.seq);
    }

    for controller in &mut state.controllers {
        if let Some((Phase::Granted, seq)) = &mut controller.observed {
            seqs.push(seq);
        }
    }

    for guard in &mut state.guards {
        seqs.extend(&mut guard.known);
        if let GuardPhase::Read(seq) = &mut guard.phase {
            seqs.push(seq);
        }
    }

    seqs.sort_unstable();
    let mut rank = 0;
    let mut before = None;
    for seq in seqs {
        rank += Seq::from(before.is_some_and(|before| before < *seq));
        before = Some(*seq);
        *seq = rank;
    }
}

fn send(
    state: &mut State,
    guard: usize,
    content: Content,
    seq: Seq,
    after: Option<Seq>,
) -> Option<()> {
    let patch = Patch {
        guard,
        content,
        seq,
        after,
        age: 0,
        response: Response::None,
    };
    (!state.in_flight.contains(&patch)).then(|| state.in_flight.push(patch))
}

fn take(state: &mut State, patch: Patch) -> Option<Patch> {
    let at = state.in_flight.iter().position(|it| *it == patch)?;
    Some(state.in_flight.remove(at))
}
