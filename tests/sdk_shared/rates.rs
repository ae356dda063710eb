//! Rate limit tests: consumed slots refill over time, never immediately.

use std::time::{Duration, Instant};

use sluice::api::claim::ClaimIfMissing;
use sluice::client::{AcquireError, CancellationToken, TryAcquireError, Wait as _};

use super::{Backend, SOON};

/// The seconds until a slot comes back: longer than any test runs.
const NEVER: i32 = 3_600;

pub(crate) async fn slots_of_a_rate_limit_come_back(stage: &impl Backend) {
    stage.rate("api", 2, 1).await;
    let client = stage.client().await;
    let begun = Instant::now();
    client.rate_limit("api").occupy(2).acquire().await.unwrap();
    let next = client.rate_limit("api").timeout(SOON).acquire().await;
    next.unwrap();
    // By the clock of the server's statuses, no slot came back sooner.
    assert!(
        begun.elapsed() >= Duration::from_secs(1),
        "{:?}",
        begun.elapsed()
    );
    stage.empty("api").await;
}

pub(crate) async fn a_used_up_rate_limit_is_full(stage: &impl Backend) {
    stage.rate("api", 2, NEVER).await;
    let client = stage.client().await;
    client.rate_limit("api").occupy(2).acquire().await.unwrap();
    let full = client.rate_limit("api").try_acquire().await.unwrap_err();
    assert!(matches!(full, TryAcquireError::Full { .. }), "{full:?}");
    let short = Duration::from_millis(300);
    let late = client.rate_limit("api").timeout(short).acquire().await;
    let late = late.unwrap_err();
    assert!(matches!(late, AcquireError::Timeout { .. }), "{late:?}");
    let text = late.to_string();
    assert!(
        text.contains("2 of 2 slots are used and refilling"),
        "{text}"
    );
    let cancel = CancellationToken::new();
    let waiting = tokio::spawn(client.rate_limit("api").cancel(&cancel).acquire());
    stage.until("api", 0, 1).await;
    cancel.cancel();
    let ended = waiting.await.unwrap();
    assert!(
        matches!(ended, Err(AcquireError::Cancelled { .. })),
        "{ended:?}"
    );
    stage.empty("api").await;
}

pub(crate) async fn a_rate_of_a_limit_without_decay_is_denied(stage: &impl Backend) {
    stage.limit("gpu", 2).await;
    stage.rate("api", 2, 1).await;
    let client = stage.client().await;
    let denied = client.rate_limit(["api", "gpu"]).acquire().await;
    let denied = denied.unwrap_err();
    assert!(matches!(denied, AcquireError::Denied { .. }), "{denied:?}");
    assert!(denied.to_string().contains("decay"), "{denied}");
    // The denied request took nothing from either limit.
    client
        .rate_limit("api")
        .occupy(2)
        .try_acquire()
        .await
        .unwrap();
    let all = client.concurrency("gpu").occupy(2).try_acquire().await;
    drop(all.unwrap());
    stage.empty("gpu").await;
}

pub(crate) async fn a_rate_of_a_missing_limit_fails_or_is_ignored(stage: &impl Backend) {
    let client = stage.client().await;
    let missing = client.rate_limit("none").acquire().await.unwrap_err();
    assert!(
        matches!(missing, AcquireError::Missing { .. }),
        "{missing:?}"
    );
    let without = client.rate_limit("none").if_missing(ClaimIfMissing::Ignore);
    without.acquire().await.unwrap();
    let none = client.rate_limit("none").occupy(0).acquire().await;
    let none = none.unwrap_err();
    assert!(matches!(none, AcquireError::Invalid(_)), "{none:?}");
}

pub(crate) async fn released_slots_of_a_rate_limit_come_back_with_time(stage: &impl Backend) {
    stage.rate("api", 2, NEVER).await;
    let client = stage.client().await;
    let held = client.concurrency("api").occupy(2).acquire().await.unwrap();
    stage.until("api", 2, 0).await;
    held.release().await.unwrap();
    stage.until("api", 0, 0).await;
    let full = client.concurrency("api").try_acquire().await;
    assert!(
        matches!(full, Err(TryAcquireError::Full { .. })),
        "{full:?}"
    );
    stage.empty("api").await;
}

pub(crate) async fn blocking_code_uses_rate_limits(stage: &impl Backend) {
    stage.rate("api", 3, NEVER).await;
    let client = stage.client().await;
    let taken = tokio::task::spawn_blocking(move || {
        client.rate_limit("api").occupy(2).acquire().wait().unwrap();
        client.rate_limit("api").try_acquire().wait().unwrap();
        client.rate_limit("api").try_acquire().wait().unwrap_err()
    });
    let full = taken.await.unwrap();
    assert!(matches!(full, TryAcquireError::Full { .. }), "{full:?}");
    stage.empty("api").await;
}

pub(crate) async fn the_next_request_settles_what_was_spent(stage: &impl Backend) {
    stage.rate("llm", 10, NEVER).await;
    let client = stage.client().await;
    let take = |slots| client.rate_limit("llm").occupy(slots);
    take(3).acquire().await.unwrap();
    client.spent("llm", 2);
    // It takes 3, and the next one only 1.
    take(1).acquire().await.unwrap();
    client.spent("llm", -3);
    take(2).acquire().await.unwrap();
    client.spent("llm", 100);
    let short = Duration::from_millis(300);
    let late = take(1).timeout(short).acquire().await.unwrap_err();
    assert!(late.to_string().contains("llm=10 "), "{late}");
    // It took nothing, and all of it is still owed. Two of the three that were too many are left, too.
    client.spent("llm", -100);
    take(3).acquire().await.unwrap();
    take(2).acquire().await.unwrap();
    let full = take(1).try_acquire().await.unwrap_err();
    assert!(matches!(full, TryAcquireError::Full { .. }), "{full:?}");
    stage.empty("llm").await;
}

pub(crate) async fn more_than_a_limit_has_is_settled_by_several_requests(stage: &impl Backend) {
    stage.rate("llm", 2, 1).await;
    let client = stage.client().await;
    client.spent("llm", 3);
    let begun = Instant::now();
    for _ in 0..3 {
        let take = client.rate_limit("llm").timeout(SOON).acquire().await;
        take.unwrap();
    }
    // They have taken two each, and two are there at once.
    assert!(begun.elapsed() >= Duration::from_secs(4));
    client
        .rate_limit("llm")
        .timeout(SOON)
        .acquire()
        .await
        .unwrap();
    assert!(begun.elapsed() < SOON);
    stage.empty("llm").await;
}
