//! Reads cluster state and explains it. Shared by several commands.
//!
//! Each layer imports only earlier ones:
//!
//! 1. [`model`]: values and pure functions.
//! 2. [`read`]: API requests that return those values.
//! 3. [`report`]: rows, messages and advice.
//!
//! Apart from the patch helpers in [`read::limits`], this module never writes to the API server. Its
//! I/O is tested against a real control plane in `tests/it/cli`.

pub(super) mod model;
pub(super) mod read;
pub(super) mod report;
