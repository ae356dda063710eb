//! Registry of client connections, used after a fork and at process exit.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use pyo3::prelude::*;
use sluice_client as client;

use crate::fork_local::ForkLocal;
use crate::logs;
use crate::util::locked;
use crate::wait::{on_exit, wait};

/// Maximum number of limits for which `spent()` is recorded before the client has connected.
const EARLY_SPENT_MAX: usize = 1_000;

/// The connection state of one client.
pub(crate) enum Connection {
    /// Not connected yet. Holds the slots that were reported as spent, to be charged to the first
    /// request.
    None(ForkLocal<HashMap<String, i64>>),
    Open(ForkLocal<client::Client>),
    Closed,
}

impl Default for Connection {
    fn default() -> Self {
        Self::None(ForkLocal::new(HashMap::new()))
    }
}

impl Connection {
    /// Stores `client` as the connection. Returns `false` if the connection is already open or
    /// closed.
    pub(crate) fn open(&mut self, client: &client::Client) -> bool {
        let Self::None(early) = self else {
            return false;
        };

        for (limit, slots) in early.get_mut().into_iter().flatten() {
            client.spent(limit.as_str(), *slots);
        }
        *self = Self::Open(ForkLocal::new(client.clone()));
        true
    }

    /// Records slots that were spent on a limit. Does nothing if the client is closed.
    pub(crate) fn spent(&mut self, limit: String, slots: i64) {
        match self {
            Self::Open(local) => {
                if let Some(client) = local.get() {
                    client.spent(limit, slots);
                }
            }
            Self::None(early) => {
                if early.is_inherited() {
                    *early = ForkLocal::new(HashMap::new());
                }

                let early = early
                    .get_mut()
                    .filter(|early| early.len() < EARLY_SPENT_MAX || early.contains_key(&limit));
                if let Some(early) = early {
                    let owed = early.entry(limit).or_default();
                    *owed = owed.saturating_add(slots);
                } else {
                    tracing::warn!(target: "sluice::python", "ignoring spent(): more than \
                         {EARLY_SPENT_MAX} limits were reported before the first request");
                }
            }
            Self::Closed => {}
        }
    }
}

/// The connections of all clients.
static CONNECTIONS: Mutex<Vec<Weak<Mutex<Connection>>>> = Mutex::new(Vec::new());

/// Registers a connection without keeping it alive.
pub(crate) fn register(connection: &Arc<Mutex<Connection>>) {
    locked(&CONNECTIONS).push(Arc::downgrade(connection));
}

/// Returns the live connections, and prunes the others from the registry.
fn connections() -> Vec<Arc<Mutex<Connection>>> {
    let mut connections = locked(&CONNECTIONS);
    connections.retain(|connection| connection.strong_count() > 0);
    connections.iter().filter_map(Weak::upgrade).collect()
}

/// Resets all connections. Must be called first in a forked child.
#[pyfunction]
pub(crate) fn _after_fork() {
    for connection in connections() {
        let mut connection = locked(&connection);
        if let Connection::Open(local) = &*connection
            && let Some(client) = local.get()
        {
            client.after_fork();
        }
        if let Connection::Open(local) = std::mem::take(&mut *connection) {
            // Never drop the parent's client: its threads do not exist here, and its mutexes may
            // stay locked.
            std::mem::forget(local);
        }
    }

    crate::fork_local::on_fork();
}

/// Closes all clients at process exit, releasing their held and pooled claims.
#[pyfunction]
pub(crate) fn _close_all(py: Python<'_>, within: f64) -> PyResult<()> {
    on_exit();

    let within = Duration::try_from_secs_f64(within).unwrap_or_default();
    let closing: Vec<_> = connections()
        .iter()
        .filter_map(|connection| close(connection))
        .map(|client| client.end(within))
        .collect();
    for closing in closing {
        let _ = wait(py, Box::pin(closing))?;
    }

    logs::stop(py);
    Ok(())
}

/// Closes a connection permanently and returns its client.
pub(crate) fn close(connection: &Mutex<Connection>) -> Option<client::Client> {
    match std::mem::replace(&mut *locked(connection), Connection::Closed) {
        Connection::Open(local) => local.take(),
        _ => None,
    }
}
