//! Access control for `/metrics`: a cache of allowed tokens in front of rate-limited reviews.
//!
//! Invalid tokens cannot lock a scraper out:
//!
//! - Only allowed tokens are cached, so invalid ones evict nothing.
//! - A cached token is reviewed again outside the queue, at most once per [`REFRESH_AFTER`].
//! - Other tokens wait for their review in arrival order. Each occupies a connection, so at most
//!   `listener::CONNECTIONS_MAX` are waiting, and the listener evicts those of the busiest client.
//!
//! A rate limit that rejected the excess would lock the scraper out after every restart. Reviews
//! use a separate connection, outside the release's FlowSchema, so they delay no grant.

mod review;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kube::Client;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;
use tracing::{info, warn};

pub(super) use review::Decision;

/// Minimum interval between reviews of uncached tokens. A full queue drains in 6.4 seconds, within
/// Prometheus' default scrape timeout of ten.
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between reviews of a cached token, and so the delay of a revocation.
const REFRESH_AFTER: Duration = Duration::from_secs(60);
/// How long a scrape waits for such a review before it is served from the cache.
const REFRESH_WAIT: Duration = Duration::from_secs(2);
/// How long a token stays allowed while the API server makes no decision.
const ALLOWED_AGE_MAX: Duration = Duration::from_secs(24 * 3_600);
/// Maximum number of cached tokens. Another one evicts the token with the oldest decision.
const TOKENS_MAX: usize = 256;

/// The SHA-256 digest of a token, so that the cache retains no credentials.
type TokenDigest = [u8; 32];

/// Decides which scrapers can read the metrics. Clones share the cache and the rate limit.
#[derive(Clone)]
pub struct MetricsAccess(Arc<Shared>);

struct Shared {
    client: Client,
    allowed: Mutex<HashMap<TokenDigest, AllowedToken>>,
    /// The earliest time of the next review of an uncached token. Tokio's mutex is the queue, because
    /// it is granted in arrival order.
    next_review: tokio::sync::Mutex<Instant>,
    /// Whether the latest review failed, so that an outage is logged once.
    is_failing: AtomicBool,
}

struct AllowedToken {
    allowed_at: Instant,
    refresh_at: Instant,
}

/// The state of a token in the cache.
enum Cached {
    Fresh,
    /// The token was allowed, and the caller must review it again.
    Stale,
    Absent,
}

impl MetricsAccess {
    /// Creates an empty cache that sends its reviews with `client`.
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self(Arc::new(Shared {
            client,
            allowed: Mutex::default(),
            next_review: tokio::sync::Mutex::new(Instant::now()),
            is_failing: AtomicBool::new(false),
        }))
    }

    /// Decides on a bearer token. Returns `None` if it is not cached and its review failed.
    pub(super) async fn decide(&self, token: &str) -> Option<Decision> {
        let digest = Sha256::digest(token).into();
        match self.begin_use(&digest) {
            Cached::Fresh => Some(Decision::Allowed),
            Cached::Stale => {
                let refresh = tokio::time::timeout(REFRESH_WAIT, self.review(token, digest));
                refresh.await.ok().flatten().or(Some(Decision::Allowed))
            }
            Cached::Absent => {
                self.wait_for_turn().await;
                self.review(token, digest).await
            }
        }
    }

    /// Returns the state of a token, and schedules the next refresh of a stale one.
    fn begin_use(&self, digest: &TokenDigest) -> Cached {
        let now = Instant::now();
        let mut allowed = self.allowed();
        allowed.retain(|_, token| now < token.allowed_at + ALLOWED_AGE_MAX);

        match allowed.get_mut(digest) {
            Some(token) if now < token.refresh_at => Cached::Fresh,
            Some(token) => {
                token.refresh_at = now + REFRESH_AFTER;
                Cached::Stale
            }
            None => Cached::Absent,
        }
    }

    async fn wait_for_turn(&self) {
        let mut next_review = self.0.next_review.lock().await;
        tokio::time::sleep_until(*next_review).await;
        *next_review = Instant::now() + REVIEW_INTERVAL;
    }

    /// Reviews a token and records the decision. The review is a separate task: if a disconnect
    /// cancelled it, a revoked client could stay cached, and a slow review could never complete.
    async fn review(&self, token: &str, digest: TokenDigest) -> Option<Decision> {
        let (access, token) = (self.clone(), token.to_owned());
        let task = tokio::spawn(async move {
            let result = review::review(&access.0.client, token).await;
            access.log_change(result.as_ref().err());
            let decision = result.ok()?;
            access.record(digest, &decision);
            Some(decision)
        });
        task.await.ok().flatten()
    }

    fn log_change(&self, error: Option<&review::ReviewError>) {
        let was_failing = self.0.is_failing.swap(error.is_some(), Ordering::Relaxed);
        match error {
            Some(error) if !was_failing => warn!(
                %error,
                "failed to review a scraper's token; only known scrapers get metrics. If this \
                 persists, check that this account can create tokenreviews and subjectaccessreviews"
            ),
            None if was_failing => info!("reviews of scrapers' tokens succeed again"),
            Some(_) | None => {}
        }
    }

    fn record(&self, digest: TokenDigest, decision: &Decision) {
        let mut allowed = self.allowed();
        allowed.remove(&digest);
        if *decision != Decision::Allowed {
            return;
        }

        if allowed.len() >= TOKENS_MAX
            && let Some((&oldest, _)) = allowed.iter().min_by_key(|(_, token)| token.allowed_at)
        {
            allowed.remove(&oldest);
        }
        let now = Instant::now();
        let token = AllowedToken {
            allowed_at: now,
            refresh_at: now + REFRESH_AFTER,
        };
        allowed.insert(digest, token);
    }

    fn allowed(&self) -> MutexGuard<'_, HashMap<TokenDigest, AllowedToken>> {
        self.0
            .allowed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for MetricsAccess {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("MetricsAccess")
            .finish_non_exhaustive()
    }
}
