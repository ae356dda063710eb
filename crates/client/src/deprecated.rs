//! Deprecated aliases, which keep existing programs compiling. Nothing in this crate uses them.

use crate::CancellationToken;

// A re-export and not a type alias, which would break `use Belief::*`.
#[doc(hidden)]
pub use crate::data::LeaseState as Belief;

/// The previous name of [`crate::in_process`].
#[doc(hidden)]
#[deprecated(note = "renamed to `in_process`")]
pub mod direct {
    pub use crate::store::in_process::*;
}

/// A deprecated alias for [`CancellationToken`].
///
/// ```
/// # #![allow(deprecated)]
/// let cancel = sluice::client::Cancel::new();
/// cancel.clone().cancel();
/// assert!(cancel.is_cancelled());
/// ```
#[deprecated(note = "use `sluice::client::CancellationToken`")]
pub type Cancel = CancellationToken;
