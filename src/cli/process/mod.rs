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

pub(in crate::cli) mod background;
pub(in crate::cli) mod clock;
pub(in crate::cli) mod deadlines;
pub(in crate::cli) mod descriptors;
pub(in crate::cli) mod guardian;
pub(in crate::cli) mod guardian_main;
pub(in crate::cli) mod ipc;
pub(in crate::cli) mod platform;
pub(in crate::cli) mod processes;
mod signal_access;
mod signal_log;
pub(in crate::cli) mod signals;
pub(in crate::cli) mod witness;
