//! Reads the state of limits and locks without acquiring them.

use std::time::Duration;

use futures::future::join_all;
use sluice_api::key::quoted;
use sluice_api::worker::parse_key;

use crate::client::Client;
use crate::data::{AcquireError, IfUnavailable, Keys, LimitStatus, Lookup, Wanted};
use crate::store::{Store, find_lock, limit_state};

/// What the strings of a lookup identify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupKind {
    /// Limits, by key.
    Limit,
    /// Locks, by key.
    LockKey,
    /// Locks, by key or by the name under which they were created on demand.
    Lock,
}

impl Client {
    /// Returns the status of the given limits: slots in use, holders and the number of waiting
    /// requests.
    ///
    /// This is a read-only query and acquires nothing. The first few holders include their
    /// descriptions, if the caller has permission to read them. If a limit cannot be read, a
    /// warning names the cause.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// let slots = client.concurrency("matlab").acquire().await?;
    /// for limit in client.look(["matlab", "no-such-limit"]).await {
    ///     match limit.found {
    ///         Some(found) => println!("{}: {} of {:?} held", limit.what, found.held, found.slots),
    ///         None => println!("{}: missing {}", limit.what, limit.missing),
    ///     }
    /// }
    /// # let found = client.look("matlab").await.remove(0).found.unwrap_or_default();
    /// # assert_eq!((found.held, found.slots), (1, Some(2)));
    /// # Ok(())
    /// # }
    /// ```
    pub async fn look(&self, keys: impl Keys) -> Vec<LimitStatus> {
        with_warnings(self.look_up(LookupKind::Limit, keys.keys()).await)
    }

    /// Like [`Client::look`], for locks.
    ///
    /// A string that is not the key of a readable lock is tried as the name of an
    /// [`OnDemandLock`](crate::OnDemandLock). If both locks exist, the key wins, and a warning is
    /// logged.
    pub async fn look_locks(&self, keys: impl Keys) -> Vec<LimitStatus> {
        with_warnings(self.look_up(LookupKind::Lock, keys.keys()).await)
    }

    /// Waits on the client's clock, so that a caller without a runtime can bound a read.
    #[doc(hidden)]
    pub async fn sleep(&self, duration: Duration) {
        self.engine().sleep(duration).await;
    }

    /// Like [`Client::look`], but returns each error instead of logging it.
    #[doc(hidden)]
    pub async fn look_up(&self, kind: LookupKind, keys: Vec<String>) -> Vec<Lookup> {
        let engine = self.engine();
        let attempt = |_| {
            let keys = keys.clone();
            engine.call_store(move |store| async move {
                join_all(keys.iter().map(|key| read(store.as_ref(), kind, key))).await
            })
        };
        let is_unavailable = |lookups: &Option<Vec<Lookup>>| {
            lookups
                .iter()
                .flatten()
                .any(|lookup| matches!(lookup.error, Some(AcquireError::Unavailable(_))))
        };

        let draft = &self.defaults().draft;
        // Nothing can be read without the login, so this fails when an acquisition would proceed.
        let timeout = match draft.if_unavailable {
            IfUnavailable::Fail => draft.timeout,
            IfUnavailable::Proceed => engine
                .proceeds_in(draft.timeout)
                .map(|delay| delay.max(Duration::from_secs(1))),
        };
        let error = match engine.with_login(timeout, attempt, is_unavailable).await {
            Ok(Some(lookups)) => return lookups,
            Ok(None) => engine.check_process().err().unwrap_or(AcquireError::Closed),
            Err(error) => error,
        };

        let failed = |key: &String| unread(kind, key, error.clone());
        keys.iter().map(failed).collect()
    }
}

async fn read(store: &dyn Store, kind: LookupKind, text: &str) -> Lookup {
    let key = match kind {
        LookupKind::Lock => return find_lock(store, text).await,
        LookupKind::LockKey => text.to_owned(),
        LookupKind::Limit => match parse_key(text) {
            Ok(key) => key.to_string(),
            Err(why) => {
                let error = AcquireError::Invalid(format!("limit {}: {why}", quoted(text)));
                return unread(kind, text, error);
            }
        },
    };

    let lock = kind != LookupKind::Limit;
    limit_state::look_up(store, &[Wanted { lock, key }])
        .await
        .pop()
        .unwrap_or_default()
}

fn unread(kind: LookupKind, key: &str, error: AcquireError) -> Lookup {
    let wanted = Wanted {
        lock: kind != LookupKind::Limit,
        key: key.to_owned(),
    };
    Lookup {
        status: LimitStatus::of(&wanted),
        error: Some(error),
    }
}

fn with_warnings(lookups: Vec<Lookup>) -> Vec<LimitStatus> {
    let mut statuses = Vec::new();
    for Lookup { status, error } in lookups {
        if let Some(error) = error {
            tracing::warn!(target: "sluice::client", "the state of {} is unknown: {error}", status.what);
        }
        statuses.push(status);
    }
    statuses
}
