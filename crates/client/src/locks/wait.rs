//! Waits until a lock's holders have released it.
//!
//! Only a read decides. The lock is read when its watch reports the release, and polled while there
//! is no watch.

use std::time::Duration;

use tokio::sync::watch;

use super::{LockError, Locks, POLL_BACKOFF, release};
use crate::data::Found;
use crate::engine::WatchedTokens;
use crate::store::{Priority, Retry, StoreError};

/// The interval between reads of a watched lock, in case the watch is silent.
const WATCHED_POLL_INTERVAL: Duration = Duration::from_secs(5);

impl Locks {
    pub(super) async fn wait_for_release(
        &self,
        key: &str,
        timeout: Option<Duration>,
    ) -> Result<bool, LockError> {
        let engine = self.client.engine();
        let started = engine.now();
        let left = || timeout.map(|timeout| self.remaining(started, timeout));
        let remaining = || left().unwrap_or(Duration::MAX);

        let read = || self.read_lock(key, Retry::within(left()));
        let first = self.with_login(key, timeout, read).await?;
        let is_released = |lock: &Found| lock.held == 0 || !has_any(&lock.tokens, &first.tokens);
        if is_released(&first) || remaining().is_zero() {
            return Ok(is_released(&first));
        }

        let mut watched = engine.watch_lock(&self.lock_of(key));
        // The watch of another caller may have delivered the release since the first read.
        if watched.borrow().is_some() {
            watched.mark_changed();
        }

        let mut backoff = POLL_BACKOFF;
        while !remaining().is_zero() {
            let is_watched = watched.borrow().is_some();
            let delay = if is_watched {
                WATCHED_POLL_INTERVAL
            } else {
                backoff.pause(fastrand::f64())
            };
            tokio::select! {
                biased;
                () = may_be_released(&mut watched, &first.tokens) => {}
                () = engine.sleep(delay.min(remaining())) => {}
            }

            let retry = Retry::for_all_of(remaining()).with_priority(Priority::Poll);
            let lock = match self.lock_status(key, retry).await {
                // The timeout has expired, and the lock was held at the last read.
                Err(StoreError::Queued) => return Ok(false),
                response => release::found(key, response)?,
            };
            if is_released(&lock) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Waits until the watch stops, or delivers a version without any of these tokens.
async fn may_be_released(watched: &mut watch::Receiver<WatchedTokens>, tokens: &[i64]) {
    while watched.changed().await.is_ok() {
        let current = watched.borrow_and_update();
        if current.as_ref().is_none_or(|held| !has_any(held, tokens)) {
            return;
        }
    }
    std::future::pending().await
}

fn has_any(held: &[i64], tokens: &[i64]) -> bool {
    held.iter().any(|token| tokens.contains(token))
}
