//! Sans-I/O state machine for the lifecycle of one claim.
//!
//! ```text
//!   Claiming ────► Waiting ────► Held ────► Releasing ────► Finished
//!   create or      wait for      renew      retry until
//!   take over      the grant      │         acknowledged
//!                                 │             ▲
//!                                 └──► Lost ────┘
//! ```
//!
//! It consumes [`LifecycleEvent`]s and returns [`Action`]s for the claim task to execute. The
//! per-state logic is in `claiming`, `holding` and `releasing`. [`ClaimLease`] decides whether the
//! lease is still valid and when to renew it.
//!
//! Invariants:
//!
//! - A claim that another process may still be using is never released; it is left to expire.
//! - A guard stops reporting its slots as held before the release is sent.
//! - At most one request is in flight. Until the claim exists, a write is never abandoned, because
//!   that could leak a claim.
//!
//! Time is always passed in; this module never reads a clock.

use std::sync::Arc;
use std::time::Duration;

use super::claiming::{ClaimTerms, Claimed, Claiming};
use super::holding;
use super::messages::{Act, Answer, Call, End, Event, Moment};
use super::releasing::Releasing;
use crate::data::{AcquireError, Belief, Loss, Stamp, lease_or_default};
use crate::hold::{ClaimLease, Intent, Numbers, Origin};
use crate::store::{ClaimVersion, StoreError};
use sluice_api::claim::{ClaimKind, ClaimPhase};
use sluice_core::is_missing;

/// Poll interval for a pending claim while the watch is healthy.
const READ_EVERY: Duration = Duration::from_secs(30);
/// Poll interval for a pending claim while the watch is down.
const READ_BLIND_EVERY: Duration = Duration::from_secs(2);
/// How often a held claim checks its lease against the clock, since timers stop while the machine
/// is suspended.
const TICK: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum State {
    Claiming(Box<Claiming>),
    Waiting {
        read: Stamp,
        spread: f64,
    },
    Held {
        handed_over: bool,
        /// The number of concurrent uses allowed, as last reported to the caller.
        allowed: u32,
    },
    Lost(Loss),
    Releasing {
        releasing: Box<Releasing>,
        /// Whether the claim was lost before this release, in which case the guard has already been
        /// notified.
        lost: bool,
    },
    Ended,
}

/// The state machine of one claim.
#[derive(Debug)]
pub(super) struct Life {
    terms: Arc<ClaimTerms>,
    state: State,
    /// The latest version of our claim; empty until the claim exists.
    claim: Arc<ClaimVersion>,
    origin: Origin,
    /// The request awaiting a response.
    under_way: Option<Call>,
    /// Start and length of the delay requested by an overloaded server. Nothing is sent until it
    /// has passed.
    pause: (Stamp, Duration),
    /// Whether the claim must be read because the watch may have missed a change.
    stale: bool,
    gave_up: bool,
    intent: Intent,
    acts: Vec<Act>,
}

impl Life {
    /// Creates a state machine with no claim yet. `limits` may have to be created first.
    pub(super) fn new(terms: ClaimTerms, limits: Vec<String>) -> Self {
        let terms = Arc::new(terms);
        let claiming = Claiming::new(Arc::clone(&terms), limits);
        Self {
            terms,
            state: State::Claiming(Box::new(claiming)),
            claim: Arc::default(),
            origin: Origin::Created {
                first_sent: Stamp::default(),
            },
            under_way: None,
            pause: (Stamp::default(), Duration::ZERO),
            stale: false,
            gave_up: false,
            intent: Intent::Keep,
            acts: Vec::new(),
        }
    }

    /// Creates a state machine for an existing claim.
    pub(super) fn of(terms: ClaimTerms, claimed: Claimed, at: &Moment) -> Self {
        let mut life = Self::new(terms, Vec::new());
        life.state = life.claimed(claimed, at);
        life
    }

    /// Returns a new state machine for the same request, for use after this one has released its
    /// claim.
    pub(super) fn restart(&self) -> Self {
        Self::new(ClaimTerms::clone(&self.terms), Vec::new())
    }

    /// Returns whether the claim exists and is waiting for its grant.
    pub(super) fn is_pending(&self) -> bool {
        matches!(self.state, State::Waiting { .. })
    }

    /// Returns whether the current state consumes watch updates. Until it does, the channel retains
    /// the latest one.
    pub(super) fn listens(&self) -> bool {
        matches!(self.state, State::Waiting { .. } | State::Held { .. })
    }

    /// Handles an event and returns the resulting actions. `lease` is set once the claim is
    /// granted.
    pub(super) fn on(
        &mut self,
        event: Event,
        lease: &mut Option<ClaimLease>,
        at: &Moment,
    ) -> Vec<Act> {
        match event {
            Event::Time => {}
            Event::GaveUp => self.gave_up = true,
            Event::Ended(intent) => self.intent = intent,
            Event::Missed => self.stale = true,
            Event::Seen(claim) => self.seen(claim, lease.as_mut(), at),
            Event::Answer(answer) => {
                if let Err(error) = &answer {
                    self.pause = (at.now, error.pause());
                }
                if let Some(request) = self.under_way.take()
                    && let Some(next) = self.answered(&request, answer, lease.as_mut(), at)
                {
                    self.state = next;
                }
            }
        }
        while let Some(next) = self.next(lease, at) {
            self.state = next;
        }
        std::mem::take(&mut self.acts)
    }

    /// Returns the time until the next timer event is needed, if any.
    pub(super) fn wakes_in(&self, lease: Option<&ClaimLease>, at: &Moment) -> Option<Duration> {
        let is_idle = self.under_way.is_none();
        let pause = self.pause_left(at);
        let left = match (&self.state, lease) {
            (State::Claiming(claiming), _) if is_idle => claiming.due_in(at.now).max(pause),
            (State::Waiting { read, spread }, _) if is_idle => {
                let due = read_every(*spread, at).saturating_sub(at.now.at_most_since(*read));
                due.max(pause)
            }
            (State::Held { .. }, Some(lease)) => {
                let due = if is_idle {
                    lease.due_in(at.now).max(pause)
                } else {
                    TICK
                };
                TICK.min(lease.changes_in(at.now)).min(due)
            }
            (State::Releasing { releasing, .. }, _) if is_idle => {
                releasing.due_in(at.now).max(pause)
            }
            _ => return None,
        };
        // Add a millisecond, because a timer may fire slightly early.
        Some(left + Duration::from_millis(1))
    }

    /// Returns the remainder of the delay requested by an overloaded server.
    fn pause_left(&self, at: &Moment) -> Duration {
        let (since, pause) = self.pause;
        pause.saturating_sub(at.now.at_most_since(since))
    }

    /// Returns whether a request may be sent now.
    fn may_send(&self, at: &Moment) -> bool {
        self.under_way.is_none() && self.pause_left(at).is_zero()
    }

    /// Sends any request that is due, and returns the next state if a transition is possible
    /// without another event.
    fn next(&mut self, lease: &mut Option<ClaimLease>, at: &Moment) -> Option<State> {
        let is_wanted = self.is_wanted();
        let is_idle = self.may_send(at);
        let may_end = matches!(self.under_way, None | Some(Call::User | Call::Read));
        match &mut self.state {
            State::Claiming(claiming) if may_end && !is_wanted => {
                let end = nothing(claiming, None);
                Some(self.end(end))
            }
            State::Claiming(claiming) if is_idle && claiming.due_in(at.now).is_zero() => {
                let request = claiming.send(at.now);
                self.send(request)
            }
            State::Waiting { read, spread } => {
                let due = at.now.at_most_since(*read) >= read_every(*spread, at);
                self.wait(due, lease, at)
            }
            State::Held {
                handed_over,
                allowed,
            } => {
                let lease = lease.as_mut()?;
                if *handed_over && lease.allowed() < *allowed {
                    *allowed = lease.allowed();
                    self.acts.push(Act::Recalled);
                }
                let handed_over = *handed_over;
                self.hold(handed_over, lease, at)
            }
            State::Lost(loss) if self.intent != Intent::Keep => {
                let loss = loss.clone();
                Some(self.give_back(&loss, lease.as_ref(), at))
            }
            State::Releasing { releasing, .. } if is_idle && releasing.due_in(at.now).is_zero() => {
                let request = releasing.request();
                self.send(request)
            }
            _ => None,
        }
    }

    /// Handles a response. Returns the next state if there is a transition.
    fn answered(
        &mut self,
        request: &Call,
        answer: Result<Answer, StoreError>,
        lease: Option<&mut ClaimLease>,
        at: &Moment,
    ) -> Option<State> {
        match &mut self.state {
            State::Claiming(claiming) => match claiming.answered(request, answer, at) {
                Ok(claimed) => claimed.map(|claimed| self.claimed(claimed, at)),
                Err(error) => {
                    let end = nothing(claiming, Some(error));
                    Some(self.end(end))
                }
            },
            State::Waiting { .. } => match answer {
                Ok(Answer::Found { claim, .. }) if claim.uid == self.claim.uid => {
                    self.claim = claim;
                    None
                }
                Ok(_) => Some(self.fail("the claim was deleted while waiting")),
                // The next poll retries the read.
                Err(_) => None,
            },
            State::Held { .. } => {
                let (claim, session) = (&self.claim, &self.terms.session);
                self.stale |= holding::answered(request, answer, claim, session, lease?, at);
                None
            }
            State::Releasing { releasing, lost } => {
                let released = releasing.answered(answer, at)?;
                let end = if *lost {
                    End::Over
                } else {
                    End::Released(released)
                };
                Some(self.end(end))
            }
            State::Lost(_) | State::Ended => None,
        }
    }

    /// Handles a watch event for a claim with our name.
    fn seen(&mut self, claim: Arc<ClaimVersion>, lease: Option<&mut ClaimLease>, at: &Moment) {
        let is_ours = claim.uid == self.claim.uid;
        match (&self.state, lease) {
            (State::Waiting { .. }, _) if is_ours && claim.version >= self.claim.version => {
                self.claim = claim;
            }
            (State::Held { .. }, Some(lease)) if is_ours => {
                lease.seen(&claim, &self.terms.session, at.now, at.roll);
            }
            (State::Held { .. }, _) => self.stale = true,
            _ => {}
        }
    }

    fn claimed(&mut self, claimed: Claimed, at: &Moment) -> State {
        self.acts.push(Act::Claimed(Arc::clone(&claimed.claim)));
        self.claim = claimed.claim;
        self.origin = claimed.origin;
        State::Waiting {
            read: at.now,
            spread: at.roll,
        }
    }

    /// Advances the `Waiting` state using the latest version of the claim. `due` means that it is
    /// time to poll.
    fn wait(&mut self, due: bool, lease: &mut Option<ClaimLease>, at: &Moment) -> Option<State> {
        let claim = Arc::clone(&self.claim);
        let status = &claim.status;
        if claim.spec.session != self.terms.session {
            self.acts.push(Act::Fail(AcquireError::IdConflict {
                id: self.terms.name.clone(),
                detail: "another process took it over".to_owned(),
            }));
            return Some(self.end(End::Over));
        }
        match status.phase {
            ClaimPhase::Pending if claim.is_ending() => {
                Some(self.fail("the claim was released by another process"))
            }
            ClaimPhase::Pending | ClaimPhase::Granted if !self.is_wanted() => {
                Some(self.let_go(self.origin.former_may_believe(), None, at))
            }
            ClaimPhase::Pending if self.may_send(at) && (due || self.stale) => {
                self.stale = false;
                self.send(Call::Read);
                self.state = State::Waiting {
                    read: at.now,
                    spread: at.roll,
                };
                None
            }
            ClaimPhase::Pending => None,
            ClaimPhase::Granted if takes(&claim) => {
                // Slots taken from a rate limit are not held but refill over time, so the claim is
                // finished.
                self.acts.push(Act::HandOver(claim));
                Some(self.release(None, at))
            }
            ClaimPhase::Granted => {
                let duration = lease_or_default(status.lease_duration_seconds);
                let seq = claim.spec.renew.seq;
                *lease = Some(ClaimLease::granted(
                    self.origin,
                    duration,
                    seq,
                    at.now,
                    at.roll,
                ));
                self.under_way = None;
                Some(State::Held {
                    handed_over: false,
                    allowed: u32::MAX,
                })
            }
            _ => Some(self.refused(&claim)),
        }
    }

    /// Advances the `Held` state, which lasts until the claim is lost or its guard is dropped.
    fn hold(&mut self, handed_over: bool, lease: &mut ClaimLease, at: &Moment) -> Option<State> {
        let gave_up = self.gave_up && !handed_over;
        if gave_up || self.intent != Intent::Keep {
            return Some(self.let_go(lease.former_may_believe(at.now), Some(lease), at));
        }
        match lease.belief(at.now) {
            Some(Belief::Lost) => {
                let loss = lease.loss().cloned().unwrap_or(Loss::Expired);
                self.acts.push(Act::Lost(loss.clone()));
                self.under_way = None;
                return Some(State::Lost(loss));
            }
            Some(Belief::Held | Belief::Suspect) if !handed_over => {
                self.acts.push(Act::HandOver(Arc::clone(&self.claim)));
                return Some(State::Held {
                    handed_over: true,
                    allowed: u32::MAX,
                });
            }
            _ => {}
        }
        if !self.may_send(at) {
            return None;
        }
        let stale = std::mem::take(&mut self.stale);
        let request = holding::due(&self.claim, stale, lease, at)?;
        self.send(request)
    }

    fn send(&mut self, request: Call) -> Option<State> {
        self.under_way = Some(request.clone());
        self.acts.push(Act::Send(request));
        None
    }

    fn is_wanted(&self) -> bool {
        !self.gave_up && self.intent == Intent::Keep
    }

    fn lives_as_its_pod(&self) -> bool {
        self.claim.spec.pod_ref.is_some()
    }

    /// Handles a pending claim that the controller moved to a final phase.
    fn refused(&mut self, claim: &ClaimVersion) -> State {
        let status = &claim.status;
        if is_missing(&status.reason) {
            self.acts.push(Act::LimitsMissing);
        }
        let request = self.terms.plan.shown.clone();
        let (reason, detail) = (status.reason.clone(), status.message.clone());
        self.acts.push(match status.phase {
            ClaimPhase::TimedOut => Act::TimedOut,
            ClaimPhase::Denied if is_missing(&reason) => {
                Act::Fail(AcquireError::Missing { request, detail })
            }
            ClaimPhase::Denied => Act::Fail(AcquireError::Denied {
                request,
                reason,
                detail,
            }),
            phase => Act::Fail(AcquireError::Unavailable(format!(
                "{request}: the claim became {phase:?} ({reason}) before the slots were acquired: {detail}"
            ))),
        });
        self.end(End::Over)
    }

    /// Gives up a claim that is no longer wanted. If `predecessor_may_hold`, it is left to expire
    /// instead of being released.
    fn let_go(
        &mut self,
        former_may_believe: bool,
        lease: Option<&ClaimLease>,
        at: &Moment,
    ) -> State {
        match self.intent {
            Intent::Yield => self.end(End::Yielded),
            Intent::Detach => self.end(End::Left),
            Intent::Keep | Intent::Release if former_may_believe => self.end(End::Left),
            Intent::Keep | Intent::Release => self.release(lease, at),
        }
    }

    /// Handles the drop of a lost claim's guard. Releases the claim if it is still ours, which may
    /// free its slots before the lease expires.
    fn give_back(&mut self, loss: &Loss, lease: Option<&ClaimLease>, at: &Moment) -> State {
        let former_may_believe = lease.is_some_and(|lease| lease.former_may_believe(at.now));
        let is_ours = matches!(loss, Loss::Expired | Loss::Revoked(_)) && !former_may_believe;
        if !is_ours || self.intent != Intent::Release {
            return self.end(End::Over);
        }
        let (claim, numbers) = (self.claim.at(), self.numbers(lease));
        let releasing = match *loss == Loss::Expired && self.lives_as_its_pod() {
            true => Releasing::until_known(claim, numbers, true, Duration::ZERO, at.now),
            false => Releasing::once(claim, numbers, at.now),
        };
        State::Releasing {
            releasing: Box::new(releasing),
            lost: true,
        }
    }

    fn release(&mut self, lease: Option<&ClaimLease>, at: &Moment) -> State {
        // Do not wait for an in-flight read or renewal.
        self.under_way = None;
        let pod = self.lives_as_its_pod();
        let numbers = self.numbers(lease);
        let lease = lease.map(ClaimLease::duration).unwrap_or_default();
        let releasing = Releasing::until_known(self.claim.at(), numbers, pod, lease, at.now);
        State::Releasing {
            releasing: Box::new(releasing),
            lost: false,
        }
    }

    /// Returns the claim's renewal sequence. Without a lease, this process has never renewed the
    /// claim.
    fn numbers(&self, lease: Option<&ClaimLease>) -> Numbers {
        let first = || Numbers::new(self.claim.spec.renew.seq);
        lease.map_or_else(first, |lease| lease.numbers().clone())
    }

    /// Finishes the task and fails the acquisition with this message.
    fn fail(&mut self, why: &str) -> State {
        let why = format!("{}: {why}", self.terms.plan.shown);
        self.acts.push(Act::Fail(AcquireError::Unavailable(why)));
        self.end(End::Over)
    }

    fn end(&mut self, end: End) -> State {
        self.under_way = None;
        self.acts.push(Act::End(end));
        State::Ended
    }
}

/// Returns the outcome of an acquisition that got no claim.
fn nothing(claiming: &Claiming, error: Option<AcquireError>) -> End {
    End::Nothing {
        error,
        open: claiming.is_open(),
        swapped: claiming.may_have_swapped().map(str::to_owned),
    }
}

/// Returns the poll interval for a pending claim, with up to 20% jitter.
fn read_every(spread: f64, at: &Moment) -> Duration {
    let every = match at.watched {
        true => READ_EVERY,
        false => READ_BLIND_EVERY,
    };
    every.mul_f64(0.8 + 0.4 * spread)
}

/// Returns whether the claim is a one-off take from a rate limit, which holds nothing.
pub(super) fn takes(claim: &ClaimVersion) -> bool {
    claim.spec.kind == ClaimKind::RateLimit && claim.status.comes_back.is_none()
}

#[cfg(test)]
#[path = "life_tests.rs"]
mod tests;
