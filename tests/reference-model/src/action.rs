//! The actions of administrators, users and kubelets.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use crate::request::{Key, Request};

/// One step of a history.
#[derive(Clone, Debug)]
pub enum Action {
    /// Creates a limit or lock with this spec. It replaces a worker's limit of the same name.
    Create(Key, Value),
    /// Replaces the spec of a limit or lock.
    Edit(Key, Value),
    /// Deletes a limit or lock, and the worker limits that it owns.
    Delete(Key),
    /// Scales a worker's limit to this many slots.
    ScaleWorker(Key, u64),
    /// Sets the mode of a worker's limit, which Sluice must revert.
    EditWorker(Key, &'static str),
    /// Releases the named request from one limit by force.
    Release(Key, String),
    /// Reports the usage of a limit outside Sluice, or removes the report.
    Report(Key, Option<u64>),
    /// Starts a disruption.
    Disrupt(Disruption),
    /// Ends the disruption.
    Recover(Disruption),
    /// Replaces the labels of the named holder.
    Relabel(String, BTreeMap<String, String>),
    /// Creates a request.
    Submit(Request),
    /// Marks the named pod as Ready.
    MarkReady(String),
    /// Terminates the named holder, or deletes the request if it is waiting.
    Finish(String),
}

/// A condition that prevents some writes at the start of a round.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Disruption {
    /// An administrator has quarantined a limit or lock.
    Quarantine(Key),
    /// A policy rejects every update of the named pod.
    RejectedUpdates(String),
    /// A policy rejects every creation, update and deletion of a worker's limit.
    RejectedWorkers,
}

impl fmt::Display for Action {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create(key, spec) => write!(formatter, "Create({key}, {spec})"),
            Self::Edit(key, spec) => write!(formatter, "Edit({key}, {spec})"),
            Self::Submit(request) => write!(formatter, "Submit({request})"),
            other => write!(formatter, "{other:?}"),
        }
    }
}
