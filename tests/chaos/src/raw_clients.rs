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
use crate::store::Era;

/// How many programs there are.
const PROGRAMS: usize = 30;
/// The lease of every claim: the shortest that is allowed.
pub(crate) const LEASE: Duration = Duration::from_secs(15);
/// How long before the end of its lease a holder stops believing: two seconds or a tenth of the lease, whichever is longer.
const GUARD: Duration = Duration::from_secs(2);
/// A claim that waited for longer than this is renewed before its program believes to hold.
const LONG_WAIT: Duration = Duration::from_secs(6);
/// The time between two renewals.
const RENEW_EVERY: Duration = Duration::from_secs(4);
/// The time between two reads of a waiting claim, and before something is tried again.
const LOOK_EVERY: Duration = Duration::from_millis(300);
/// The longest time that a program waits for an answer.
const PATIENCE: Duration = Duration::from_secs(3);
/// The longest time that a program waits for its slots before it gives up.
const WAIT_MAX: Duration = Duration::from_secs(25);
/// The longest time for which a program tries to release a claim.
const RELEASE_FOR: Duration = Duration::from_secs(20);

/// When programs believed to hold a claim, each time with its era.
pub(crate) type Beliefs = Arc<Mutex<Vec<(usize, HolderInterval)>>>;

/// Runs all programs until it is dropped. They send nothing while `world` is locked for writing.
pub(crate) async fn live(fixture: &Fixture, rng: &mut Rng, world: &RwLock<Era>, beliefs: &Beliefs) {
    let programs = (0..PROGRAMS).map(|number| {
        let mut program = Program {
            fixture: fixture.clone(),
            rng: rng.fork(),
            number,
            claims: 0,
            world,
            beliefs: Arc::clone(beliefs),
        };
        async move {
            loop {
                program.once().await;
            }
        }
    });
    let _: Vec<()> = join_all(programs).await;
}

/// A program, which has one claim after another.
struct Program<'a> {
    fixture: Fixture,
    rng: Rng,
    number: usize,
    claims: usize,
    world: &'a RwLock<Era>,
    beliefs: Beliefs,
}

/// A claim that a program has.
struct Held {
    name: String,
    /// The claim takes units for a rate, so the program never believes to hold anything.
    rate: bool,
    uid: String,
    session: String,
    seq: i64,
    /// The era in which it was created.
    era: usize,
    /// When its create was sent.
    created: Instant,
    /// Until when the program may believe to hold.
    deadline: Instant,
}

/// What happens to a holder.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Works,
    Dies,
    Hangs,
    IsDeleted,
}

/// How waiting ended.
enum Waited {
    /// The claim holds.
    Holds,
    /// The program gives up.
    TooLong,
    /// The claim has ended, or will never be granted.
    InVain,
}

/// What an answer to a request on a claim said.
enum Answer {
    Is(Box<DynamicObject>),
    Gone,
    /// The request was refused or not answered: nothing is known of its effect.
    Nothing,
}

impl Program<'_> {
    /// Creates a claim, waits for it, uses it and ends it.
    async fn once(&mut self) {
        sleep(Duration::from_millis(self.rng.u64(50..1_500))).await;
        let Some(mut held) = self.create().await else {
            return;
        };
        match self.wait(&mut held).await {
            Waited::Holds => {}
            Waited::TooLong => {
                self.release(&held).await;
                return;
            }
            Waited::InVain => return,
        }
        if held.rate {
            // Some programs do not release the claim, and it is deleted after some time.
            if self.rng.bool() {
                self.release(&held).await;
            }
            return;
        }
        let fate = match self.rng.u8(..12) {
            0 => Fate::Dies,
            1 => Fate::Hangs,
            2 => Fate::IsDeleted,
            _ => Fate::Works,
        };
        let from = Instant::now();
        let until = self.hold(&mut held, fate).await;
        let belief = HolderInterval {
            claim: held.uid.clone(),
            from_micros: micros(from),
            until_micros: micros(until),
        };
        note(&self.beliefs, self.world, held.era, belief).await;
        if matches!(fate, Fate::Works | Fate::IsDeleted) {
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
        let still = self.world.read().await;
        let created = Instant::now();
        let claims = self.fixture.claims();
        let made = timeout(PATIENCE, claims.create(&PostParams::default(), &claim)).await;
        let made = match made {
            Ok(Ok(made)) => Some(made),
            // The claim may exist although the create failed, so the program looks for it. Another program may have made it.
            _ => {
                let found = timeout(PATIENCE, claims.get(&name)).await.ok()?.ok();
                found.filter(|claim| claim.data["spec"]["session"] == session.as_str())
            }
        };
        Some(Held {
            uid: made?.uid()?,
            name,
            rate: random_request.rate,
            session,
            seq: 0,
            era: still.number,
            created,
            deadline: created + LEASE - GUARD,
        })
    }

    /// Waits until the program may believe that the claim holds.
    async fn wait(&mut self, held: &mut Held) -> Waited {
        while held.created.elapsed() < WAIT_MAX {
            sleep(LOOK_EVERY).await;
            let claim = match self.look(held).await {
                Some(Answer::Is(claim)) => claim,
                Some(Answer::Nothing) => continue,
                Some(Answer::Gone) | None => return Waited::InVain,
            };
            match phase(&claim) {
                "Pending" => continue,
                "Granted" => {}
                _ => return Waited::InVain,
            }
            if held.rate || held.created.elapsed() < LONG_WAIT && Instant::now() < held.deadline {
                return Waited::Holds;
            }
            // The lease may have run out for the controllers already. A renewal shows that.
            return match self.renew(held).await {
                Some(Answer::Is(claim))
                    if phase(&claim) == "Granted" && Instant::now() < held.deadline =>
                {
                    Waited::Holds
                }
                None | Some(Answer::Gone) => Waited::InVain,
                Some(_) => Waited::TooLong,
            };
        }
        Waited::TooLong
    }

    /// Holds for a while. Returns until when the program believed to hold.
    async fn hold(&mut self, held: &mut Held, fate: Fate) -> Instant {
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
                return self.end(held, fate).await;
            }
            renew_at = Instant::now() + RENEW_EVERY;
            match self.renew(held).await {
                None | Some(Answer::Gone) => return Instant::now().min(held.deadline),
                Some(Answer::Is(claim)) if phase(&claim) != "Granted" => {
                    return Instant::now().min(held.deadline);
                }
                Some(Answer::Is(_)) => {}
                Some(Answer::Nothing) => renew_at = Instant::now() + LOOK_EVERY,
            }
        }
    }

    /// The work is done, or the fate of the program comes. Returns until when the program believed to hold.
    async fn end(&mut self, held: &Held, fate: Fate) -> Instant {
        match fate {
            Fate::Works | Fate::Dies => Instant::now(),
            Fate::Hangs => {
                // The program wakes up after the end of its lease, and looks at the clock first.
                sleep(LEASE + GUARD).await;
                held.deadline
            }
            Fate::IsDeleted => {
                if let Some(_still) = self.still(held).await {
                    let claims = self.fixture.claims();
                    let how = DeleteParams::default();
                    let _ = timeout(PATIENCE, claims.delete(&held.name, &how)).await;
                }
                // The program does not learn of the deletion.
                tokio::time::sleep_until(held.deadline).await;
                held.deadline
            }
        }
    }

    /// Prevents a restore of the store while the result is held. `None` if the store was restored since the claim was
    /// created.
    async fn still(&self, held: &Held) -> Option<RwLockReadGuard<'_, Era>> {
        let still = self.world.read().await;
        (still.number == held.era).then_some(still)
    }

    async fn look(&self, held: &Held) -> Option<Answer> {
        let _still = self.still(held).await?;
        let claims = self.fixture.claims();
        let found = timeout(PATIENCE, claims.get(&held.name)).await;
        Some(answer(held, found.ok()))
    }

    /// Renews the claim with a new number. If the answer says Granted, the deadline moves. `None` after a restore.
    async fn renew(&self, held: &mut Held) -> Option<Answer> {
        let _still = self.still(held).await?;
        held.seq = held.seq.saturating_add(1);
        let renewal = json!({"op": "add", "path": "/spec/renew", "value": {"seq": held.seq}});
        let sent = Instant::now();
        let answer = self.patch(held, renewal).await;
        if let Answer::Is(claim) = &answer
            && phase(claim) == "Granted"
        {
            held.deadline = sent + LEASE - GUARD;
        }
        Some(answer)
    }

    /// Releases the claim, or withdraws it while it waits. If no try is answered in time, the claim is left to expire.
    async fn release(&self, held: &Held) {
        let begun = Instant::now();
        while begun.elapsed() < RELEASE_FOR {
            let Some(still) = self.still(held).await else {
                return;
            };
            let release = json!({"op": "add", "path": "/spec/release", "value": true});
            match self.patch(held, release).await {
                Answer::Is(_) | Answer::Gone => return,
                Answer::Nothing => drop(still),
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn patch(&self, held: &Held, operation: Value) -> Answer {
        let operations = json!([
            {"op": "test", "path": "/metadata/uid", "value": held.uid},
            {"op": "test", "path": "/spec/session", "value": held.session},
            operation,
        ]);
        let Ok(patch) = serde_json::from_value(operations) else {
            return Answer::Nothing;
        };
        let claims = self.fixture.claims();
        let patch: Patch<()> = Patch::Json(patch);
        let parameters = PatchParams::default();
        let patching = claims.patch(&held.name, &parameters, &patch);
        answer(held, timeout(PATIENCE, patching).await.ok())
    }
}

/// Records when a program believed to hold. If the store was restored in between, the belief ends at the restore.
pub(crate) async fn note(
    beliefs: &Beliefs,
    world: &RwLock<Era>,
    era: usize,
    mut belief: HolderInterval,
) {
    if let Some(end) = world.read().await.ends.get(era) {
        belief.until_micros = belief.until_micros.min(*end);
        if belief.from_micros >= *end {
            return;
        }
    }
    if let Ok(mut beliefs) = beliefs.lock() {
        beliefs.push((era, belief));
    }
}

fn answer(held: &Held, answer: Option<kube::Result<DynamicObject>>) -> Answer {
    match answer {
        Some(Ok(claim)) if claim.uid().as_deref() == Some(&held.uid) => Answer::Is(Box::new(claim)),
        Some(Ok(_)) => Answer::Gone,
        Some(Err(kube::Error::Api(status))) if status.code == 404 => Answer::Gone,
        _ => Answer::Nothing,
    }
}

fn phase(claim: &DynamicObject) -> &str {
    claim.data["status"]["phase"].as_str().unwrap_or("Pending")
}

/// The wall clock at this moment, in microseconds since 1970.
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
