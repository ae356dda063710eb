//! SDK tests against a real control plane and controller.
//!
//! Each test has a dedicated namespace and controller. [`helpers`] creates clients, [`faulty`] wraps
//! the real store to drop responses and count calls, and [`holder_log`] records when each holder
//! considered its lease valid.

mod basics;
mod bursts;
mod cancellation;
mod crowd;
mod dead_process;
mod errors;
mod faulty;
mod helpers;
mod holder_log;
mod identity;
mod ids;
mod killed;
mod lease_loss;
mod locks;
mod names;
mod partition;
mod pods;
mod reuse;
mod reuse_rate;
mod shared;
mod shutdown;
