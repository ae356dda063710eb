//! Releases locks, including those that the same holder acquired in another process, and queries
//! their holders.

use std::time::{Duration, Instant};

use super::error::unknown;
use super::pair::{Pair, lock_of};
use super::{LockError, Locks};
use crate::data::{Found, HeldBy, Loss, Wanted};
use crate::store::{StoreError, why};

/// How long a release waits for the lock's status to reflect it.
const FREED_WITHIN: Duration = Duration::from_secs(10);

impl Locks {
    pub(super) async fn release_pair(&self, pair: &Pair<'_>) -> Result<(), LockError> {
        let entry = self.held().get(&pair.id).cloned();
        let guard = match &entry {
            Some(entry) => entry.try_lock().ok().and_then(|mut guard| guard.take()),
            None => None,
        };
        let tokens = match guard {
            Some(guard) => {
                if let Err(loss) = guard.slots.check() {
                    return Err(self.not_holder(pair, &lost_words(&loss)).await);
                }
                let hold = guard.slots.hold();
                let tokens = hold.map(|hold| hold.grant(|it| it.known_by.clone()));
                let released = guard.slots.release().await;
                released.map_err(|error| unknown(pair.key, error))?;
                tokens.unwrap_or_default()
            }
            None => self.release_elsewhere(pair).await?,
        };
        self.see_freed(pair, tokens).await
    }

    /// Releases a lock that the same holder acquired in another process, and returns its tokens.
    async fn release_elsewhere(&self, pair: &Pair<'_>) -> Result<Vec<i64>, LockError> {
        let Some(claim) = self.granted(pair).await? else {
            return Err(self.not_holder(pair, "it has no granted claim").await);
        };
        let at = claim.at();
        let released = self
            .sent(|store| async move { store.release(&at).await })
            .await;
        match released {
            Ok(_) => Ok(claim.status.grants.iter().map(|it| it.token).collect()),
            Err(StoreError::NotFound(_)) => {
                Err(self.not_holder(pair, "its claim no longer exists").await)
            }
            Err(error) => Err(unknown(pair.key, error)),
        }
    }

    /// Returns a [`LockError::NotHolder`] that names the current holder, if known.
    async fn not_holder(&self, pair: &Pair<'_>, detail: &str) -> LockError {
        match self.held_by(pair.key).await.ok().flatten() {
            Some(held_by) => pair.not_holder(
                &format!("{detail}; the current holder is {held_by}"),
                Some(held_by.who),
            ),
            None => pair.not_holder(detail, None),
        }
    }

    /// Returns the holder of a lock, including its description if that is readable.
    pub(super) async fn held_by(&self, key: &str) -> Result<Option<HeldBy>, LockError> {
        let found = self.look(key).await?;
        let Some(mut held_by) = found.holders.into_iter().next() else {
            return Ok(None);
        };
        let told = self.sent(|store| async move {
            why::own_words(store.as_ref(), &mut held_by).await;
            Ok(Some(held_by))
        });
        told.await.map_err(|error| unknown(key, error))
    }

    /// Waits until none of these tokens is held.
    async fn see_freed(&self, pair: &Pair<'_>, tokens: Vec<i64>) -> Result<(), LockError> {
        let end = Instant::now() + FREED_WITHIN;
        while Instant::now() < end {
            match self.look(pair.key).await {
                Ok(found) if found.tokens.iter().any(|token| tokens.contains(token)) => {}
                // Without permission to read the lock, the acknowledged release has to suffice.
                Ok(_) | Err(_) => return Ok(()),
            }
            self.back_off().await;
        }
        Ok(())
    }

    /// Reads the state of a lock. A lock that does not exist is free.
    pub(super) async fn look(&self, key: &str) -> Result<Found, LockError> {
        let wanted = [Wanted {
            lock: true,
            key: lock_of(key),
        }];
        let statuses = self.sent(|store| async move { Ok(store.limit_statuses(&wanted).await) });
        match statuses.await.unwrap_or_default().pop() {
            Some(status) if status.missing => Ok(Found::default()),
            Some(status) => {
                let hidden = "permission denied, or the server is not responding";
                status.found.ok_or_else(|| unknown(key, hidden))
            }
            None => Err(unknown(key, "the server returned no status")),
        }
    }
}

fn lost_words(loss: &Loss) -> String {
    format!("it lost the lock: {loss}")
}
