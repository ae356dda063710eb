//! The simulated network: delivers requests and responses, and injects faults.
//!
//! When a request times out, its outcome is unknown to the sender. It may have been applied, or may
//! be applied later, even after the sender has died.

use sluice::controller::transport::{Failure, Kind};
use sluice::ledger::LimitKey;
use tokio::sync::oneshot;

use super::holders::Purpose;
use super::tenant::Admission;
use super::{CrashPoint, Event, SECOND, Simulation, trace_kind};
use crate::server::{Call, Pod};
use crate::transport::{Outgoing, Response};

/// A controller's request timeout, in microseconds: `REQUEST_TIMEOUT` of the real transport.
const TIMEOUT_US: u64 = 15 * SECOND;

/// A claim holder's request timeout, in microseconds.
const HOLDER_TIMEOUT_US: u64 = 5 * SECOND;

/// How the network delivers a request.
#[derive(Clone, Debug)]
pub(super) enum Delivery {
    /// It is executed, and the response is delivered.
    Plain,
    /// It never arrives, and times out.
    LostBefore,
    /// It is executed, but the response is lost.
    LostAfter,
    /// It times out, and arrives after this delay.
    Late(u64),
    /// It never arrives. A proxy responds with this failure.
    ProxyError(Failure),
    /// It arrives a second time, after this delay.
    Twice(u64),
    /// The sender dies when it arrives.
    KillsAfter,
}

/// The sender of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Sender {
    /// A controller: its replica index and incarnation.
    Controller(usize, u64),
    /// A process that holds a claim, or wants to.
    Holder(usize),
}

impl Sender {
    /// Returns the trace code for a kind of event. Claim holders have separate codes.
    fn event(self, of_controllers: u64) -> u64 {
        match self {
            Self::Controller(..) => of_controllers,
            Self::Holder(_) => of_controllers + trace_kind::HOLDER_OFFSET,
        }
    }
}

/// The recipient of a response.
pub(super) enum ReplyTo {
    /// A controller waits for it.
    Controller(oneshot::Sender<Response>),
    /// A process that holds claims, or waits for one. It sent the request at this time of its clock.
    Holder(Purpose, u64),
}

/// A request in flight.
pub(super) struct InFlight {
    pub(super) from: Sender,
    call: Call,
    reply_to: ReplyTo,
    sent: u64,
    delivery: Delivery,
    response: Option<Response>,
}

/// A request whose sender is no longer waiting for it.
#[derive(Debug)]
pub(super) struct LateRequest {
    from: Sender,
    call: Call,
}

/// Returns the response for a timeout.
fn timed_out() -> Response {
    Err(Failure::Unknown("none in time".to_owned()))
}

impl Simulation {
    /// Returns a random one-way latency between a sender and the server.
    pub(super) fn latency(&mut self) -> u64 {
        let most = if self.calm {
            10_000
        } else {
            self.plan.latency_max_us
        };
        self.rng.between(300, most)
    }

    /// Sends a controller's request.
    pub(super) fn send(&mut self, replica_id: usize, incarnation: u64, outgoing: Outgoing) {
        let Outgoing { call, reply_to } = outgoing;
        let delivery = match self.scripted(&call) {
            Some(CrashPoint::Before) => {
                self.fault("crash: before a write", || {
                    format!("controller {replica_id}")
                });
                self.crash(replica_id, SECOND);
                return;
            }
            Some(CrashPoint::After) => Delivery::KillsAfter,
            Some(CrashPoint::AppliedButError) => Delivery::LostAfter,
            Some(CrashPoint::ErrorAppliedLate) => Delivery::Late(60 * SECOND),
            None => self.pick_delivery(&call),
        };
        if self.is_alive(replica_id, incarnation) {
            let from = Sender::Controller(replica_id, incarnation);
            self.dispatch(from, call, ReplyTo::Controller(reply_to), delivery);
        }
    }

    /// Puts a request in flight.
    pub(super) fn dispatch(
        &mut self,
        from: Sender,
        call: Call,
        reply_to: ReplyTo,
        delivery: Delivery,
    ) {
        let mut latency = self.latency();
        if self.is_faulty(4) {
            latency = self.rng.between(SECOND / 2, 60 * SECOND);
            self.fault("request: delayed", || {
                format!("{latency} us: {}", call.describe())
            });
        }

        self.calls = self.calls.saturating_add(1);
        let id = self.calls;
        let in_flight = InFlight {
            from,
            call,
            reply_to,
            sent: self.now,
            delivery,
            response: None,
        };
        self.in_flight.insert(id, in_flight);
        self.schedule(latency, Event::Arrive(id));
    }

    /// Returns `true` if a matching request was sent and has not reached the server yet.
    pub(crate) fn is_in_flight(&self, which: fn(&Call) -> bool) -> bool {
        let mut outbound = self.in_flight.values().filter(|it| it.response.is_none());
        outbound.any(|it| which(&it.call))
    }

    fn is_faulty(&mut self, rarer: u64) -> bool {
        !self.calm && self.rng.per_mille(self.plan.faulty_per_mille) && self.rng.one_in(rarer)
    }

    /// Returns the scripted crash point for this write, if any.
    fn scripted(&mut self, call: &Call) -> Option<CrashPoint> {
        if !call.is_write() || self.calm {
            return None;
        }
        let script = self.script.as_mut()?;
        let point = script.points.get(&script.writes).copied();
        script.writes = script.writes.saturating_add(1);
        point
    }

    pub(super) fn pick_delivery(&mut self, call: &Call) -> Delivery {
        if !self.is_faulty(1) {
            return Delivery::Plain;
        }

        let (delivery, what) = match (self.rng.roll(6), call.is_write()) {
            (0, _) => (Delivery::LostBefore, "request: lost before the server"),
            (1, true) => (Delivery::LostAfter, "request: applied, response lost"),
            (2, true) => {
                let late = self.rng.between(SECOND, 300 * SECOND);
                (Delivery::Late(late), "request: timed out, applied later")
            }
            (3, true) => {
                let late = self.rng.between(1_000, 30 * SECOND);
                (Delivery::Twice(late), "request: delivered twice")
            }
            (4, true) => {
                let message = "a proxy on the way says so".to_owned();
                let (failure, what) = match self.rng.roll(4) {
                    0 => (Failure::Conflict(message), "response: 409"),
                    1 => (Failure::Invalid(message), "response: 422"),
                    2 => (Failure::Busy(message), "response: 429"),
                    _ => (Failure::Unknown(message), "response: 500"),
                };
                (Delivery::ProxyError(failure), what)
            }
            _ => {
                let unknown = Failure::Unknown("503 from a proxy on the way".to_owned());
                (Delivery::ProxyError(unknown), "response: 503")
            }
        };
        self.fault(what, || call.describe());
        delivery
    }

    /// Returns what the sender receives, and when: the response, or a timeout at its deadline.
    fn return_trip(&mut self, response: Response, deadline: u64) -> (Response, u64) {
        let arrival = self.latency().saturating_add(self.now);
        if arrival > deadline {
            (timed_out(), deadline.max(self.now))
        } else {
            (response, arrival)
        }
    }

    /// A request reaches the server.
    pub(super) fn arrive(&mut self, id: u64) {
        let Some(in_flight) = self.in_flight.get(&id) else {
            return;
        };
        let from = in_flight.from;
        let sent = in_flight.sent;
        let (cut_until, _) = self.interruptions(from);
        if cut_until > self.now {
            self.schedule_at(cut_until, Event::Arrive(id));
            return;
        }

        let is_controller = matches!(from, Sender::Controller(..));
        let timeout = if is_controller {
            TIMEOUT_US
        } else {
            HOLDER_TIMEOUT_US
        };
        let call = in_flight.call.clone();
        let delivery = in_flight.delivery.clone();
        let response = match delivery {
            _ if self.unavailable_until > self.now && is_controller => {
                Err(Failure::Unknown("refused to connect".to_owned()))
            }
            _ if self.admission(&call) == Admission::Hangs => {
                self.schedule_at(sent.saturating_add(timeout), Event::Response(id));
                if let Some(in_flight) = self.in_flight.get_mut(&id) {
                    in_flight.response = Some(timed_out());
                }
                return;
            }
            Delivery::Plain => self.serve(from, &call),
            Delivery::LostBefore => timed_out(),
            Delivery::LostAfter => {
                let _ = self.serve(from, &call);
                timed_out()
            }
            Delivery::Late(late) => {
                self.schedule(late, Event::Late(LateRequest { from, call }));
                timed_out()
            }
            Delivery::Twice(late) => {
                let response = self.serve(from, &call);
                self.schedule(late, Event::Late(LateRequest { from, call }));
                response
            }
            Delivery::ProxyError(failure) => Err(failure),
            Delivery::KillsAfter => {
                let _ = self.serve(from, &call);
                if let Sender::Controller(replica_id, _) = from {
                    self.fault("crash: after a write, before its response", || {
                        format!("controller {replica_id}")
                    });
                    self.crash(replica_id, SECOND);
                }
                timed_out()
            }
        };
        self.trace_event(from.event(trace_kind::REQUEST), id);

        let (response, at) = self.return_trip(response, sent.saturating_add(timeout));
        if let Some(in_flight) = self.in_flight.get_mut(&id) {
            in_flight.response = Some(response);
        }
        self.schedule_at(at, Event::Response(id));
    }

    /// Returns until when a sender is partitioned, and until when it is frozen. Both are 0 if the sender is dead.
    fn interruptions(&self, sender: Sender) -> (u64, u64) {
        match sender {
            Sender::Controller(replica_id, incarnation)
                if self.is_alive(replica_id, incarnation) =>
            {
                let replica = &self.replicas[replica_id];
                (replica.cut_until, replica.frozen_until)
            }
            Sender::Controller(..) => (0, 0),
            Sender::Holder(number) => {
                let holder = self.processes.get(number);
                holder.map_or((0, 0), |it| (it.cut_until, it.frozen_until))
            }
        }
    }

    /// Delivers a request whose sender is no longer waiting for it.
    pub(super) fn arrive_late(&mut self, request: &LateRequest) {
        let (who, what) = match request.from {
            Sender::Controller(replica_id, _) => (replica_id, "request: a late one was applied"),
            Sender::Holder(number) => (number, "claim: a late message of a process was applied"),
        };
        self.trace_event(request.from.event(trace_kind::LATE_REQUEST), who as u64);
        if self.serve(request.from, &request.call).is_ok() {
            self.reach(what);
        }
    }

    fn serve(&mut self, from: Sender, call: &Call) -> Response {
        let replica_id = match from {
            Sender::Controller(replica_id, _) => replica_id,
            Sender::Holder(number) => return self.server.serve_holder(number, call),
        };
        if let (Call::Event(event), Some(fault_log)) = (call, &mut self.fault_log) {
            let at = self.now as f64 / 1e6;
            let about = &event.regarding;
            fault_log.push(format!(
                "{at:>9.3} s EVENT by {replica_id}: {about:?} {} {}",
                event.reason, event.note
            ));
        }

        if let Call::Get(at) | Call::Patch(at, ..) = call
            && at.kind == Kind::Pod
            && let Some(accessed) = &mut self.accessed_pods
        {
            accessed.push(at.name.clone());
        }

        if let Some(by) = self.denied(call) {
            self.exempt_released(call);
            return Err(Failure::Refused(format!("denied by {by}")));
        }
        let response = self.server.serve(replica_id, call);
        if matches!(
            (call, &response),
            (Call::Event(_), Err(Failure::Conflict(_)))
        ) {
            self.reach("event: a repetition got a conflict");
        }
        response
    }

    /// Exempts a claim that an operator released and whose revocation a policy denies: its slots are freed without the
    /// revocation.
    fn exempt_released(&mut self, call: &Call) {
        let Call::Patch(at, ..) = call else {
            return;
        };
        let claim = || {
            if at.kind != Kind::Claim {
                return None;
            }
            let namespace = at.namespace.as_ref()?;
            let seen = self.server.claim_at(namespace, &at.name)?;
            Some(seen.claim.uid.clone())
        };
        if let Some(uid) = claim()
            && self.server.limits().any(|it| it.released.contains(&uid))
        {
            self.checker.exempt(&uid);
        }
    }

    /// Returns the policy that denies this write, if any.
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

    /// Delivers a response to its sender.
    pub(super) fn deliver_response(&mut self, id: u64) {
        let Some(from) = self.in_flight.get(&id).map(|it| it.from) else {
            return;
        };
        let (_, frozen_until) = self.interruptions(from);
        if frozen_until > self.now {
            self.schedule_at(frozen_until, Event::Response(id));
            return;
        }

        let Some(InFlight {
            reply_to, response, ..
        }) = self.in_flight.remove(&id)
        else {
            return;
        };

        match (from, reply_to, response) {
            (
                Sender::Controller(replica_id, incarnation),
                ReplyTo::Controller(reply_to),
                Some(response),
            ) => {
                if self.is_alive(replica_id, incarnation) {
                    // The process may have stopped waiting.
                    let _ = reply_to.send(response);
                    self.trace_event(from.event(trace_kind::RESPONSE), id);
                    self.run_process(replica_id);
                }
            }
            (Sender::Holder(number), ReplyTo::Holder(purpose, sent), Some(response)) => {
                self.trace_event(from.event(trace_kind::RESPONSE), id);
                self.holder_receives(number, (purpose, sent), response);
            }
            _ => crate::bug("response does not match its sender"),
        }
    }
}
