//! Randomized tests of the state machine against a fake server that drops responses, applies
//! requests late and reports overload. Callers give up and guards are dropped at arbitrary points.

use fastrand::Rng;

use super::super::events::{Renewal, StoreResponse};
use super::*;
use crate::data::Plan;
use crate::store::{StoreError, Swap};
use sluice_api::claim::{ClaimSlots, SlotClaimSpec};

const LEASE: Duration = Duration::from_secs(30);
const SESSION: &str = "ours";
const OTHER: &str = "theirs";
const USER: &str = "alice";

/// A fake server with a single claim name, and a controller that grants and cleans up the claim.
#[derive(Default)]
struct Server {
    claim: Option<ClaimVersion>,
    /// Requests that are applied only after their sender has timed out.
    late: Vec<StoreCall>,
    writes: u64,
    /// When the claim was taken over from a previous holder that still held it.
    swapped: Option<Stamp>,
    /// When the claim was released.
    released: Option<Stamp>,
}

impl Server {
    fn write(
        &mut self,
        change: impl FnOnce(&mut ClaimVersion),
    ) -> Result<StoreResponse, StoreError> {
        self.writes += 1;
        let claim = self.claim.as_mut().unwrap();
        claim.version = self.writes;
        change(claim);
        Ok(StoreResponse::Written(Arc::new(claim.clone())))
    }

    fn create(&mut self, session: &str) -> Result<StoreResponse, StoreError> {
        if self.claim.is_some() {
            return Err(StoreError::Exists("job".to_owned()));
        }
        let mut claim = ClaimVersion {
            name: "job".to_owned(),
            uid: format!("uid-{}", self.writes),
            spec: *plan().spec,
            ..ClaimVersion::default()
        };
        claim.spec.user = USER.to_owned();
        claim.spec.session = session.to_owned();
        self.claim = Some(claim);
        self.write(|_| {})
    }

    fn apply(&mut self, request: &StoreCall, now: Stamp) -> Result<StoreResponse, StoreError> {
        let found = self.claim.clone();
        let refused = || Err(StoreError::Refused("changed".to_owned()));
        let claim = match (request, found) {
            (StoreCall::User, _) => return Ok(StoreResponse::User(USER.to_owned())),
            (StoreCall::Create(_), _) => return self.create(SESSION),
            (StoreCall::Read | StoreCall::Confirm(_), None) => return Ok(StoreResponse::Missing),
            (_, None) => return Err(StoreError::NotFound("job".to_owned())),
            (_, Some(claim)) => claim,
        };
        match request {
            StoreCall::Read | StoreCall::Confirm(_) => Ok(StoreResponse::Found {
                claim: Arc::new(claim),
                is_excluded: false,
            }),
            StoreCall::TakeOver(Swap { version, at, .. })
                if claim.version != *version || claim.uid != at.uid =>
            {
                refused()
            }
            StoreCall::TakeOver(swap) => {
                if claim.spec.session == OTHER && claim.status.phase == ClaimPhase::Granted {
                    self.swapped = Some(now);
                }
                self.write(|claim| {
                    claim.spec.session.clone_from(&swap.session);
                    claim.spec.renew.seq = swap.new_seq;
                })
            }
            StoreCall::Release(at, after) | StoreCall::Renew(at, Renewal { after, .. })
                if claim.at() != *at || claim.spec.renew.seq != *after =>
            {
                refused()
            }
            StoreCall::Release(..) => {
                self.released.get_or_insert(now);
                self.write(|claim| claim.spec.release = true)
            }
            StoreCall::Renew(_, renewal) => self.write(|claim| claim.spec.renew.seq = renewal.seq),
            StoreCall::Delete(uid) if claim.uid == *uid => {
                self.claim = None;
                Ok(StoreResponse::Done)
            }
            _ => refused(),
        }
    }

    /// Runs one step of the controller.
    fn control(&mut self) {
        let Some(claim) = &self.claim else { return };
        if claim.spec.release || claim.status.phase.is_final() {
            self.claim = None;
        } else if claim.status.phase == ClaimPhase::Pending {
            let _ = self.write(|claim| {
                claim.status.phase = ClaimPhase::Granted;
                claim.status.lease_duration_seconds = i32::try_from(LEASE.as_secs()).ok();
            });
        }
    }
}

fn plan() -> Plan {
    Plan {
        id: Some("job".to_owned()),
        spec: Box::new(SlotClaimSpec {
            slots: vec![ClaimSlots {
                limit: "gpu".to_owned(),
                slots: 1,
                worker: None,
                min_slots: None,
            }],
            ..SlotClaimSpec::default()
        }),
        summary: "gpu=1".to_owned(),
        ..Plan::default()
    }
}

fn lifecycle() -> ClaimLifecycle {
    let params = AcquireParams {
        plan: Arc::new(plan()),
        name: "job".to_owned(),
        session: SESSION.to_owned(),
        namespace: "default".to_owned(),
        ..AcquireParams::default()
    };
    ClaimLifecycle::new(params, Vec::new())
}

fn context(time: Duration, jitter: f64) -> EventContext {
    EventContext {
        now: Stamp {
            monotonic: time,
            wall: time,
        },
        jitter,
        watch_healthy: false,
        server_starting: false,
    }
}

/// The result of one run.
struct Run {
    server: Server,
    end: TaskOutcome,
    handed_over: Option<Stamp>,
    /// UID of the claim that the state machine obtained.
    claimed: Option<String>,
}

/// Runs the state machine to completion. About `faults` in ten requests fail.
fn run(rng: &mut Rng, mut server: Server, faults: u32) -> Run {
    let (mut lifecycle, mut lease) = (lifecycle(), None);
    let mut time = Duration::from_secs(1_000);
    let mut event = LifecycleEvent::Timer;
    let mut response = None;
    let (mut handed_over, mut claimed) = (None, None);
    let mut retry_after = Duration::ZERO;
    for _ in 0..20_000 {
        let at = context(time, rng.f64());
        for action in lifecycle.handle(event, &mut lease, &at) {
            match action {
                Action::Send(request) => {
                    assert!(
                        time >= retry_after,
                        "{request:?} was sent during the server's retry delay"
                    );
                    let lost = Err(StoreError::Unknown("lost".to_owned()));
                    let fault = if rng.u32(..10) < faults {
                        rng.u32(..4)
                    } else {
                        4
                    };
                    response = Some(match fault {
                        0 => lost,
                        1 => server.apply(&request, at.now).and(lost),
                        2 => {
                            server.late.push(request);
                            lost
                        }
                        3 => {
                            let pause = Duration::from_secs(rng.u64(1..10));
                            let why = "too many requests".to_owned();
                            Err(StoreError::Busy { why, pause })
                        }
                        _ => server.apply(&request, at.now),
                    });
                }
                Action::Claimed(claim) => claimed = Some(claim.uid.clone()),
                Action::HandOver(claim) => {
                    assert_eq!(claim.status.phase, ClaimPhase::Granted);
                    assert_eq!(claim.spec.session, SESSION);
                    handed_over = Some(at.now);
                }
                Action::Finish(end) => {
                    return Run {
                        server,
                        end,
                        handed_over,
                        claimed,
                    };
                }
                _ => {}
            }
        }
        if rng.u32(..4) == 0 {
            server.control();
        }
        if rng.u32(..4) == 0 && !server.late.is_empty() {
            let request = server.late.remove(0);
            let _ = server.apply(&request, at.now);
        }
        let roll = rng.u32(..40);
        event = if roll == 0 && faults > 0 && handed_over.is_none() {
            LifecycleEvent::GaveUp
        } else if roll == 1 && (faults > 0 || handed_over.is_some()) {
            LifecycleEvent::GuardDropped(Intent::Release)
        } else if let Some(response) = response.take() {
            time += Duration::from_millis(rng.u64(..2_000));
            if let Err(error) = &response {
                retry_after = time + error.pause();
            }
            LifecycleEvent::Response(response)
        } else {
            let wakes_in = lifecycle.next_wakeup(lease.as_ref(), &at);
            time += wakes_in.unwrap_or(Duration::from_secs(1));
            LifecycleEvent::Timer
        };
    }
    panic!("the state machine did not finish: {lifecycle:?}");
}

/// Returns whether a claim was leaked. A create that is applied after the task finishes does not
/// count, because the watch reports it.
fn is_leaked(run: &Run) -> bool {
    let claim = run.server.claim.as_ref();
    let left = claim.filter(|it| it.spec.session == SESSION && !it.spec.release);
    match &run.end {
        TaskOutcome::NoClaim { in_doubt: open, .. } => left.is_some() && !open,
        TaskOutcome::Released(Ok(())) => {
            left.is_some_and(|it| Some(&it.uid) == run.claimed.as_ref())
        }
        // The claim expires.
        TaskOutcome::Released(Err(_)) | TaskOutcome::Finished => false,
        TaskOutcome::Detached | TaskOutcome::Yielded => true,
    }
}

#[test]
fn failed_requests_leak_no_claim() {
    let mut held = 0;
    for seed in 0..3_000 {
        let mut rng = Rng::with_seed(seed);
        let faults = rng.u32(..8);
        let run = run(&mut rng, Server::default(), faults);
        held += u32::from(run.handed_over.is_some());
        assert!(!is_leaked(&run), "seed {seed}: {:?}", run.end);
    }
    assert!(held > 500, "only {held} were ever held");
}

/// The previous holder may use the claim for one lease after the takeover.
#[test]
fn takeover_waits_for_the_previous_lease_to_expire() {
    let mut held = 0;
    for seed in 0..3_000 {
        let mut rng = Rng::with_seed(seed);
        let mut server = Server::default();
        server.create(OTHER).unwrap();
        server.control();
        let faults = rng.u32(..8);
        let run = run(&mut rng, server, faults);
        let Some(swapped) = run.server.swapped else {
            continue;
        };
        held += u32::from(run.handed_over.is_some());
        for at in [run.handed_over, run.server.released].into_iter().flatten() {
            let after = at.at_least_since(swapped);
            assert!(after >= LEASE, "seed {seed}: {:?} after {after:?}", run.end);
        }
    }
    assert!(held > 100, "only {held} were ever held");
}

#[test]
fn pending_claim_is_polled_unless_its_store_is_in_process() {
    let mut server = Server::default();
    server.create(SESSION).unwrap();
    let claimed = Claimed {
        claim: Arc::new(server.claim.unwrap()),
        origin: Origin::Created {
            first_sent: Stamp::default(),
        },
    };

    for (is_in_process, expected) in [(false, vec![Action::Send(StoreCall::Read)]), (true, vec![])]
    {
        let params = AcquireParams {
            session: SESSION.to_owned(),
            is_in_process,
            ..AcquireParams::default()
        };
        let start = context(Duration::ZERO, 0.0);
        let mut lifecycle = ClaimLifecycle::with_claim(params, claimed.clone(), &start);
        lifecycle.handle(LifecycleEvent::Timer, &mut None, &start);

        let later = context(Duration::from_secs(60), 0.0);
        let actions = lifecycle.handle(LifecycleEvent::Timer, &mut None, &later);
        assert_eq!(actions, expected);
    }
}

#[test]
fn finished_claim_is_replaced() {
    let mut server = Server::default();
    server.create(OTHER).unwrap();
    let denied = server.write(|claim| claim.status.phase = ClaimPhase::Denied);
    let Ok(StoreResponse::Written(denied)) = denied else {
        panic!("{denied:?}");
    };
    let run = run(&mut Rng::with_seed(7), server, 0);
    assert!(run.handed_over.is_some());
    assert_ne!(
        run.server.claim.map(|claim| claim.uid),
        Some(denied.uid.clone())
    );
}

#[test]
fn recall_that_arrives_with_the_grant_is_reported() {
    let mut server = Server::default();
    server.create(SESSION).unwrap();
    server.control();
    let mut claim = server.claim.unwrap();
    claim.status.allowed_copies = Some(0);
    let at = context(Duration::from_secs(1_000), 0.5);
    let mut process = ClonedProcess::new(&claim, &at);
    let actions = process
        .lifecycle
        .handle(LifecycleEvent::Timer, &mut process.lease, &at);
    assert!(
        matches!(actions[..], [.., Action::HandOver(_), Action::Recalled]),
        "{actions:?}"
    );
    assert_eq!(process.lease.unwrap().allowed(), 0);
}

/// One of two clones of a process in a cloned machine. Both hold the same claim, and neither
/// receives watch events.
struct ClonedProcess {
    lifecycle: ClaimLifecycle,
    lease: Option<ClaimLease>,
    response: Option<Result<StoreResponse, StoreError>>,
}

impl ClonedProcess {
    fn new(claim: &ClaimVersion, at: &EventContext) -> Self {
        let ClaimLifecycle { params, .. } = lifecycle();
        let params = Arc::into_inner(params).unwrap();
        let claimed = Claimed {
            claim: Arc::new(claim.clone()),
            origin: Origin::Created { first_sent: at.now },
        };
        Self {
            lifecycle: ClaimLifecycle::with_claim(params, claimed, at),
            lease: None,
            response: None,
        }
    }

    /// Delivers the response to the last request, or else a timer event.
    fn step(&mut self, server: &mut Server, at: &EventContext) {
        let event = self
            .response
            .take()
            .map_or(LifecycleEvent::Timer, LifecycleEvent::Response);
        self.handle(event, server, at);
    }

    fn handle(&mut self, event: LifecycleEvent, server: &mut Server, at: &EventContext) {
        for action in self.lifecycle.handle(event, &mut self.lease, at) {
            if let Action::Send(request) = action {
                self.response = Some(server.apply(&request, at.now));
            }
        }
    }

    fn holds_lease(&mut self, at: &EventContext) -> bool {
        let state = self.lease.as_mut().and_then(|lease| lease.state(at.now));
        matches!(state, Some(LeaseState::Held | LeaseState::Suspect))
    }
}

#[test]
fn one_of_two_clones_loses_the_claim_and_cannot_release_it() {
    for seed in 0..500 {
        let mut rng = Rng::with_seed(seed);
        let mut server = Server::default();
        server.create(SESSION).unwrap();
        server.control();
        let claim = server.claim.clone().unwrap();
        let start = Duration::from_secs(1_000);
        let first = context(start, 0.5);
        let mut copies = [
            ClonedProcess::new(&claim, &first),
            ClonedProcess::new(&claim, &first),
        ];
        let mut time = start;
        while time < start + LEASE {
            time += Duration::from_millis(rng.u64(1..500));
            // Clones may share their RNG state, so often give both the same value.
            let jitters = [rng.f64(), rng.f64()];
            let same = rng.bool();
            for (number, copy) in copies.iter_mut().enumerate() {
                copy.step(
                    &mut server,
                    &context(time, jitters[number * usize::from(!same)]),
                );
            }
        }
        let end = context(time, 0.5);
        let holding = copies.each_mut().map(|copy| copy.holds_lease(&end));
        assert!(holding[0] != holding[1], "seed {seed}: {holding:?}");
        let loser = &mut copies[usize::from(holding[0])];
        loser.handle(
            LifecycleEvent::GuardDropped(Intent::Release),
            &mut server,
            &end,
        );
        loser.step(&mut server, &end);
        assert_eq!(server.released, None, "seed {seed}");
    }
}

#[test]
fn replayed_expiry_does_not_requeue_released_work() {
    let mut server = Server::default();
    server.create(SESSION).unwrap();
    server.control();
    let (start, later) = (context(LEASE, 0.5), context(3 * LEASE, 0.5));
    let mut process = ClonedProcess::new(server.claim.as_ref().unwrap(), &start);
    let params = Arc::make_mut(&mut process.lifecycle.params);
    Arc::get_mut(&mut params.plan).unwrap().on_loss = OnLoss::Continue;
    process.step(&mut server, &start);

    let claim = server.claim.as_mut().unwrap();
    claim.status.phase = ClaimPhase::Revoked;
    claim.status.reason = "Expired".to_owned();
    let expired = Arc::new(claim.clone());
    claim.spec.release = true;
    process.step(&mut server, &later);
    process.handle(LifecycleEvent::Watched(expired), &mut server, &later);
    process.step(&mut server, &later);
    let state = &process.lifecycle.state;
    assert!(
        matches!(state, LifecycleState::Lost(Loss::ReleasedByAnother)),
        "{state:?}"
    );
}
