//! Rate limit tests: consumed slots refill over time, never immediately.

use std::time::{Duration, Instant};

use sluice::api::claim::ClaimIfMissing;
use sluice::api::{ConcurrencyLimitSpec, Decay};
use sluice::client::{AcquireError, CancellationToken, TryAcquireError, Wait as _};

use super::{Backend, TIMEOUT};

/// A refill period, in seconds, that is longer than any test.
const NEVER: i32 = 3_600;

pub(crate) async fn rate_limit_slots_refill(backend: &impl Backend) {
    backend.create_rate_limit("api", 2, 1).await;
    let client = backend.client().await;
    let started = Instant::now();
    client.rate_limit("api").occupy(2).acquire().await.unwrap();
    let next = client.rate_limit("api").timeout(TIMEOUT).acquire().await;
    next.unwrap();
    // By the clock of the server's statuses, no slot refilled sooner.
    assert!(
        started.elapsed() >= Duration::from_secs(1),
        "{:?}",
        started.elapsed()
    );
    backend.wait_for_empty("api").await;
}

pub(crate) async fn exhausted_rate_limit_is_full(backend: &impl Backend) {
    backend.create_rate_limit("api", 2, NEVER).await;
    let client = backend.client().await;
    client.rate_limit("api").occupy(2).acquire().await.unwrap();
    let full = client.rate_limit("api").try_acquire().await.unwrap_err();
    assert!(matches!(full, TryAcquireError::Full { .. }), "{full:?}");
    let short = Duration::from_millis(300);
    let late = client.rate_limit("api").timeout(short).acquire().await;
    let late = late.unwrap_err();
    assert!(matches!(late, AcquireError::Timeout { .. }), "{late:?}");
    let text = late.to_string();
    assert!(text.contains("2 of 2 used, refilling"), "{text}");
    let cancel = CancellationToken::new();
    let waiting = tokio::spawn(client.rate_limit("api").cancel(&cancel).acquire());
    backend.wait_for_usage("api", 0, 1).await;
    cancel.cancel();
    let result = waiting.await.unwrap();
    assert!(
        matches!(result, Err(AcquireError::Cancelled { .. })),
        "{result:?}"
    );
    backend.wait_for_empty("api").await;
}

pub(crate) async fn rate_request_without_decay_is_denied(backend: &impl Backend) {
    backend.create_limit("gpu", 2).await;
    backend.create_rate_limit("api", 2, 1).await;
    let client = backend.client().await;
    let denied = client.rate_limit(["api", "gpu"]).acquire().await;
    let denied = denied.unwrap_err();
    assert!(matches!(denied, AcquireError::Denied { .. }), "{denied:?}");
    assert!(denied.to_string().contains("decay"), "{denied}");
    // The denied request consumed nothing from either limit.
    client
        .rate_limit("api")
        .occupy(2)
        .try_acquire()
        .await
        .unwrap();
    let all = client.concurrency("gpu").occupy(2).try_acquire().await;
    drop(all.unwrap());
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn missing_rate_limit_fails_or_is_ignored(backend: &impl Backend) {
    let client = backend.client().await;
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

pub(crate) async fn released_rate_limit_slots_refill_gradually(backend: &impl Backend) {
    backend.create_rate_limit("api", 2, NEVER).await;
    let client = backend.client().await;
    let held = client.concurrency("api").occupy(2).acquire().await.unwrap();
    backend.wait_for_usage("api", 2, 0).await;
    held.release().await.unwrap();
    backend.wait_for_usage("api", 0, 0).await;
    let full = client.concurrency("api").try_acquire().await;
    assert!(
        matches!(full, Err(TryAcquireError::Full { .. })),
        "{full:?}"
    );
    backend.wait_for_empty("api").await;
}

pub(crate) async fn blocking_code_uses_rate_limits(backend: &impl Backend) {
    backend.create_rate_limit("api", 3, NEVER).await;
    let client = backend.client().await;
    let taken = tokio::task::spawn_blocking(move || {
        client.rate_limit("api").occupy(2).acquire().wait().unwrap();
        client.rate_limit("api").try_acquire().wait().unwrap();
        client.rate_limit("api").try_acquire().wait().unwrap_err()
    });
    let full = taken.await.unwrap();
    assert!(matches!(full, TryAcquireError::Full { .. }), "{full:?}");
    backend.wait_for_empty("api").await;
}

pub(crate) async fn next_request_settles_spent_slots(backend: &impl Backend) {
    backend.create_rate_limit("llm", 10, NEVER).await;
    let client = backend.client().await;
    let request = |slots| client.rate_limit("llm").occupy(slots);
    request(3).acquire().await.unwrap();
    client.spent("llm", 2);
    // This request consumes 3 slots, and the next one only 1.
    request(1).acquire().await.unwrap();
    client.spent("llm", -3);
    request(2).acquire().await.unwrap();
    client.spent("llm", 100);
    let short = Duration::from_millis(300);
    let late = request(1).timeout(short).acquire().await.unwrap_err();
    assert!(late.to_string().contains("llm=98 "), "{late}");
    // The failed request consumed nothing, so the whole debt remains. So do two of the three refunded slots.
    client.spent("llm", -100);
    request(3).acquire().await.unwrap();
    request(2).acquire().await.unwrap();
    let full = request(1).try_acquire().await.unwrap_err();
    assert!(matches!(full, TryAcquireError::Full { .. }), "{full:?}");
    backend.wait_for_empty("llm").await;
}

pub(crate) async fn debt_above_capacity_is_settled_over_several_requests(backend: &impl Backend) {
    backend.create_rate_limit("llm", 2, 1).await;
    let client = backend.client().await;
    client.spent("llm", 3);
    let started = Instant::now();
    for _ in 0..3 {
        let request = client.rate_limit("llm").timeout(TIMEOUT).acquire().await;
        request.unwrap();
    }
    // Each request consumed two slots, and the initial burst covers two.
    assert!(started.elapsed() >= Duration::from_secs(4));
    client
        .rate_limit("llm")
        .timeout(TIMEOUT)
        .acquire()
        .await
        .unwrap();
    assert!(started.elapsed() < TIMEOUT);
    backend.wait_for_empty("llm").await;
}

pub(crate) async fn debt_does_not_wait_for_holders(backend: &impl Backend) {
    backend.create_rate_limit("llm", 10, NEVER).await;
    let client = backend.client().await;
    let holder = client.concurrency("llm").occupy(4).own_claim();
    let holder = holder.acquire().await.unwrap();
    client.spent("llm", 500);
    let take = tokio::spawn(client.rate_limit("llm").acquire());
    let started = Instant::now();
    while client
        .look("llm")
        .await
        .remove(0)
        .found
        .unwrap()
        .coming_back
        != 6
    {
        assert!(started.elapsed() < TIMEOUT, "the take was not for 6 slots");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(!take.is_finished(), "most of the debt is unpaid");
    take.abort();
    holder.release().await.unwrap();
    backend.wait_for_empty("llm").await;
}

pub(crate) async fn back_off_suspends_every_client_until_its_own_closes(backend: &impl Backend) {
    let mut spec = ConcurrencyLimitSpec::with_slots(1_000);
    spec.decay = Some(Decay {
        slots: 1_000,
        per_seconds: 1,
    });
    backend.create_limit_from("llm", &spec).await;
    let (client, other) = (backend.client().await, backend.client().await);
    client.back_off("llm", Duration::from_secs(3_600));
    let own = client.rate_limit("llm").try_acquire().await.unwrap_err();
    assert!(own.to_string().contains("back-off"), "{own}");
    let started = Instant::now();
    let full = loop {
        assert!(started.elapsed() < TIMEOUT, "the back-off never started");
        if let Err(error) = other.rate_limit("llm").try_acquire().await {
            break error;
        }
    };
    assert!(full.to_string().contains("back-off"), "{full}");
    let waiting = tokio::spawn(other.rate_limit("llm").timeout(TIMEOUT).acquire());
    backend.wait_for_usage("llm", 0, 1).await;
    client.close(TIMEOUT).await;
    waiting.await.unwrap().unwrap();
    other.close(TIMEOUT).await;
    backend.wait_for_empty("llm").await;
}
