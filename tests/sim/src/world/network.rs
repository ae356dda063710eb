//! The simulated network: delivers requests and responses, and injects faults.
//!
//! When a request times out, its outcome is unknown to the sender. It may have been applied, or may
//! be applied later, even after the sender has died.

use sluice::controller::transport::{Failure, Kind};
use sluice::ledger::LimitKey;
use tokio::sync::oneshot;

use super::holders::Purpose;
use super::tenant::Admission;
use super::{Point, SECOND, What, World};
use crate::server::{Call, Pod};
use crate::transport::{Answer, Outgoing};

/// The longest time that a controller waits for an answer, in microseconds: `REQUEST_TIMEOUT` of the real transport.
const TIMEOUT_US: u64 = 15 * SECOND;

/// The longest time that a process with a claim waits for an answer, in microseconds.
const PATIENCE_US: u64 = 5 * SECOND;

/// What happens to a request.
#[derive(Clone, Debug)]
pub(super) enum Fate {
    /// It arrives, is carried out and answered.
    Plain,
    /// It never arrives, and is not answered.
    LostBefore,
    /// It is carried out; its answer is lost.
    LostAfter,
    /// It arrives so much later, and its sender gets no answer.
    Late(u64),
    /// It never arrives. A proxy on the way answers with this failure.
    Answered(Failure),
    /// It arrives a second time, so much later.
    Twice(u64),
    /// The sender dies when it arrives.
    KillsAfter,
}

/// Who sends a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Sender {
    /// A controller: its place, and the number of its process there.
    Controller(usize, u64),
    /// A process that holds a claim, or wants to.
    Holder(usize),
}

impl Sender {
    /// The number for a kind of event in traces. Processes that hold claims have numbers of their own.
    fn event(self, of_controllers: u64) -> u64 {
        match self {
            Self::Controller(..) => of_controllers,
            Self::Holder(_) => of_controllers + 6,
        }
    }
}

/// Who gets an answer.
pub(super) enum Back {
    /// A controller waits for it.
    Awaited(oneshot::Sender<Answer>),
    /// A process that holds claims, or waits for one. It sent the request at this time of its clock.
    Taken(Purpose, u64),
}

/// A request on its way.
pub(super) struct Travelling {
    pub(super) from: Sender,
    call: Call,
    back: Back,
    sent: u64,
    fate: Fate,
    answer: Option<Answer>,
}

/// A request whose sender does not wait for it any more.
#[derive(Debug)]
pub(super) struct Visitor {
    from: Sender,
    call: Call,
}

/// What a sender gets if no answer comes in time.
fn unanswered() -> Answer {
    Err(Failure::Unknown("none in time".to_owned()))
}

impl World {
    /// A random time for one way between a sender and the server.
    pub(super) fn latency(&mut self) -> u64 {
        let most = if self.calm {
            10_000
        } else {
            self.plan.latency_max_us
        };
        self.rng.between(300, most)
    }

    /// A request leaves its process.
    pub(super) fn send(&mut self, place: usize, life: u64, outgoing: Outgoing) {
        let Outgoing { call, back } = outgoing;
        let fate = match self.scripted(&call) {
            Some(Point::Before) => {
                self.fault("crash: before a write", || format!("controller {place}"));
                self.crash(place, SECOND);
                return;
            }
            Some(Point::After) => Fate::KillsAfter,
            Some(Point::AppliedButError) => Fate::LostAfter,
            Some(Point::ErrorAppliedLate) => Fate::Late(60 * SECOND),
            None => self.fate(&call),
        };
        if self.is_alive(place, life) {
            let from = Sender::Controller(place, life);
            self.set_out(from, call, Back::Awaited(back), fate);
        }
    }

    /// A request begins to travel.
    pub(super) fn set_out(&mut self, from: Sender, call: Call, back: Back, fate: Fate) {
        let mut latency = self.latency();
        if self.is_faulty(4) {
            latency = self.rng.between(SECOND / 2, 60 * SECOND);
            self.fault("request: delayed", || {
                format!("{latency} us: {}", call.told())
            });
        }
        self.calls = self.calls.saturating_add(1);
        let id = self.calls;
        let travelling = Travelling {
            from,
            call,
            back,
            sent: self.now,
            fate,
            answer: None,
        };
        self.travelling.insert(id, travelling);
        self.schedule(latency, What::Arrive(id));
    }

    /// Whether such a request was sent and has not reached the server yet.
    pub(crate) fn is_under_way(&self, which: fn(&Call) -> bool) -> bool {
        let mut unheard = self.travelling.values().filter(|it| it.answer.is_none());
        unheard.any(|it| which(&it.call))
    }

    fn is_faulty(&mut self, rarer: u64) -> bool {
        !self.calm && self.rng.per_mille(self.plan.faulty_per_mille) && self.rng.one_in(rarer)
    }

    /// What has to happen to this write, if it is in the script.
    fn scripted(&mut self, call: &Call) -> Option<Point> {
        if !call.is_write() || self.calm {
            return None;
        }
        let script = self.script.as_mut()?;
        let point = script.points.get(&script.writes).copied();
        script.writes = script.writes.saturating_add(1);
        point
    }

    pub(super) fn fate(&mut self, call: &Call) -> Fate {
        if !self.is_faulty(1) {
            return Fate::Plain;
        }
        let (fate, what) = match (self.rng.roll(6), call.is_write()) {
            (0, _) => (Fate::LostBefore, "request: lost before the server"),
            (1, true) => (Fate::LostAfter, "request: applied, answer lost"),
            (2, true) => {
                let late = self.rng.between(SECOND, 300 * SECOND);
                (Fate::Late(late), "request: unanswered, applied later")
            }
            (3, true) => {
                let late = self.rng.between(1_000, 30 * SECOND);
                (Fate::Twice(late), "request: delivered twice")
            }
            (4, true) => {
                let said = "a proxy on the way says so".to_owned();
                let (failure, what) = match self.rng.roll(4) {
                    0 => (Failure::Conflict(said), "answer: 409"),
                    1 => (Failure::Invalid(said), "answer: 422"),
                    2 => (Failure::Busy(said), "answer: 429"),
                    _ => (Failure::Unknown(said), "answer: 500"),
                };
                (Fate::Answered(failure), what)
            }
            _ => {
                let unknown = Failure::Unknown("503 from a proxy on the way".to_owned());
                (Fate::Answered(unknown), "answer: 503")
            }
        };
        self.fault(what, || call.told());
        fate
    }

    /// What a sender gets, and when: the answer, or a failure at its deadline.
    fn way_back(&mut self, answer: Answer, deadline: u64) -> (Answer, u64) {
        let back = self.latency().saturating_add(self.now);
        if back > deadline {
            (unanswered(), deadline.max(self.now))
        } else {
            (answer, back)
        }
    }

    /// A request reaches the server.
    pub(super) fn arrive(&mut self, id: u64) {
        let Some(travelling) = self.travelling.get(&id) else {
            return;
        };
        let (from, sent) = (travelling.from, travelling.sent);
        let (cut_until, _) = self.pauses(from);
        if cut_until > self.now {
            self.schedule_at(cut_until, What::Arrive(id));
            return;
        }
        let is_controller = matches!(from, Sender::Controller(..));
        let patience = if is_controller {
            TIMEOUT_US
        } else {
            PATIENCE_US
        };
        let (call, fate) = (travelling.call.clone(), travelling.fate.clone());
        let answer = match fate {
            _ if self.away_until > self.now && is_controller => {
                Err(Failure::Unknown("refused to connect".to_owned()))
            }
            _ if self.admission(&call) == Admission::Hangs => {
                self.schedule_at(sent.saturating_add(patience), What::Answer(id));
                if let Some(travelling) = self.travelling.get_mut(&id) {
                    travelling.answer = Some(unanswered());
                }
                return;
            }
            Fate::Plain => self.serve(from, &call),
            Fate::LostBefore => unanswered(),
            Fate::LostAfter => {
                let _ = self.serve(from, &call);
                unanswered()
            }
            Fate::Late(late) => {
                self.schedule(late, What::Late(Visitor { from, call }));
                unanswered()
            }
            Fate::Twice(late) => {
                let answer = self.serve(from, &call);
                self.schedule(late, What::Late(Visitor { from, call }));
                answer
            }
            Fate::Answered(failure) => Err(failure),
            Fate::KillsAfter => {
                let _ = self.serve(from, &call);
                if let Sender::Controller(place, _) = from {
                    self.fault("crash: after a write, before its answer", || {
                        format!("controller {place}")
                    });
                    self.crash(place, SECOND);
                }
                unanswered()
            }
        };
        self.note(from.event(3), id);
        let (answer, at) = self.way_back(answer, sent.saturating_add(patience));
        if let Some(travelling) = self.travelling.get_mut(&id) {
            travelling.answer = Some(answer);
        }
        self.schedule_at(at, What::Answer(id));
    }

    /// Until when a sender is cut off, and until when it is stopped. Both are 0 if the sender is dead.
    fn pauses(&self, sender: Sender) -> (u64, u64) {
        match sender {
            Sender::Controller(place, life) if self.is_alive(place, life) => {
                let replica = &self.replicas[place];
                (replica.cut_until, replica.frozen_until)
            }
            Sender::Controller(..) => (0, 0),
            Sender::Holder(number) => {
                let holder = self.processes.get(number);
                holder.map_or((0, 0), |it| (it.cut_until, it.frozen_until))
            }
        }
    }

    /// A request reaches the server when its sender does not wait for it any more.
    pub(super) fn arrive_late(&mut self, visitor: &Visitor) {
        let (who, what) = match visitor.from {
            Sender::Controller(place, _) => (place, "request: a late one was applied"),
            Sender::Holder(number) => (number, "claim: a late message of a process was applied"),
        };
        self.note(visitor.from.event(4), who as u64);
        if self.serve(visitor.from, &visitor.call).is_ok() {
            self.reach(what);
        }
    }

    fn serve(&mut self, from: Sender, call: &Call) -> Answer {
        let place = match from {
            Sender::Controller(place, _) => place,
            Sender::Holder(number) => return self.server.serve_holder(number, call),
        };
        if let (Call::Event(event), Some(tale)) = (call, &mut self.tale) {
            let at = self.now as f64 / 1e6;
            let about = &event.regarding;
            tale.push(format!(
                "{at:>9.3} s TOLD by {place}: {about:?} {} {}",
                event.reason, event.note
            ));
        }
        if let Some(by) = self.denied(call) {
            self.excuse_released(call);
            return Err(Failure::Refused(format!("denied by {by}")));
        }
        self.server.serve(place, call)
    }

    /// Excuses a claim that an operator released and whose revoke a policy refuses: its slots become free without the
    /// revoke.
    fn excuse_released(&mut self, call: &Call) {
        let Call::Patch(at, ..) = call else {
            return;
        };
        let claim = || {
            let namespace = at.namespace.as_ref().filter(|_| at.kind == Kind::Claim)?;
            let seen = self.server.claim_at(namespace, &at.name)?;
            Some(seen.claim.uid.clone())
        };
        if let Some(uid) = claim()
            && self.server.limits().any(|it| it.released.contains(&uid))
        {
            self.checker.exempt(&uid);
        }
    }

    /// The policy that refuses this write, if there is one.
    fn denied(&self, call: &Call) -> Option<&'static str> {
        let denies = |until: Option<&u64>| until.is_some_and(|until| *until > self.now);
        if self.admission(call) != Admission::Plain {
            return Some("the policy of a tenant");
        }
        match call {
            Call::Status(write) => {
                let key: &LimitKey = &write.limit;
                denies(self.denied_limits.get(key)).then_some("a policy about limits")
            }
            Call::Patch(at, ..) if at.kind == Kind::Claim => {
                let claim = self.server.claim_at(at.namespace.as_ref()?, &at.name)?;
                let until = self.denied_pods.get(&claim.claim.uid);
                denies(until).then_some("a policy about claims")
            }
            Call::Patch(at, ..) => {
                let is_it = |pod: &Pod| {
                    pod.name == at.name && Some(&pod.namespace) == at.namespace.as_ref()
                };
                let pod = self.server.pods().find(|seen| is_it(&seen.pod))?;
                denies(self.denied_pods.get(&pod.pod.uid)).then_some("a policy about pods")
            }
            _ => None,
        }
    }

    /// An answer reaches its sender.
    pub(super) fn answer(&mut self, id: u64) {
        let Some(from) = self.travelling.get(&id).map(|it| it.from) else {
            return;
        };
        let (_, frozen_until) = self.pauses(from);
        if frozen_until > self.now {
            self.schedule_at(frozen_until, What::Answer(id));
            return;
        }
        let Some(Travelling { back, answer, .. }) = self.travelling.remove(&id) else {
            return;
        };
        match (from, back, answer) {
            (Sender::Controller(place, life), Back::Awaited(back), Some(answer)) => {
                if self.is_alive(place, life) {
                    // The process may have stopped waiting.
                    let _ = back.send(answer);
                    self.note(from.event(5), id);
                    self.run_process(place);
                }
            }
            (Sender::Holder(number), Back::Taken(purpose, sent), Some(answer)) => {
                self.note(from.event(5), id);
                self.holder_answered(number, (purpose, sent), answer);
            }
            _ => crate::bug("an answer went astray"),
        }
    }
}
