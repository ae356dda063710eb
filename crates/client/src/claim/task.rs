//! The driver for one claim's state machine: executes its actions and feeds it events.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Once};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tracing::{debug, warn};

use super::caller::{Caller, GaveUp};
use super::life::{Life, takes};
use super::messages::{Act, Answer, Call, End, Event, Moment};
use super::{orphans, requests};
use crate::data::{AcquireError, Loss, ReleaseError, Token, sleep};
use crate::engine::{ClaimNews, Counted, Engine, NameLock, Permit, Registration};
use crate::hold::{EventKind, Grant, Hold, Intent};
use crate::store::{ClaimVersion, StoreError};

/// A request in flight.
type UnderWay = BoxFuture<'static, Result<Answer, StoreError>>;

/// The task that manages one claim.
///
/// Field order matters: the claim name must be freed before the task leaves the engine's task
/// count.
pub(super) struct Task {
    life: Life,
    caller: Caller,
    hold: Arc<Hold>,
    engine: Arc<Engine>,
    news: watch::Receiver<Option<ClaimNews>>,
    /// Locks the claim name in the pod until the claim is released or this task finishes.
    name_lock: Option<NameLock>,
    registration: Option<Registration>,
    /// Held for as long as the claim is pending, unless it is exempt from admission control.
    permit: Option<Permit>,
    _counted: Counted,
}

/// Returns the current time and watch health, as input for the state machine.
pub(super) fn moment(engine: &Engine) -> Moment {
    Moment {
        now: engine.now(),
        roll: fastrand::f64(),
        watched: engine.watch_works.load(Ordering::Relaxed),
    }
}

impl Task {
    pub(super) fn new(
        life: Life,
        caller: Caller,
        hold: Arc<Hold>,
        registration: Registration,
        counted: Counted,
        name_lock: Option<NameLock>,
    ) -> Self {
        Self {
            life,
            caller,
            hold,
            engine: Arc::clone(counted.engine()),
            news: registration.news.clone(),
            name_lock,
            registration: Some(registration),
            permit: None,
            _counted: counted,
        }
    }

    /// Sets the permit under which the claim is created.
    pub(super) fn with_permit(self, permit: Option<Permit>) -> Self {
        Self { permit, ..self }
    }

    /// Runs the task to completion.
    pub(super) async fn run(mut self) {
        loop {
            let (end, was_preempted) = self.follow().await;
            if !was_preempted || !self.caller.is_waiting() {
                return self.end(end);
            }
            if end != End::Released(Ok(())) {
                let request = &self.caller.plan().shown;
                let message = format!("{request}: failed to withdraw its claim; retry the request");
                self.caller.fail(AcquireError::Unavailable(message));
                return self.end(end);
            }
            if !self.requeue().await {
                return self.hold.end(Ok(()));
            }
        }
    }

    /// Waits for a new permit after the claim was withdrawn. Returns false if the caller gives up first.
    async fn requeue(&mut self) -> bool {
        self.engine.note_done(&self.hold.uid());
        self.hold.set_uid("");
        self.life = self.life.restart();
        let Some(permit) = &self.permit else {
            return true;
        };
        permit.requeue();
        self.caller.wait_for(permit.admitted()).await
    }

    /// Drives the state machine to completion. Also returns whether the claim was withdrawn because
    /// of a preemption.
    async fn follow(&mut self) -> (End, bool) {
        let mut was_preempted = false;
        let mut under_way: Option<UnderWay> = None;
        let mut event = Event::Time;
        loop {
            let at = moment(&self.engine);
            let (acts, wakes_in) = self.hold.with_lease(|lease| {
                let acts = self.life.on(event, lease, &at);
                (acts, self.life.wakes_in(lease.as_ref(), &at))
            });
            for act in acts {
                match act {
                    Act::Send(request) => under_way = Some(self.send(request)),
                    Act::End(end) => return (end, was_preempted),
                    act => self.perform(act),
                }
            }
            let listens = self.life.listens();
            let preemptible = self.permit.as_ref().filter(|_| self.life.is_pending());
            event = tokio::select! {
                biased;
                why = self.caller.gives_up() => match why {
                    GaveUp::Ended(intent) => Event::Ended(intent),
                    _ => Event::GaveUp,
                },
                answer = answered(&mut under_way) => Event::Answer(answer),
                news = next_news(&mut self.news), if listens => match news {
                    ClaimNews::Version(version) => Event::Seen(version),
                    ClaimNews::Look => Event::Missed,
                },
                () = preempted(preemptible) => {
                    was_preempted = true;
                    Event::GaveUp
                }
                () = sleep(wakes_in) => Event::Time,
            };
        }
    }

    fn perform(&mut self, act: Act) {
        match act {
            Act::Claimed(claim) => {
                self.hold.set_uid(&claim.uid);
                // A claim that can be taken over keeps its queue position for the next process.
                let plan = self.caller.plan();
                if plan.id.is_none() && !plan.spec.takeover {
                    self.engine.record.add(&claim.uid, &claim.name);
                }
            }
            Act::HandOver(claim) => self.hand_over(&claim),
            Act::Fail(error) => self.caller.fail(error),
            Act::TimedOut => self.caller.timed_out(),
            Act::LimitsMissing => {
                let wanted = self.caller.plan().wanted();
                for wanted in wanted.iter().filter(|wanted| !wanted.lock) {
                    self.engine.note_limit(&wanted.key, false);
                }
            }
            Act::Recalled => self.caller.recalled(),
            Act::Lost(loss) => self.lost(loss),
            // Handled by the loop in `drive`.
            Act::Send(_) | Act::End(_) => {}
        }
    }

    /// Notifies the caller that the claim is granted.
    fn hand_over(&mut self, claim: &ClaimVersion) {
        self.permit = None;
        warn_if_lease_is_lowered(claim);
        let uses = claim.status.uses.and_then(|uses| u32::try_from(uses).ok());
        let tokens = tokens(claim);
        debug!(target: "sluice::client", claim = claim.name, ?tokens, "granted");
        let namespace = self.engine.store().namespace();
        let grant = Grant {
            missing: self.caller.plan().missing(&tokens, namespace),
            tokens,
            known_by: claim.status.grants.iter().map(|it| it.token).collect(),
            uses: uses.unwrap_or(1),
            copies: claim.spec.copies_in(&claim.status),
            comes_back: claim.status.comes_back,
            notified_at: None,
        };
        self.hold.grant(|it| *it = grant);
        let takes = takes(claim);
        // A pooled claim emits an event for each use instead.
        if !self.hold.is_kept() {
            // The claim is in use from now on.
            self.engine.record.remove(&claim.uid);
            let waited = self.caller.waited();
            let event = self.emit(EventKind::Acquired { waited });
            // Slots taken from a rate limit have no `Released` event.
            self.hold.set_acquired_event(if takes { 0 } else { event });
        }
        if !self.caller.succeed() || takes {
            // The caller is gone, or has nothing to hold.
            self.hold.intend(Intent::Release);
        }
    }

    fn lost(&mut self, loss: Loss) {
        self.hold.lose(loss.clone());
        let follows = self.hold.acquired_event();
        if follows == 0 {
            let why = format!(
                "{}: the claim was lost before the slots were acquired: {loss}",
                self.caller.plan().shown
            );
            self.caller.fail(AcquireError::Unavailable(why));
        } else {
            self.emit_lost(loss.clone(), follows);
        }
        let claim = self.hold.name().to_owned();
        self.hold.end(Err(ReleaseError::Lost { claim, loss }));
    }

    /// Finishes the task. No further requests are sent.
    fn end(mut self, end: End) {
        let claim = self.hold.name().to_owned();
        let (uid, held) = (self.hold.uid(), self.hold.held_for());
        let follows = self.hold.acquired_event();
        let ended = match end {
            End::Nothing {
                error,
                open,
                swapped,
            } => {
                // Free the name for a later acquisition. Until one starts, `orphans` searches for
                // the claim.
                if open {
                    self.engine.note_no_answer(&claim);
                }
                self.registration = None;
                self.name_lock = None;
                if let Some(uid) = swapped {
                    self.engine.leave_alone(&uid);
                }
                if open {
                    orphans::look_for(&self.engine, &claim);
                }
                if let Some(error) = error {
                    self.caller.fail(error);
                }
                Ok(())
            }
            End::Over => {
                self.engine.note_done(&uid);
                Ok(())
            }
            End::Left => {
                debug!(target: "sluice::client", claim, "leaving the claim to expire");
                self.engine.record.remove(&uid);
                self.engine.leave_alone(&uid);
                Ok(())
            }
            End::Yielded => {
                self.engine.record.remove(&uid);
                let loss = Loss::Adopted;
                if follows != 0 {
                    self.emit_lost(loss.clone(), follows);
                }
                Err(ReleaseError::Lost { claim, loss })
            }
            End::Released(released) => {
                if follows != 0 {
                    self.emit(EventKind::Released { held, follows });
                }
                self.engine.note_done(&uid);
                // The next identical request may need this name.
                self.name_lock = None;
                released.map_err(|detail| {
                    warn!(target: "sluice::client", claim, detail, "release was not acknowledged");
                    ReleaseError::Unavailable { claim, detail }
                })
            }
        };
        self.hold.end(ended);
    }

    fn emit_lost(&self, loss: Loss, follows: u64) {
        self.emit(EventKind::Lost {
            loss,
            held: self.hold.held_for(),
            follows,
        });
    }

    /// Emits an event and returns its ID.
    fn emit(&self, kind: EventKind) -> u64 {
        let (name, uid) = (self.hold.name(), self.hold.uid());
        let shown = &self.caller.plan().shown;
        self.engine.events().tell(name, Some(&uid), shown, kind)
    }

    /// Sends a request.
    fn send(&mut self, request: Call) -> UnderWay {
        if request == Call::TakeName {
            self.name_lock = self.engine.claim_names.take(self.hold.name());
            let taken = match self.name_lock {
                Some(_) => Ok(Answer::Done),
                None => Err(StoreError::Unknown(
                    "the claim name is locked by another process in this pod".to_owned(),
                )),
            };
            return std::future::ready(taken).boxed();
        }
        let (engine, plan) = (Arc::clone(&self.engine), Arc::clone(self.caller.plan()));
        let name = self.hold.name().to_owned();
        async move { requests::send(&engine, &name, &plan, request).await }.boxed()
    }
}

/// Warns, once per process, that a limit allows only a shorter lease than the claim requested.
fn warn_if_lease_is_lowered(claim: &ClaimVersion) {
    static WARNED: Once = Once::new();
    let (requested, granted) = (
        claim.spec.lease_duration_seconds,
        claim.status.lease_duration_seconds,
    );
    if let Some((requested, granted)) = requested.zip(granted).filter(|(it, granted)| granted < it)
    {
        WARNED.call_once(|| {
            warn!(
                target: "sluice::client", claim = claim.name,
                "the lease was lowered from {requested} s to {granted} s, the maximum that its limit or lock allows \
                 (spec.leaseDurationSeconds)"
            );
        });
    }
}

/// Returns the current holder's fencing tokens.
///
/// A claim that can be taken over is granted a range of tokens. Each holder picks from it by the
/// renewal sequence number at which it started, so its tokens are higher than its predecessor's.
fn tokens(claim: &ClaimVersion) -> Vec<Token> {
    let later = match claim.status.uses {
        Some(uses) if claim.spec.takeover => i64::from(uses)
            .saturating_sub(claim.spec.renew.seq)
            .saturating_sub(1),
        _ => 0,
    };
    let mut tokens: Vec<Token> = claim.status.grants.iter().map(Token::from).collect();
    for token in &mut tokens {
        token.token = token.token.saturating_sub(later.max(0));
    }
    tokens
}

/// Waits for the response to the request in flight. Never completes if there is none.
async fn answered(under_way: &mut Option<UnderWay>) -> Result<Answer, StoreError> {
    let answer = match under_way {
        Some(under_way) => under_way.await,
        None => std::future::pending().await,
    };
    *under_way = None;
    answer
}

/// Waits until the permit is preempted. Never completes if there is none.
async fn preempted(permit: Option<&Permit>) {
    match permit {
        Some(permit) => permit.preempted().await,
        None => std::future::pending().await,
    }
}

/// Waits for the next update from the watch.
async fn next_news(news: &mut watch::Receiver<Option<ClaimNews>>) -> ClaimNews {
    loop {
        if news.changed().await.is_err() {
            // Unreachable while the task is running, because the registry owns the sender.
            std::future::pending::<()>().await;
        }
        if let Some(word) = news.borrow_and_update().clone() {
            return word;
        }
    }
}
