//! Plain values used by all other layers: requests, grants, snapshots, errors and time.
//!
//! | module | purpose |
//! |---|---|
//! | `plan`, `pod`, `keys` | request options and their client-side validation |
//! | `on_demand` | locks with arbitrary names, which are created on demand |
//! | `granted`, `lease_state` | fencing tokens; whether a holder's lease is still valid |
//! | `slot_names` | the names in a grant, and their lookup by key |
//! | `limit_status`, `obstacles` | limit snapshots, and why a request is not granted |
//! | `error`, `connect_error`, `access_error` | error types |
//! | `advice`, `denial` | the typed cause of an error, and its fix |
//! | `clock`, `backoff`, `random`, `host_name` | time, retry delays, unique names and the host's name |
//! | `printable` | escaping of users' text |
//! | `login` | how long a credential plugin may take |
//! | `seeded_bug` | the names of the deliberate bugs for `tests/sdk-sim` |

#[cfg(feature = "cluster")]
mod access_error;
pub(crate) mod advice;
pub mod backoff;
mod clock;
mod connect_error;
mod denial;
mod error;
mod granted;
mod host_name;
mod keys;
mod lease_state;
mod limit_status;
mod login;
mod obstacles;
mod on_demand;
mod outage;
mod plan;
mod pod;
pub mod printable;
pub mod random;
mod seeded_bug;
mod slot_names;

use std::sync::{Mutex, MutexGuard, PoisonError};

#[cfg(feature = "cluster")]
pub use access_error::{CredentialsError, KubeconfigError};
pub use advice::Advice;
pub(crate) use backoff::Backoff;
pub use clock::{Clock, Stamp, SystemClock};
pub(crate) use clock::{finite, sleep};
pub use connect_error::ConnectError;
pub use denial::{Denial, DeniedRequest};
pub(crate) use error::seconds;
pub use error::{AcquireError, ReleaseError, RunError, TryAcquireError, WouldDeadlock};
pub use granted::{ClaimRef, Token};
pub(crate) use host_name::host_name;
pub use keys::{Keys, limit_entries, lock_entries};
pub use lease_state::{LeaseState, Loss};
pub use limit_status::{Found, HeldBy, LimitStatus, Lookup, Wanted};
#[cfg(feature = "cluster")]
pub(crate) use login::PLUGIN_TIMEOUT;
pub use login::{LoginFailure, login_timed_out, login_timeout};
pub use obstacles::{Explanation, Obstacles};
pub use on_demand::OnDemandLock;
pub(crate) use on_demand::{hash, label, lock_named, lock_of, with_idle_default};
pub use outage::{Health, IfUnavailable, OnLoss};
pub(crate) use plan::{
    Draft, Plan, lease_or_default, merged, resolve_keys, resolved_key, whole_seconds,
};
pub use pod::{Pod, PodUnknown};
pub use seeded_bug::SeededBug;
pub(crate) use slot_names::NameQuery;
pub use slot_names::{GrantedNames, NameError};

/// Locks the mutex, ignoring poisoning.
pub(crate) fn locked<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
