//! The commands that acquire slots. [`run`] also implements `sluice lock`, and [`script`] is
//! `sluice acquire`. They share [`acquisition`], and below it [`process`].

pub(crate) mod acquisition;
pub(crate) mod hold;
pub(crate) mod process;
pub(crate) mod rate_limit;
pub(crate) mod run;
pub(crate) mod script;
