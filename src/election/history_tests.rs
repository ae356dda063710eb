//! Property tests over random histories of two candidates and one Lease.
//!
//! Requests are delayed or lost, clocks drift, and candidates pause or restart. Every step asserts
//! that at most one mandate is valid and that epochs only increase.
//!
//! Epochs increase only as long as the Lease stores them. A candidate that recreates a deleted
//! Lease can reuse an epoch that it never read. A controller then learns of that epoch from the
//! statuses, which this model omits.

use std::time::Duration;

use proptest::prelude::*;

use super::*;

const TIMING: Timing = Timing {
    lease_duration: Duration::from_secs(15),
    renew_deadline: Duration::from_secs(10),
    retry_period: Duration::from_secs(2),
};

fn mono(milliseconds: u64) -> Mono {
    Mono(Duration::from_millis(milliseconds))
}

/// A request in flight to the server.
#[derive(Clone, Debug)]
struct Message {
    due: u64,
    started: Mono,
    step: Step,
}

/// A simulated candidate with a drifting clock.
struct SimCandidate {
    state: State,
    /// Clock speed, in percent.
    rate: u64,
    in_flight: Option<Message>,
    /// The pending response: arrival time, request start time and result.
    response: Option<(u64, Mono, Answer)>,
    /// The process is paused until this time.
    paused_until: u64,
    /// Number of versions from the server's history that the watch has delivered.
    delivered: usize,
    /// The highest epoch in a response to this candidate.
    epoch_read: u64,
    stood_down: bool,
}

impl SimCandidate {
    fn new(identity: &str, rate: u64) -> Self {
        let mut state = State::new(identity.to_owned(), TIMING);
        state.on_caches_synced();
        Self {
            state,
            rate,
            in_flight: None,
            response: None,
            paused_until: 0,
            delivered: 0,
            epoch_read: 0,
            stood_down: false,
        }
    }

    fn clock(&self, now: u64) -> Mono {
        mono(now * self.rate / 100)
    }

    fn may_write(&self, now: u64) -> bool {
        let until = self.state.mandate().map(|(_, until)| until);
        !self.stood_down && until.is_some_and(|until| self.clock(now) < until)
    }
}

/// One step of a history.
#[derive(Clone, Debug)]
enum Action {
    Advance(u64),
    Send(usize, u64, u64),
    Lose(usize),
    Sleep(usize, u64),
    Deliver(usize),
    Restart(usize),
    Delete,
    Empty,
}

/// Generates steps. Deletions and restarts are never combined: a process that starts right after a
/// deletion cannot detect it.
fn any_action(deletions: bool) -> impl Strategy<Value = Action> {
    let index = 0..2_usize;
    let rare = if deletions {
        (1, Just(Action::Delete).boxed())
    } else {
        (3, index.clone().prop_map(Action::Restart).boxed())
    };
    let send = (index.clone(), 0..9_000_u64, 0..3_000_u64);
    let sleep = (index.clone(), 0..40_000_u64);
    prop::strategy::Union::new_weighted(vec![
        (30, (1..4_000_u64).prop_map(Action::Advance).boxed()),
        (
            30,
            send.prop_map(|(index, request_delay, response_delay)| {
                Action::Send(index, request_delay, response_delay)
            })
            .boxed(),
        ),
        (5, index.clone().prop_map(Action::Lose).boxed()),
        (
            4,
            sleep
                .prop_map(|(index, duration)| Action::Sleep(index, duration))
                .boxed(),
        ),
        (20, index.prop_map(Action::Deliver).boxed()),
        rare,
        (1, Just(Action::Empty).boxed()),
    ])
}

/// The simulated state: one Lease and two candidates.
struct Simulation {
    now: u64,
    version: u128,
    lease: Option<LeaseObject>,
    history: Vec<LeaseObject>,
    candidates: [SimCandidate; 2],
    processes_started: u32,
    /// The epochs that every later term must exceed.
    terms: Vec<u64>,
    deleted: bool,
}

impl Simulation {
    fn new(rates: [u64; 2]) -> Self {
        Self {
            now: 0,
            version: 0,
            lease: None,
            history: Vec::new(),
            candidates: [
                SimCandidate::new("p0", rates[0]),
                SimCandidate::new("p1", rates[1]),
            ],
            processes_started: 2,
            terms: Vec::new(),
            deleted: false,
        }
    }

    fn put(&mut self, record: Record) -> LeaseObject {
        self.version += 1;
        let lease = LeaseObject {
            version: self.version,
            record,
            rest: serde_json::Value::Null,
        };
        self.lease = Some(lease.clone());
        self.history.push(lease.clone());
        lease
    }

    fn serve(&mut self, index: usize, step: Step) -> Answer {
        let current = self.lease.as_ref().map(|it| it.version);
        match step {
            Step::Read => Answer::Found(self.lease.clone()),
            Step::Create(record) if current.is_none() => {
                let epoch_read = self.candidates[index].epoch_read;
                self.terms.retain(|epoch| *epoch <= epoch_read);
                Answer::Written(self.put(record))
            }
            Step::Write(base, record) if current == Some(base.version) => {
                Answer::Written(self.put(record))
            }
            _ => Answer::Conflict,
        }
    }

    /// Advances time, delivering requests and responses as they become due.
    fn advance(&mut self, milliseconds: u64) {
        let end = self.now + milliseconds;
        while self.now < end {
            self.now += 100;
            for index in 0..2 {
                let due = self.candidates[index]
                    .in_flight
                    .as_ref()
                    .is_some_and(|it| it.due <= self.now);
                if due && let Some(message) = self.candidates[index].in_flight.take() {
                    let response = self.serve(index, message.step);
                    if let Some((_, _, slot)) = &mut self.candidates[index].response {
                        *slot = response;
                    }
                }
                let candidate = &mut self.candidates[index];
                let arrived = candidate.in_flight.is_none()
                    && candidate.paused_until <= self.now
                    && candidate
                        .response
                        .as_ref()
                        .is_some_and(|it| it.0 <= self.now);
                if arrived && let Some((_, started, response)) = candidate.response.take() {
                    if let Answer::Written(lease) | Answer::Found(Some(lease)) = &response {
                        candidate.epoch_read = candidate.epoch_read.max(lease.record.epoch);
                    }
                    let clock = candidate.clock(self.now);
                    candidate.state.on_response(started, clock, response);
                }
                if candidate.paused_until <= self.now
                    && matches!(
                        decide(self.instants(index), &self.candidates[index].state),
                        Step::StandDown(_)
                    )
                {
                    self.candidates[index].stood_down = true;
                }
            }
            self.check_invariants();
        }
    }

    fn instants(&self, index: usize) -> Instants {
        Instants {
            mono: self.candidates[index].clock(self.now),
            wall_micros: 0,
        }
    }

    fn check_invariants(&mut self) {
        let leading: Vec<u64> = self
            .candidates
            .iter()
            .filter(|it| it.may_write(self.now))
            .filter_map(|it| it.state.mandate().map(|it| it.0))
            .collect();
        assert!(
            leading.len() < 2,
            "two mandates at {}: {leading:?}",
            self.now
        );
        for epoch in leading {
            if self.terms.last() != Some(&epoch) {
                assert!(
                    self.terms.iter().all(|it| *it < epoch),
                    "{epoch} after {:?}",
                    self.terms
                );
                self.terms.push(epoch);
            }
        }
    }

    fn apply(&mut self, action: &Action) {
        match *action {
            Action::Advance(milliseconds) => self.advance(milliseconds),
            Action::Send(index, request_delay, response_delay) => {
                self.send(index, request_delay, response_delay)
            }
            Action::Lose(index) => {
                // The response is lost, but the request may still reach the server.
                if let Some((due, _, response)) = &mut self.candidates[index].response {
                    *due = self.now;
                    *response = Answer::Failed;
                    let late = self.candidates[index].in_flight.take();
                    if let Some(message) = late {
                        let clock = self.candidates[index].clock(self.now);
                        self.candidates[index].response = None;
                        self.candidates[index].state.on_response(
                            message.started,
                            clock,
                            Answer::Failed,
                        );
                        self.serve(index, message.step);
                    }
                }
            }
            Action::Sleep(index, duration) => {
                self.candidates[index].paused_until = self.now + duration
            }
            Action::Deliver(index) => self.deliver(index),
            Action::Restart(index) => self.restart(index),
            // Delete only once. A candidate cannot detect a second deletion unless it observed the
            // Lease in between.
            Action::Delete if self.deleted => {}
            Action::Delete => {
                self.deleted = true;
                self.lease = None;
            }
            // A user clears the holder, but only while there is no leader. A candidate awaiting a
            // response may be about to become one.
            Action::Empty => {
                let is_inactive =
                    |it: &SimCandidate| !it.may_write(self.now) && it.response.is_none();
                let has_no_leader = self.candidates.iter().all(is_inactive);
                if let Some(lease) = self.lease.clone()
                    && has_no_leader
                {
                    self.put(Record {
                        holder: String::new(),
                        ..lease.record
                    });
                }
            }
        }
        self.check_invariants();
    }

    fn send(&mut self, index: usize, request_delay: u64, response_delay: u64) {
        let now = self.instants(index);
        let candidate = &mut self.candidates[index];
        if candidate.stood_down || candidate.response.is_some() || candidate.paused_until > self.now
        {
            return;
        }
        match decide(now, &candidate.state) {
            Step::Wait(_) => {}
            Step::StandDown(_) => candidate.stood_down = true,
            step => {
                candidate.in_flight = Some(Message {
                    due: self.now + request_delay,
                    started: now.mono,
                    step,
                });
                candidate.response = Some((
                    self.now + request_delay + response_delay,
                    now.mono,
                    Answer::Failed,
                ));
            }
        }
    }

    fn deliver(&mut self, index: usize) {
        let candidate = &mut self.candidates[index];
        let clock = candidate.clock(self.now);
        if candidate.paused_until > self.now {
            return;
        }
        if let Some(lease) = self.history.get(candidate.delivered) {
            candidate.delivered += 1;
            candidate.state.seen(clock, lease.clone());
        } else if self.deleted && self.lease.is_none() {
            candidate.state.on_watch_gap();
        }
    }

    /// Replaces a candidate that crashed or stood down with a new process. The old process's last
    /// request still arrives.
    fn restart(&mut self, index: usize) {
        if let Some(message) = self.candidates[index].in_flight.take() {
            self.serve(index, message.step);
        }
        let rate = self.candidates[index].rate;
        self.candidates[index] = SimCandidate::new(&format!("p{}", self.processes_started), rate);
        self.processes_started += 1;
    }
}

#[test]
fn mandates_never_overlap() {
    check_histories(200, false);
}

/// After a deletion, a process that has observed the Lease waits a full duration before
/// recreating it.
#[test]
fn mandates_never_overlap_after_lease_deletion() {
    check_histories(200, true);
}

/// Clocks run at 80 to 120 percent, which is safe because the lease duration is 1.5 times the
/// renew deadline.
fn check_histories(cases: u32, with_deletions: bool) {
    let rates = [80..=120_u64, 80..=120_u64];
    let actions = prop::collection::vec(any_action(with_deletions), 1..120);
    proptest!(ProptestConfig::with_cases(cases), |(rates in rates, actions in actions)| {
        let mut sim = Simulation::new(rates);
        if with_deletions {
            sim.put(Record { holder: "before".to_owned(), duration_seconds: 15, ..Record::default() });
            for candidate in &mut sim.candidates {
                candidate.state.on_response(mono(0), mono(0), Answer::Found(sim.lease.clone()));
            }
        }
        for action in &actions {
            sim.apply(action);
        }
    });
}

/// Checks that leadership does change in this model, so that the properties are not vacuous.
#[test]
fn leadership_changes_several_times_in_a_history() {
    let mut sim = Simulation::new([100, 100]);
    for round in 0..400 {
        // The candidates alternate: while one acts, the other is paused and loses the Lease.
        let index = (round / 100) % 2;
        for action in [
            Action::Send(index, 10, 10),
            Action::Advance(500),
            Action::Deliver(0),
            Action::Deliver(1),
        ] {
            sim.apply(&action);
        }
        if sim.candidates[index].stood_down {
            sim.restart(index);
        }
    }
    assert!(sim.terms.len() >= 3, "{:?}", sim.terms);
}

/// Violates the assumption that a candidate has read the latest epoch before a deletion.
#[test]
fn unread_epoch_is_reused_until_a_status_reveals_it() {
    /// Lets one candidate send requests until it leads, and returns its epoch.
    fn elect(sim: &mut Simulation, index: usize) -> Option<u64> {
        for _ in 0..400 {
            sim.apply(&Action::Send(index, 10, 10));
            sim.apply(&Action::Advance(500));
            if sim.candidates[index].may_write(sim.now) {
                return sim.candidates[index].state.mandate().map(|it| it.0);
            }
        }
        None
    }

    let mut sim = Simulation::new([100, 100]);
    assert_eq!(elect(&mut sim, 0), Some(1));
    sim.apply(&Action::Advance(20_000));
    assert_eq!(elect(&mut sim, 0), Some(1), "the term continues");
    sim.apply(&Action::Advance(20_000));
    sim.candidates[0].state.need_epoch(2);
    assert_eq!(elect(&mut sim, 0), Some(2));
    sim.apply(&Action::Advance(20_000));
    sim.apply(&Action::Delete);
    assert_eq!(elect(&mut sim, 1), Some(1));

    sim.candidates[1].state.need_epoch(3);
    sim.apply(&Action::Advance(20_000));
    assert_eq!(elect(&mut sim, 1), Some(3));
}

mod long {
    use super::*;

    #[test]
    #[ignore = "is slow; .ci/long runs it"]
    fn mandates_never_overlap_in_more_histories() {
        check_histories(2_000, false);
        check_histories(2_000, true);
    }
}
