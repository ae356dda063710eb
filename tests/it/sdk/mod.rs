//! SDK tests against a real control plane and controller.
//!
//! Each test has a dedicated namespace and controller. [`stage`] creates clients, [`faulty`] wraps
//! the real store to drop responses and count calls, and [`holder_log`] records when each holder
//! considered its lease valid.

mod basics;
mod bursts;
mod crowd;
mod dead_process;
mod dropping;
mod faulty;
mod holder_log;
mod identity;
mod ids;
mod killed;
mod locks;
mod losing;
mod names;
mod partition;
mod pods;
mod refusals;
mod reuse;
mod reuse_rate;
mod shared;
mod shutdown;
mod stage;
