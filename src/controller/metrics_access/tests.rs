//! Tests the cache and the rate limit in virtual time. The expected figures are those of SECURITY.md.

use std::convert::Infallible;

use http::{Request, Response};
use kube::client::Body;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::*;
use crate::listener::CONNECTIONS_MAX;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const ALLOWED: Option<Decision> = Some(Decision::Allowed);

/// An API server on which tokens that start with `reader` are allowed, `tenant` is only
/// authenticated, and all others are invalid.
#[derive(Default)]
struct Server {
    delay: Duration,
    is_failing: bool,
    is_revoked: bool,
    token_reviews: usize,
}

impl Server {
    fn respond(&mut self, mut review: Value) -> (u16, Value) {
        let spec = &review["spec"];
        review["status"] = if let Some(token) = spec["token"].as_str() {
            self.token_reviews += 1;
            let group = token.split('-').next().unwrap();
            if ["reader", "tenant"].contains(&group) {
                json!({"authenticated": true, "user": {"username": token, "groups": [group]}})
            } else {
                json!({"user": {}, "error": "invalid bearer token"})
            }
        } else {
            let is_scrape =
                spec["nonResourceAttributes"] == json!({"path": "/metrics", "verb": "get"});
            json!({"allowed": is_scrape && spec["groups"][0] == "reader" && !self.is_revoked})
        };
        if self.is_failing {
            return (500, json!({"kind": "Status", "code": 500}));
        }
        (201, review)
    }
}

fn start() -> (MetricsAccess, Arc<Mutex<Server>>) {
    let server = Arc::new(Mutex::new(Server::default()));
    let shared = Arc::clone(&server);
    let service = tower::service_fn(move |request: Request<Body>| {
        let server = Arc::clone(&shared);
        async move {
            let body = request.into_body().collect_bytes().await.unwrap();
            let review = serde_json::from_slice(&body).unwrap();
            let (code, review) = server.lock().unwrap().respond(review);
            let delay = server.lock().unwrap().delay;
            sleep(delay).await;
            let body = Body::from(review.to_string().into_bytes());
            Ok::<_, Infallible>(Response::builder().status(code).body(body).unwrap())
        }
    });
    (MetricsAccess::new(Client::new(service, "default")), server)
}

/// Fills all connections but one with invalid tokens, each of which is replaced once it is denied.
fn flood(access: &MetricsAccess) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    for client in 1..CONNECTIONS_MAX {
        let access = access.clone();
        clients.spawn(async move {
            for attempt in 0..1_000 {
                let decision = access.decide(&format!("bad-{client}-{attempt}")).await;
                assert_ne!(decision, ALLOWED);
            }
        });
    }
    clients
}

/// Scrapes with Prometheus' default timeout.
async fn scrape(access: &MetricsAccess, token: &str) -> Option<Decision> {
    let decision = tokio::time::timeout(Duration::from_secs(10), access.decide(token));
    decision.await.expect("the scrape timed out")
}

fn forbidden(user: &str) -> Option<Decision> {
    let user = user.to_owned();
    Some(Decision::Forbidden { user })
}

#[tokio::test(start_paused = true)]
async fn allowed_token_is_reviewed_once_a_minute() {
    let (access, server) = start();
    for _ in 0..12 {
        assert_eq!(scrape(&access, "reader").await, ALLOWED);
        sleep(MINUTE / 4).await;
    }
    assert_eq!(server.lock().unwrap().token_reviews, 3);
}

#[tokio::test(start_paused = true)]
async fn revocation_takes_a_minute_and_a_new_binding_no_time() {
    let (access, server) = start();
    assert_eq!(scrape(&access, "reader").await, ALLOWED);
    let _flood = flood(&access);

    server.lock().unwrap().is_revoked = true;
    sleep(MINUTE).await;
    assert_eq!(scrape(&access, "reader").await, forbidden("reader"));
    assert_eq!(scrape(&access, "reader").await, forbidden("reader"));

    server.lock().unwrap().is_revoked = false;
    assert_eq!(scrape(&access, "reader").await, ALLOWED);
}

#[tokio::test(start_paused = true)]
async fn slow_review_completes_after_its_scrape() {
    let (access, server) = start();
    server.lock().unwrap().delay = Duration::from_secs(3);
    assert_eq!(scrape(&access, "reader").await, ALLOWED);

    server.lock().unwrap().is_revoked = true;
    sleep(MINUTE).await;
    assert_eq!(scrape(&access, "reader").await, ALLOWED);
    sleep(MINUTE / 4).await;
    assert_eq!(scrape(&access, "reader").await, forbidden("reader"));
}

#[tokio::test(start_paused = true)]
async fn known_scraper_outlasts_an_outage_of_a_day() {
    for (is_failing, delay) in [(true, Duration::ZERO), (false, 100 * HOUR)] {
        let (access, server) = start();
        assert_eq!(scrape(&access, "reader").await, ALLOWED);
        server.lock().unwrap().is_failing = is_failing;
        server.lock().unwrap().delay = delay;

        for _ in 0..23 {
            sleep(HOUR).await;
            assert_eq!(scrape(&access, "reader").await, ALLOWED);
        }
        assert_eq!(access.decide("reader-new").await, None);
        sleep(HOUR).await;
        assert_eq!(access.decide("reader").await, None);
        assert!(access.allowed().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn flood_is_rate_limited_and_locks_no_scraper_out() {
    let (access, server) = start();
    assert_eq!(scrape(&access, "reader-known").await, ALLOWED);
    let _flood = flood(&access);
    sleep(MINUTE).await;
    let reviews = server.lock().unwrap().token_reviews;
    assert!((500..=602).contains(&reviews), "{reviews}");

    assert_eq!(scrape(&access, "reader-new").await, ALLOWED);
    // The flood has evicted nothing from the cache.
    server.lock().unwrap().is_failing = true;
    assert_eq!(scrape(&access, "reader-known").await, ALLOWED);
}

#[tokio::test(start_paused = true)]
async fn full_cache_evicts_the_oldest_decision() {
    let (access, server) = start();
    for number in 0..=256 {
        assert_eq!(scrape(&access, &format!("reader-{number}")).await, ALLOWED);
    }
    server.lock().unwrap().is_failing = true;
    assert_eq!(scrape(&access, "reader-0").await, None);
    assert_eq!(scrape(&access, "reader-1").await, ALLOWED);
}
