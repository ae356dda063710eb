//! Plain values used by all other layers: requests, grants, snapshots, errors and time.
//!
//! | module | purpose |
//! |---|---|
//! | `plan`, `pod`, `keys` | request options and their client-side validation |
//! | `granted`, `lease_state` | fencing tokens; whether a holder's lease is still valid |
//! | `slot_names` | the names in a grant, and their lookup by key |
//! | `limit_status`, `obstacles` | limit snapshots, and why a request is not granted |
//! | `error`, `connect_error`, `access_error` | error types |
//! | `clock`, `backoff`, `random` | time, retry delays and unique names |
//! | `seeded_bug` | deliberate bugs for `tests/workloads` |

#[cfg(feature = "cluster")]
mod access_error;
pub mod backoff;
mod clock;
mod connect_error;
mod error;
mod granted;
mod keys;
mod lease_state;
mod limit_status;
mod obstacles;
mod plan;
mod pod;
pub mod random;
mod seeded_bug;
mod slot_names;

use std::sync::{Mutex, MutexGuard, PoisonError};

#[cfg(feature = "cluster")]
pub use access_error::{CredentialsError, KubeconfigError};
pub(crate) use backoff::Backoff;
pub(crate) use clock::sleep;
pub use clock::{Clock, Stamp, SystemClock};
pub use connect_error::ConnectError;
pub(crate) use error::seconds;
pub use error::{AcquireError, ReleaseError, RunError, TryAcquireError, WouldDeadlock};
pub use granted::{ClaimRef, Token};
pub use keys::Keys;
pub use lease_state::{LeaseState, Loss};
pub use limit_status::{Found, HeldBy, LimitStatus, Wanted};
pub use obstacles::{Explanation, Obstacles};
pub(crate) use plan::{Draft, Plan, lease_or_default, merged, whole_seconds};
pub use pod::{Pod, PodUnknown};
pub use seeded_bug::SeededBug;
pub(crate) use slot_names::NameQuery;
pub use slot_names::{GrantedNames, NameError};

/// Locks the mutex, ignoring poisoning.
pub(crate) fn locked<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
