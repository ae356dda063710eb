//! All connections of clients, for forks and for the end of the process.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use pyo3::prelude::*;
use sluice::client;

use crate::process::Own;
use crate::wait::{note_end, wait};
use crate::{locked, logs};

/// Most limits of which it is remembered what was spent before there is a connection.
const EARLY_MAX: usize = 1_000;

/// The connection of one client.
pub(crate) enum Connection {
    /// There is none yet. Has what this process spent of limits, for its first request.
    None(Own<HashMap<String, i64>>),
    Open(Own<client::Client>),
    Closed,
}

impl Default for Connection {
    fn default() -> Self {
        Self::None(Own::new(HashMap::new()))
    }
}

impl Connection {
    /// Opens the connection, if there is none yet.
    pub(crate) fn open(&mut self, client: &client::Client) -> bool {
        let Self::None(early) = self else {
            return false;
        };
        for (limit, slots) in early.get_mut().into_iter().flatten() {
            client.spent(limit.as_str(), *slots);
        }
        *self = Self::Open(Own::new(client.clone()));
        true
    }

    /// Notes what was spent of a limit. A closed client owes nothing.
    pub(crate) fn spent(&mut self, limit: String, slots: i64) {
        match self {
            Self::Open(own) => {
                if let Some(client) = own.get() {
                    client.spent(limit, slots);
                }
            }
            Self::None(early) => {
                if early.is_copy() {
                    *early = Own::new(HashMap::new());
                }
                let early = early.get_mut();
                let early = early.filter(|it| it.len() < EARLY_MAX || it.contains_key(&limit));
                if let Some(early) = early {
                    let owed = early.entry(limit).or_default();
                    *owed = owed.saturating_add(slots);
                } else {
                    tracing::warn!(target: "sluice::python", "spent() is ignored: more than {EARLY_MAX} limits before the first request");
                }
            }
            Self::Closed => {}
        }
    }
}

/// The connections of all clients.
static CONNECTIONS: Mutex<Vec<Weak<Mutex<Connection>>>> = Mutex::new(Vec::new());

/// Registers a connection, without keeping it alive.
pub(crate) fn remember(connection: &Arc<Mutex<Connection>>) {
    locked(&CONNECTIONS).push(Arc::downgrade(connection));
}

/// Connections that still exist. The others are removed from the list.
fn connections() -> Vec<Arc<Mutex<Connection>>> {
    let mut connections = locked(&CONNECTIONS);
    connections.retain(|connection| connection.strong_count() > 0);
    connections.iter().filter_map(Weak::upgrade).collect()
}

/// To be called in a forked child, before anything else.
#[pyfunction]
pub(crate) fn _after_fork() {
    for connection in connections() {
        let mut connection = locked(&connection);
        if let Connection::Open(own) = &*connection
            && let Some(client) = own.get()
        {
            client.after_fork();
        }
        if let Connection::Open(own) = std::mem::take(&mut *connection) {
            // The child does not have the threads of this client, and its locks may stay locked, so it is never
            // dropped.
            std::mem::forget(own);
        }
    }
    crate::process::note_fork();
}

/// Closes all clients of clusters, as a process does at its end: what they keep is given back.
#[pyfunction]
pub(crate) fn _close_all(py: Python<'_>, within: f64) -> PyResult<()> {
    note_end();
    let within = Duration::try_from_secs_f64(within).unwrap_or_default();
    let closing: Vec<_> = connections()
        .iter()
        .filter_map(|connection| close(connection))
        .map(|client| client.end(within))
        .collect();
    for closing in closing {
        let _ = wait(py, Box::pin(closing))?;
    }
    logs::end(py);
    Ok(())
}

/// Closes a connection for good, and returns its client.
pub(crate) fn close(connection: &Mutex<Connection>) -> Option<client::Client> {
    match std::mem::replace(&mut *locked(connection), Connection::Closed) {
        Connection::Open(own) => own.take(),
        _ => None,
    }
}
