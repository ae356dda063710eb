//! Arguments that several subcommands share, and the API server connection that they select.
//!
//! - [`argv`]: kubectl's argument order and `KIND NAME` form.
//! - [`connection`]: the server and namespace, by kubectl's rules.
//! - `kuberc`: the allowlist of credential plugins.
//! - [`kind`], [`target`]: a limit or lock as an argument. [`lock_name`]: a lock by its name.
//! - `target_args`: the KEY argument, which accepts both.
//! - [`seconds`]: a duration in seconds or with units.
//! - [`names`]: validated names of namespaces, objects and labels.

pub(super) mod argv;
pub(super) mod connection;
pub(super) mod kind;
mod kuberc;
pub(super) mod lock_name;
pub(super) mod moment;
pub(super) mod names;
pub(super) mod seconds;
pub(super) mod target;
mod target_args;

pub(super) use connection::{Connection, Scope, Server};
pub(super) use names::{Namespace, ObjectName, is_namespace_absent, namespaces_exist};
pub(super) use target_args::TargetArgs;
