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

pub(in crate::cli) mod acquire_error;
pub(in crate::cli) mod backend;
pub(in crate::cli) mod export;
pub(in crate::cli) mod held;
pub(in crate::cli) mod keys;
pub(in crate::cli) mod name_variables;
mod nested;
pub(in crate::cli) mod outage;
pub(in crate::cli) mod progress;
pub(in crate::cli) mod request_args;
pub(in crate::cli) mod warnings;
