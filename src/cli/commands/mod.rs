//! The subcommands, one module each.

pub(super) mod acquire;
pub(super) mod check;
pub(super) mod completion;
pub(super) mod controller;
pub(super) mod create;
pub(super) mod generate;
pub(super) mod get;
pub(super) mod history;
pub(super) mod hold;
pub(super) mod holders;
pub(super) mod limits;
pub(super) mod pause;
pub(super) mod quarantine;
pub(super) mod queue;
pub(super) mod rate_limit;
pub(super) mod release;
pub(super) mod report;
pub(super) mod run;
pub(super) mod set;
pub(super) mod switch_off;
pub(super) mod top;
pub(super) mod ui;
pub(super) mod ungate_all;
pub(super) mod unsupported;
pub(super) mod version;
pub(super) mod why;
