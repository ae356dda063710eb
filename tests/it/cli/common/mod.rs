//! Tests of behaviour that several commands share.

mod causes;
mod claims;
mod cost;
mod getting_started;
mod habits;
mod kubeconfig;
mod lock_names;
mod login;
mod named_slots;
mod no_controller;
mod options;
mod outage;
mod outdated_crds;
mod restart;
mod server;
pub(crate) mod spellings;
mod sweep;
mod users_text;
