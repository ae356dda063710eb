//! Process control: helper processes, signals and IPC. Makes no API requests.
//!
//! - [`guardian`], [`guardian_main`], [`ipc`]: the watchdog process that spawns the command,
//!   reports its exit status, and terminates it before the lease expires.
//! - [`signals`], [`signal_log`], [`witness`]: signal handling and forwarding without duplicates.
//! - [`processes`], [`signal_access`], [`background`]: the command's descendants, those that cannot
//!   be signalled, and those that outlive it.
//! - [`descriptors`]: inherited file descriptors that belong to the command.
//! - [`deadlines`], [`clock`]: when the command must be terminated.
//! - [`platform`]: selects the Linux or macOS code path.
//!
//! sysinfo is not used: its start times move with the wall clock, so a running script can seem to
//! have exited, and it does not report the foreground process group.

pub(crate) mod background;
pub(crate) mod clock;
pub(crate) mod deadlines;
pub(crate) mod descriptors;
pub(crate) mod guardian;
pub(crate) mod guardian_main;
pub(crate) mod ipc;
pub(crate) mod platform;
pub(crate) mod processes;
mod signal_access;
mod signal_log;
pub(crate) mod signals;
pub(crate) mod witness;
