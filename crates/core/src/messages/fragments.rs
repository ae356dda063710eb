//! The fragments of messages that the SDKs recognize, because no status field has their meaning.
//!
//! The messages and the Rust SDK both use these constants, so the surrounding text may change freely.
//! The constants may not: released SDKs contain them, and current SDKs work with released controllers.

/// Starts the advice about a missing limit or lock. Earlier controllers start with [`CREATE_IT`].
pub const CORRECT_THE_NAME: &str = "; correct the name";
/// Starts the advice to create a missing limit or lock.
pub const CREATE_IT: &str = "; create it";
/// Starts the advice for a limit that was requested as a lock.
pub const REQUEST_AS_LIMIT: &str = ": request it under slots";
/// Starts the advice for a lock that was requested as a limit.
pub const REQUEST_AS_LOCK: &str = ": request it under locks";
/// Starts the end of a `NoDecay` message, which applies only to pods.
pub const OR_USE_SLOTS: &str = ", or use sluice.dev/slots";
/// Starts the end of a `WorkerUnknown` message, which applies only to pods.
pub const BUT_THE_LABEL: &str = ", but the pod's label ";
/// Precedes the cause of the wait in the message of a claim that timed out.
pub const BEFORE_TIMEOUT_CAUSE: &str = "(spec.timeoutSeconds); ";
