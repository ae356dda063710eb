//! Clients that create, renew and release claims with raw API requests instead of the SDK, and log
//! when they considered their leases valid.
//!
//! Each client follows the holder rules (docs/internals/design.md 5.5). Its deadline is measured
//! from when the create or the last acknowledged renewal was sent, minus a safety margin. A claim
//! that waited a long time is renewed before use, and the client stops using it when it sends the
//! release. Some clients die, some hang past their lease, and some have their claim deleted. Their
//! logs are checked against the store's history.
//!
//! Names and sessions are unique to each client, and no client is cloned. The simulation covers
//! those cases.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fastrand::Rng;
use futures::future::join_all;
use kube::ResourceExt as _;
use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use sluice::api::SlotClaim;
use sluice_checker::HolderInterval;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::Fixture;
use crate::random_request::RandomRequest;
use crate::store::Timeline;

/// Number of clients.
const CLIENTS: usize = 30;
/// The lease of every claim: the shortest that is allowed.
pub(crate) const LEASE: Duration = Duration::from_secs(15);
/// Safety margin before the lease expires: two seconds or a tenth of the lease, whichever is longer.
const MARGIN: Duration = Duration::from_secs(2);
/// A claim that waited longer than this is renewed before its client uses it.
const LONG_WAIT: Duration = Duration::from_secs(6);
/// The time between two renewals.
const RENEW_EVERY: Duration = Duration::from_secs(4);
/// The interval between reads of a waiting claim, and between retries.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Timeout for one API request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a client waits for its slots before it gives up.
const WAIT_MAX: Duration = Duration::from_secs(25);
/// How long a client retries a release.
const RELEASE_FOR: Duration = Duration::from_secs(20);

/// The intervals during which clients considered their leases valid, each with its generation.
pub(crate) type HolderLog = Arc<Mutex<Vec<(usize, HolderInterval)>>>;

/// Runs all clients until the future is dropped. They send nothing while `timeline` is locked for writing.
pub(crate) async fn run(
    fixture: &Fixture,
    rng: &mut Rng,
    timeline: &RwLock<Timeline>,
    intervals: &HolderLog,
) {
    let clients = (0..CLIENTS).map(|number| {
        let mut client = RawClient {
            fixture: fixture.clone(),
            rng: rng.fork(),
            number,
            claims: 0,
            timeline,
            intervals: Arc::clone(intervals),
        };
        async move {
            loop {
                client.once().await;
            }
        }
    });
    let _: Vec<()> = join_all(clients).await;
}

/// A client that uses one claim after another.
struct RawClient<'a> {
    fixture: Fixture,
    rng: Rng,
    number: usize,
    claims: usize,
    timeline: &'a RwLock<Timeline>,
    intervals: HolderLog,
}

/// A client's current claim.
struct Held {
    name: String,
    /// The claim takes units from a rate, so the client never holds anything.
    rate: bool,
    uid: String,
    session: String,
    seq: i64,
    /// The generation in which it was created.
    generation: usize,
    /// When its create was sent.
    created: Instant,
    /// Until when the client may consider its lease valid.
    deadline: Instant,
}

/// How a holder behaves at the end of its work.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Behaviour {
    Works,
    Dies,
    Hangs,
    IsDeleted,
}

/// The result of waiting for a grant.
enum WaitResult {
    /// The claim was granted.
    Granted,
    /// The client gives up.
    TimedOut,
    /// The claim is finished, or will never be granted.
    Failed,
}

/// The result of an API request for a claim.
enum Response {
    Found(Box<DynamicObject>),
    Gone,
    /// The request was rejected or timed out, so its outcome is unknown.
    Unknown,
}

impl RawClient<'_> {
    /// Runs one claim through its whole lifecycle.
    async fn once(&mut self) {
        sleep(Duration::from_millis(self.rng.u64(50..1_500))).await;
        let Some(mut held) = self.create().await else {
            return;
        };
        match self.wait(&mut held).await {
            WaitResult::Granted => {}
            WaitResult::TimedOut => {
                self.release(&held).await;
                return;
            }
            WaitResult::Failed => return,
        }
        if held.rate {
            // Some clients do not release the claim, and it is deleted after some time.
            if self.rng.bool() {
                self.release(&held).await;
            }
            return;
        }
        let behaviour = match self.rng.u8(..12) {
            0 => Behaviour::Dies,
            1 => Behaviour::Hangs,
            2 => Behaviour::IsDeleted,
            _ => Behaviour::Works,
        };
        let from = Instant::now();
        let until = self.hold(&mut held, behaviour).await;
        let interval = HolderInterval {
            claim: held.uid.clone(),
            from_micros: micros(from),
            until_micros: micros(until),
        };
        record_interval(&self.intervals, self.timeline, held.generation, interval).await;
        if matches!(behaviour, Behaviour::Works | Behaviour::IsDeleted) {
            self.release(&held).await;
        }
    }

    async fn create(&mut self) -> Option<Held> {
        self.claims = self.claims.saturating_add(1);
        let name = format!("c{}-{}", self.number, self.claims);
        let session = format!("s{:016x}", self.rng.u64(..));
        let resource = ApiResource::erase::<SlotClaim>(&());
        let random_request = RandomRequest::draw(&mut self.rng, self.number, &session);
        let claim = DynamicObject::new(&name, &resource).data(json!({"spec": random_request.spec}));
        let guard = self.timeline.read().await;
        let created = Instant::now();
        let claims = self.fixture.claims();
        let stored = timeout(
            REQUEST_TIMEOUT,
            claims.create(&PostParams::default(), &claim),
        )
        .await;
        let stored = match stored {
            Ok(Ok(stored)) => Some(stored),
            // The claim may exist although the create failed, so read it. Another client may have created it.
            _ => {
                let found = timeout(REQUEST_TIMEOUT, claims.get(&name)).await.ok()?.ok();
                found.filter(|claim| claim.data["spec"]["session"] == session.as_str())
            }
        };
        Some(Held {
            uid: stored?.uid()?,
            name,
            rate: random_request.rate,
            session,
            seq: 0,
            generation: guard.number,
            created,
            deadline: created + LEASE - MARGIN,
        })
    }

    /// Waits until the client may use the claim.
    async fn wait(&mut self, held: &mut Held) -> WaitResult {
        while held.created.elapsed() < WAIT_MAX {
            sleep(POLL_INTERVAL).await;
            let claim = match self.read(held).await {
                Some(Response::Found(claim)) => claim,
                Some(Response::Unknown) => continue,
                Some(Response::Gone) | None => return WaitResult::Failed,
            };
            match phase(&claim) {
                "Pending" => continue,
                "Granted" => {}
                _ => return WaitResult::Failed,
            }
            if held.rate || held.created.elapsed() < LONG_WAIT && Instant::now() < held.deadline {
                return WaitResult::Granted;
            }
            // The controllers may already consider the lease expired. A renewal reveals that.
            return match self.renew(held).await {
                Some(Response::Found(claim))
                    if phase(&claim) == "Granted" && Instant::now() < held.deadline =>
                {
                    WaitResult::Granted
                }
                None | Some(Response::Gone) => WaitResult::Failed,
                Some(_) => WaitResult::TimedOut,
            };
        }
        WaitResult::TimedOut
    }

    /// Holds the claim for a while. Returns until when the client considered its lease valid.
    async fn hold(&mut self, held: &mut Held, behaviour: Behaviour) -> Instant {
        let work = Duration::from_millis(self.rng.u64(200..12_000));
        let done = Instant::now() + work;
        let mut renew_at = Instant::now() + RENEW_EVERY;
        loop {
            let next = done.min(renew_at).min(held.deadline);
            tokio::time::sleep_until(next).await;
            if Instant::now() >= held.deadline {
                return held.deadline;
            }
            if next == done {
                return self.end(held, behaviour).await;
            }
            renew_at = Instant::now() + RENEW_EVERY;
            match self.renew(held).await {
                None | Some(Response::Gone) => return Instant::now().min(held.deadline),
                Some(Response::Found(claim)) if phase(&claim) != "Granted" => {
                    return Instant::now().min(held.deadline);
                }
                Some(Response::Found(_)) => {}
                Some(Response::Unknown) => renew_at = Instant::now() + POLL_INTERVAL,
            }
        }
    }

    /// Finishes the work or injects the client's fault. Returns until when the client considered its lease valid.
    async fn end(&mut self, held: &Held, behaviour: Behaviour) -> Instant {
        match behaviour {
            Behaviour::Works | Behaviour::Dies => Instant::now(),
            Behaviour::Hangs => {
                // The client resumes after its lease has expired, and checks the clock first.
                sleep(LEASE + MARGIN).await;
                held.deadline
            }
            Behaviour::IsDeleted => {
                if let Some(_guard) = self.block_restore(held).await {
                    let claims = self.fixture.claims();
                    let how = DeleteParams::default();
                    let _ = timeout(REQUEST_TIMEOUT, claims.delete(&held.name, &how)).await;
                }
                // The client does not learn of the deletion.
                tokio::time::sleep_until(held.deadline).await;
                held.deadline
            }
        }
    }

    /// Prevents a restore of the store while the result is held. `None` if the store was restored since the claim was
    /// created.
    async fn block_restore(&self, held: &Held) -> Option<RwLockReadGuard<'_, Timeline>> {
        let guard = self.timeline.read().await;
        (guard.number == held.generation).then_some(guard)
    }

    async fn read(&self, held: &Held) -> Option<Response> {
        let _guard = self.block_restore(held).await?;
        let claims = self.fixture.claims();
        let found = timeout(REQUEST_TIMEOUT, claims.get(&held.name)).await;
        Some(classify(held, found.ok()))
    }

    /// Renews the claim with a new `seq`. A response with phase Granted extends the deadline. Returns `None` after a restore.
    async fn renew(&self, held: &mut Held) -> Option<Response> {
        let _guard = self.block_restore(held).await?;
        held.seq = held.seq.saturating_add(1);
        let renewal = json!({"op": "add", "path": "/spec/renew", "value": {"seq": held.seq}});
        let sent = Instant::now();
        let response = self.patch(held, renewal).await;
        if let Response::Found(claim) = &response
            && phase(claim) == "Granted"
        {
            held.deadline = sent + LEASE - MARGIN;
        }
        Some(response)
    }

    /// Releases the claim, or withdraws it if it is waiting. If every attempt times out, the claim is left to expire.
    async fn release(&self, held: &Held) {
        let started = Instant::now();
        while started.elapsed() < RELEASE_FOR {
            let Some(guard) = self.block_restore(held).await else {
                return;
            };
            let release = json!({"op": "add", "path": "/spec/release", "value": true});
            match self.patch(held, release).await {
                Response::Found(_) | Response::Gone => return,
                Response::Unknown => drop(guard),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn patch(&self, held: &Held, operation: Value) -> Response {
        let operations = json!([
            {"op": "test", "path": "/metadata/uid", "value": held.uid},
            {"op": "test", "path": "/spec/session", "value": held.session},
            operation,
        ]);
        let Ok(patch) = serde_json::from_value(operations) else {
            return Response::Unknown;
        };
        let claims = self.fixture.claims();
        let patch: Patch<()> = Patch::Json(patch);
        let parameters = PatchParams::default();
        let patching = claims.patch(&held.name, &parameters, &patch);
        classify(held, timeout(REQUEST_TIMEOUT, patching).await.ok())
    }
}

/// Records a holder interval. If the store was restored in the meantime, the interval ends at the restore.
pub(crate) async fn record_interval(
    intervals: &HolderLog,
    timeline: &RwLock<Timeline>,
    generation: usize,
    mut interval: HolderInterval,
) {
    if let Some(end) = timeline.read().await.ends.get(generation) {
        interval.until_micros = interval.until_micros.min(*end);
        if interval.from_micros >= *end {
            return;
        }
    }
    if let Ok(mut intervals) = intervals.lock() {
        intervals.push((generation, interval));
    }
}

fn classify(held: &Held, response: Option<kube::Result<DynamicObject>>) -> Response {
    match response {
        Some(Ok(claim)) if claim.uid().as_deref() == Some(&held.uid) => {
            Response::Found(Box::new(claim))
        }
        Some(Ok(_)) => Response::Gone,
        Some(Err(kube::Error::Api(status))) if status.code == 404 => Response::Gone,
        _ => Response::Unknown,
    }
}

fn phase(claim: &DynamicObject) -> &str {
    claim.data["status"]["phase"].as_str().unwrap_or("Pending")
}

/// Converts an instant to wall-clock microseconds since 1970.
fn micros(at: Instant) -> i64 {
    let now = i128::from(wall_micros());
    let ago = i128::try_from(at.elapsed().as_micros()).unwrap_or_default();
    let ahead = at.saturating_duration_since(Instant::now()).as_micros();
    let ahead = i128::try_from(ahead).unwrap_or_default();
    i64::try_from(now - ago + ahead).unwrap_or(i64::MAX)
}

/// The wall clock, in microseconds since 1970.
pub(crate) fn wall_micros() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |it| i64::try_from(it.as_micros()).unwrap_or(i64::MAX))
}
