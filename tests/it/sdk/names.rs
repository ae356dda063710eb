//! Tests named slots on pooled and pod-bound claims, which an embedded client does not have.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use super::helpers::{builder, client, finish_empty};
use crate::support::Fixture;

async fn staging(prefix: &str) -> Fixture {
    let fixture = Fixture::new(prefix).await;
    let spec = json!({"slots": 3, "slotNames": ["amber", "birch", "cedar"]});
    fixture.create_ready_limit_with("staging", spec).await;
    fixture
}

#[tokio::test(flavor = "multi_thread")]
async fn loop_reuses_its_claim_and_concurrent_tasks_get_different_names() {
    let fixture = staging("names-reuse").await;
    let client = client(&fixture).await;
    let (mut claims, mut pairs) = (BTreeSet::new(), BTreeSet::new());
    for _ in 0..200 {
        let slots = client.concurrency("staging").acquire().await.unwrap();
        claims.insert(slots.claim());
        pairs.insert((slots.claim(), slots.name("staging").unwrap()));
        slots.release().await.unwrap();
    }
    assert!(claims.len() <= 3, "{claims:?}");
    assert_eq!(pairs.len(), claims.len(), "{pairs:?}");
    // On an unnamed limit, these would be copies of one claim.
    let all = (0..3).map(|_| client.concurrency("staging").acquire());
    let all = futures::future::try_join_all(all).await.unwrap();
    let names: BTreeSet<String> = all.iter().map(|it| it.name("staging").unwrap()).collect();
    assert_eq!(Vec::from_iter(names), ["amber", "birch", "cedar"]);
    drop((all, client));
    finish_empty(fixture, "staging").await;
}

#[tokio::test]
async fn restarted_container_gets_the_same_name() {
    let fixture = staging("names-restart").await;
    let pod = fixture.create_client_pod("w").await;
    let connect = || builder(&fixture).pod(pod.clone()).own_claims().connect();
    let previous = connect().await.unwrap();
    let slots = previous.concurrency("staging").acquire().await.unwrap();
    let (uid, name) = (slots.uid(), slots.name("staging").unwrap());
    // Closing with slots held leaves the claim as a crash would.
    previous.close(Duration::ZERO).await;
    drop(slots);
    let restarted = connect().await.unwrap();
    let slots = restarted.concurrency("staging").acquire().await.unwrap();
    assert_eq!((slots.uid(), slots.name("staging").unwrap()), (uid, name));
    slots.release().await.unwrap();
    finish_empty(fixture, "staging").await;
}
