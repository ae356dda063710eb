//! What several commands read from the server, and how they describe it.
//!
//! - [`controllers`]: whether a controller leads, and which namespaces it serves.
//! - [`server`]: which API server, and in which namespace: kubectl's rules. `kuberc`: which credential plugins may run.
//! - [`kind`], [`target`]: how people name limits and locks.
//! - [`names`]: namespaces, objects and labels as arguments, which are never empty.
//! - [`limits`], [`owned`]: reading limits and locks, and finding the family of a worker's limit.
//! - [`request`], [`pods`], [`claims`], [`jobs`]: reading waiting requests and holders; [`workload`]: the owners of
//!   pods.
//! - [`events`]: what a controller has reported about pods; [`told`]: why a request waits, the same in all commands.
//! - [`unhealthy`], [`health`]: holders that have terminated, cannot start, or are on a node that is not ready.
//! - [`remedy`]: the command that helps a request that cannot start.
//! - [`snapshot`]: everything that decides which request is next, in a ledger that grants nothing.
//! - [`rows`], [`words`]: what is shown of a limit; ages, modes and amounts as words.
//!
//! This module never writes to the server. The functions from objects to rows and sentences are pure and tested beside
//! their code; the rest is tested on a real control plane (`tests/it/cli`).

pub(super) mod claims;
pub(super) mod controllers;
pub(super) mod events;
pub(super) mod explain;
pub(super) mod health;
pub(super) mod jobs;
pub(super) mod kind;
mod kuberc;
pub(super) mod limits;
pub(super) mod names;
pub(super) mod owned;
pub(super) mod pods;
pub(super) mod remedy;
pub(super) mod request;
pub(super) mod rows;
pub(super) mod server;
pub(super) mod snapshot;
pub(super) mod target;
pub(super) mod told;
pub(super) mod unhealthy;
pub(super) mod waiting;
pub(super) mod words;
pub(super) mod workload;

pub(super) use names::{Namespace, ObjectName, namespaces_exist};
pub(super) use server::{Connection, Scope, Server};
pub(super) use target::Named;
