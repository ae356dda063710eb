//! Registry of client connections, used after a fork and at process exit.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, Weak};
use std::time::Duration;

use pyo3::prelude::*;
use sluice_client as client;

use crate::fork_local::ForkLocal;
use crate::logs;
use crate::stop_on_loss;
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
    /// Returns the client, if this process has opened the connection and not closed it.
    pub(crate) fn client(&self) -> Option<&client::Client> {
        match self {
            Self::Open(local) => local.get(),
            Self::None(_) | Self::Closed => None,
        }
    }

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

type Registry = ForkLocal<Vec<Weak<Mutex<Connection>>>>;

/// The connections of all clients. In a forked child, they are the parent's until [`_after_fork`] runs.
static CONNECTIONS: LazyLock<Mutex<Registry>> =
    LazyLock::new(|| Mutex::new(ForkLocal::new(Vec::new())));

/// Registers a connection without keeping it alive.
pub(crate) fn register(connection: &Arc<Mutex<Connection>>) {
    if let Some(connections) = locked(&CONNECTIONS).get_mut() {
        connections.push(Arc::downgrade(connection));
    }
}

/// Returns the live connections of this process, and prunes the others from the registry.
fn connections() -> Vec<Arc<Mutex<Connection>>> {
    let mut registry = locked(&CONNECTIONS);
    let Some(connections) = registry.get_mut() else {
        return Vec::new();
    };
    connections.retain(|connection| connection.strong_count() > 0);
    connections.iter().filter_map(Weak::upgrade).collect()
}

/// Resets the connections that a forked child has inherited. Does nothing if there are none.
///
/// Python's fork hook calls this, but uWSGI does not run that hook. So call it also before you
/// open, charge or close a connection.
#[pyfunction]
pub(crate) fn _after_fork() {
    let mut registry = locked(&CONNECTIONS);
    let Some(inherited) = registry.inherited().cloned() else {
        return;
    };
    *registry = ForkLocal::new(Vec::new());
    drop(registry);

    for connection in inherited.iter().filter_map(Weak::upgrade) {
        if let Connection::Open(local) = std::mem::take(&mut *locked(&connection))
            && let Some(client) = local.inherited()
        {
            client.after_fork();
        }
    }
}

/// Closes all clients at process exit, releasing their held and pooled claims.
#[pyfunction]
pub(crate) fn _close_all(py: Python<'_>, within: f64) -> PyResult<()> {
    on_exit();
    _after_fork();

    let within = Duration::try_from_secs_f64(within).unwrap_or_default();
    let closing: Vec<_> = connections()
        .iter()
        .filter_map(|connection| close(connection))
        .map(|client| client.end(within))
        .collect();
    for closing in closing {
        let _ = wait(py, Box::pin(closing))?;
    }

    stop_on_loss::join(py);
    logs::stop(py);
    Ok(())
}

/// Closes a connection permanently and returns its client.
pub(crate) fn close(connection: &Mutex<Connection>) -> Option<client::Client> {
    _after_fork();
    match std::mem::replace(&mut *locked(connection), Connection::Closed) {
        Connection::Open(local) => local.take(),
        _ => None,
    }
}
