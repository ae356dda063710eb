//! The SDK guard behind a `Slots` object, and the warning for slots that are released implicitly.
//!
//! Tested by `tests/test_collection.py`.

use std::sync::{Mutex, OnceLock, Weak};

use pyo3::prelude::*;
use sluice_client::{self as client, LeaseState, Loss, Retention, Token};

use crate::fork_local::ForkLocal;
use crate::site::{Site, warn};
use crate::util::locked;
use crate::wait::is_exiting;

/// Acquired slots, shared between their Python object and its observers.
pub(crate) struct Held {
    /// `None` after the release.
    guard: Mutex<Option<ForkLocal<client::Slots>>>,
    /// The call site that acquired the slots, or `None` if it is unknown. Set when they are handed
    /// to the application.
    site: OnceLock<Option<Site>>,
    /// Unset if the slots were resumed.
    pub(crate) origin: OnceLock<Origin>,
}

/// The facts about an acquisition that the detection of a self-deadlock needs.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    /// The ID of the client, because equal keys of two clients can be different limits.
    pub(crate) client: u64,
    pub(crate) has_max_hold: bool,
    pub(crate) may_have_shared_lock: bool,
}

/// Formats a grant, as in `gpu=2` or `lock deploy`.
pub(crate) fn describe(token: &Token) -> String {
    if token.lock {
        format!("lock {}", token.key)
    } else {
        format!("{}={}", token.key, token.slots)
    }
}

/// Checks the slots. The error describes their loss, and the last failure of their renewals.
pub(crate) fn check(slots: &client::Slots) -> Result<(), String> {
    slots.check().map_err(|loss| slots.describe_loss(loss))
}

impl Held {
    /// Wraps the SDK's guard.
    pub(crate) fn new(slots: client::Slots) -> Self {
        // Outside a block, nothing ensures that the application ever releases slots that it has lost.
        slots.set_retention(Retention::Never);
        Self {
            guard: Mutex::new(Some(ForkLocal::new(slots))),
            site: OnceLock::new(),
            origin: OnceLock::new(),
        }
    }

    /// Records that the application has the slots, and where it acquired them. Only the first call
    /// has an effect.
    pub(crate) fn set_site(&self, site: Option<Site>) {
        let _ = self.site.set(site);
    }

    /// Calls `read` with the guard. Returns `None` after the release, and in a forked child.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&client::Slots) -> T) -> Option<T> {
        locked(&self.guard)
            .as_ref()
            .and_then(ForkLocal::get)
            .map(read)
    }

    /// Returns the grants that this process still holds: none after a release or a loss.
    pub(crate) fn valid_tokens(&self) -> Vec<Token> {
        let valid =
            |slots: &client::Slots| (slots.state() != LeaseState::Lost).then(|| slots.tokens());
        self.read(valid).flatten().unwrap_or_default()
    }

    /// Describes the loss of the slots. Returns `None` while they are held, and after the release.
    pub(crate) fn loss(&self) -> Option<String> {
        self.read(check)?.err()
    }

    /// Formats a loss of the slots, with the error of their last renewal unless they have been released.
    pub(crate) fn describe_loss(held: &Weak<Self>, loss: &Loss) -> String {
        let described = held
            .upgrade()
            .and_then(|held| held.read(|slots| slots.describe_loss(loss)));
        described.unwrap_or_else(|| loss.to_string())
    }

    /// Removes the guard, which releases when it is dropped. A forked child never gets its parent's guard.
    pub(crate) fn take(&self) -> Option<client::Slots> {
        locked(&self.guard).take().and_then(ForkLocal::take)
    }

    /// Restores a guard that was removed.
    pub(crate) fn restore(&self, slots: client::Slots) {
        *locked(&self.guard) = Some(ForkLocal::new(slots));
    }

    /// Returns whether the guard was removed.
    pub(crate) fn is_released(&self) -> bool {
        locked(&self.guard).is_none()
    }

    /// Releases slots that the application can no longer release, and warns if that ends a hold.
    pub(crate) fn abandon(&self, py: Python<'_>, cause: &str) -> PyResult<()> {
        let valid = self.take().filter(|slots| slots.check().is_ok());
        let tokens = valid.map(|slots| slots.tokens()).unwrap_or_default();
        let Some(site) = self.site.get() else {
            return Ok(());
        };
        if tokens.is_empty() || is_exiting() {
            return Ok(());
        }

        let grants: Vec<String> = tokens.iter().map(describe).collect();
        let message = format!("released {} because {cause}", grants.join(", "));
        match site {
            Some(site) => site.warn(py, &message),
            None => warn(py, &message),
        }
    }
}
