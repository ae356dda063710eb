//! Acquiring slots from the command line, shared by `run`, `lock`, `acquire`, `hold` and
//! `rate-limit`.
//!
//! - [`request_args`], [`keys`], [`progress`], [`warnings`]: the request, progress output while
//!   waiting, and warnings about ineffective options.
//! - [`backend`], [`held`], [`acquire_error`]: the SDK adapter, the held slots, and acquisition
//!   errors.
//! - [`nested`]: detects a request that waits for its own caller.
//! - [`name_variables`], [`export`]: the environment variables with the granted slot names, and the
//!   output of `--export`.

pub(crate) mod acquire_error;
pub(crate) mod backend;
pub(crate) mod export;
pub(crate) mod held;
pub(crate) mod keys;
pub(crate) mod name_variables;
mod nested;
pub(crate) mod outage;
pub(crate) mod progress;
pub(crate) mod request_args;
pub(crate) mod warnings;
