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
use super::memory::{Memory, address_of};
use super::mutation::WriteMode;
use super::responses::acknowledged;
use crate::server::{Call, Reply};
use crate::transport::{Connection, Response};

/// A connection that applies a seeded bug, if one is set.
pub struct FaultyTransport<W> {
    connection: W,
    bug: Option<&'static Bug>,
    memory: Arc<Mutex<Memory>>,
}

/// Returns the objects in a reply.
fn objects_in(reply: &mut Reply) -> Vec<&mut Object> {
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

impl<W: Connection> FaultyTransport<W> {
    /// Wraps `connection` with an optional bug.
    pub fn new(connection: W, bug: Option<&'static Bug>) -> Self {
        let memory = Arc::default();
        Self {
            connection,
            bug,
            memory,
        }
    }

    /// Sends a call. `write_mode` determines how a status is written.
    async fn deliver(&self, call: &Call, write_mode: WriteMode) -> Response {
        let Call::Status(write) = call else {
            return self.connection.send(call.clone()).await;
        };
        match write_mode {
            WriteMode::Plain => self.connection.send(call.clone()).await,
            WriteMode::Unawaited => {
                self.connection.send(Call::GetLease).await?;
                // The first poll sends the call. Its response is ignored.
                let _ = self.connection.send(call.clone()).now_or_never();
                let fabricated = acknowledged(call, &lock(&self.memory));
                fabricated.ok_or_else(|| Failure::NotFound(write.limit.to_string()))
            }
            WriteMode::RetryOnConflict => match self.connection.send(call.clone()).await {
                Err(Failure::Conflict(why)) => self.retry_on_fresh_version(write, why).await,
                response => response,
            },
        }
    }

    async fn retry_on_fresh_version(&self, write: &StatusWrite, why: String) -> Response {
        let found = self
            .connection
            .send(Call::Get(address_of(&write.limit)))
            .await?;
        let Reply::Found(Some(Object::Limit(fresh))) = found else {
            return Err(Failure::Conflict(why));
        };
        let again = StatusWrite {
            uid: fresh.uid,
            guard: Guard::Version(fresh.version),
            ..write.clone()
        };
        self.connection.send(Call::Status(Box::new(again))).await
    }
}

impl<W: Connection + Clone> Connection for FaultyTransport<W> {
    async fn send(&self, mut call: Call) -> Response {
        let Some(Bug { mutation, .. }) = self.bug else {
            return self.connection.send(call).await;
        };
        let fabricated = {
            let memory = lock(&self.memory);
            (mutation.on_call)(&mut call, &memory);
            (mutation.respond)(&call, &memory)
        };
        if let Some(reply) = fabricated {
            self.connection.send(Call::GetLease).await?;
            return Ok(reply);
        }

        let mut response = self.deliver(&call, mutation.write_mode).await;
        let mut memory = lock(&self.memory);
        memory.server_time = Micros(self.connection.server_micros());
        (mutation.on_response)(&call, &mut response, &memory);
        if let Call::Status(write) = &call {
            memory.record_write(write);
        }

        for object in response.as_mut().map(objects_in).unwrap_or_default() {
            memory.observe(object);
            (mutation.on_object)(object, &memory);
        }
        response
    }

    fn watch(&self, kind: Kind, scope: Option<Name>) -> BoxStream<'static, Watched> {
        let events = self.connection.watch(kind, scope.clone());
        let Some(Bug { mutation, .. }) = self.bug else {
            return events;
        };

        let memory = Arc::clone(&self.memory);
        let connection = self.connection.clone();
        let altered = events.map(move |mut event| {
            let mut memory = lock(&memory);
            memory.server_time = Micros(connection.server_micros());
            memory.watch(kind, scope.as_ref(), &event);
            if let Watched::Listed(object) | Watched::Seen(object) | Watched::Gone(object) =
                &mut event
            {
                (mutation.on_object)(object, &memory);
            }
            event
        });
        altered.boxed()
    }

    fn watch_lease(&self) -> BoxStream<'static, LeaseNews> {
        self.connection.watch_lease()
    }

    fn server_micros(&self) -> u64 {
        let micros = self.connection.server_micros();
        self.bug.map_or(micros, |bug| (bug.mutation.clock)(micros))
    }
}
