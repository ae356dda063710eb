//! A transport wrapper that applies a seeded bug's [`Mutation`](super::mutation::Mutation) to a
//! controller's calls and responses.
//!
//! Without a bug, everything passes through unchanged. A fabricated response has the same latency
//! as a real one, because a substitute call is sent in place of the suppressed call.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use sluice::controller::transport::{Failure, Kind, Object, Watched};
use sluice::election::LeaseNews;
use sluice::ledger::{Guard, Micros, Name, StatusWrite};

use super::Bug;
use super::memory::{Memory, place_of};
use super::mutation::Delivery;
use super::responses::acknowledged;
use crate::server::{Call, Reply};
use crate::transport::{Answer, Way};

/// A transport that lies, if there is a bug.
pub struct FaultyTransport<W> {
    way: W,
    bug: Option<&'static Bug>,
    memory: Arc<Mutex<Memory>>,
}

/// The objects in an answer.
fn shown(reply: &mut Reply) -> Vec<&mut Object> {
    match reply {
        Reply::Found(found) | Reply::Child(found) => found.as_mut().into_iter().collect(),
        Reply::Listed(objects) => objects.iter_mut().collect(),
        Reply::Written(object) => vec![object],
        Reply::Claim(_) | Reply::Done | Reply::Page(_) | Reply::Lease(_) => Vec::new(),
    }
}

fn lock(memory: &Mutex<Memory>) -> MutexGuard<'_, Memory> {
    memory.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<W: Way> FaultyTransport<W> {
    /// Wraps `way` with this bug, or with none.
    pub fn new(way: W, bug: Option<&'static Bug>) -> Self {
        let memory = Arc::default();
        Self { way, bug, memory }
    }

    /// Sends a call. Statuses are written as `delivery` says.
    async fn deliver(&self, call: &Call, delivery: Delivery) -> Answer {
        let Call::Status(write) = call else {
            return self.way.ask(call.clone()).await;
        };
        match delivery {
            Delivery::Plain => self.way.ask(call.clone()).await,
            Delivery::Unawaited => {
                self.way.ask(Call::GetLease).await?;
                // The call is sent as soon as it is polled once. Its answer is ignored.
                let _ = self.way.ask(call.clone()).now_or_never();
                let made_up = acknowledged(call, &lock(&self.memory));
                made_up.ok_or_else(|| Failure::NotFound(write.limit.to_string()))
            }
            Delivery::Insistent => match self.way.ask(call.clone()).await {
                Err(Failure::Conflict(why)) => self.insist(write, why).await,
                answer => answer,
            },
        }
    }

    async fn insist(&self, write: &StatusWrite, why: String) -> Answer {
        let found = self.way.ask(Call::Get(place_of(&write.limit))).await?;
        let Reply::Found(Some(Object::Limit(fresh))) = found else {
            return Err(Failure::Conflict(why));
        };
        let again = StatusWrite {
            uid: fresh.uid,
            guard: Guard::Version(fresh.version),
            ..write.clone()
        };
        self.way.ask(Call::Status(Box::new(again))).await
    }
}

impl<W: Way + Clone> Way for FaultyTransport<W> {
    async fn ask(&self, mut call: Call) -> Answer {
        let Some(Bug { mutation: lie, .. }) = self.bug else {
            return self.way.ask(call).await;
        };
        let made_up = {
            let memory = lock(&self.memory);
            (lie.sends)(&mut call, &memory);
            (lie.answers)(&call, &memory)
        };
        if let Some(reply) = made_up {
            self.way.ask(Call::GetLease).await?;
            return Ok(reply);
        }
        let mut answer = self.deliver(&call, lie.delivery).await;
        let mut memory = lock(&self.memory);
        memory.server_time = Micros(self.way.server_micros());
        (lie.hears)(&call, &mut answer, &memory);
        if let Call::Status(write) = &call {
            memory.note_write(write);
        }
        for object in answer.as_mut().map(shown).unwrap_or_default() {
            memory.learn(object);
            (lie.shows)(object, &memory);
        }
        answer
    }

    fn watch(&self, kind: Kind, scope: Option<Name>) -> BoxStream<'static, Watched> {
        let events = self.way.watch(kind, scope.clone());
        let Some(Bug { mutation: lie, .. }) = self.bug else {
            return events;
        };
        let (memory, way) = (Arc::clone(&self.memory), self.way.clone());
        let altered = events.map(move |mut event| {
            let mut memory = lock(&memory);
            memory.server_time = Micros(way.server_micros());
            memory.watch(kind, scope.as_ref(), &event);
            if let Watched::Listed(object) | Watched::Seen(object) | Watched::Gone(object) =
                &mut event
            {
                (lie.shows)(object, &memory);
            }
            event
        });
        altered.boxed()
    }

    fn watch_lease(&self) -> BoxStream<'static, LeaseNews> {
        self.way.watch_lease()
    }

    fn server_micros(&self) -> u64 {
        let micros = self.way.server_micros();
        self.bug.map_or(micros, |bug| (bug.mutation.clock)(micros))
    }
}
