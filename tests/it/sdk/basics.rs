//! Tests the basic SDK flow: acquire, hold and release, in a shared queue with pods.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::ListParams;
use sluice::client::{Client, EventKind, LeaseState};

use super::helpers::{builder, client, finish_empty, wait_for_empty};
use crate::sdk_shared::EventLog;
use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
async fn client_holds_its_slots_until_it_releases_them() {
    let fixture = Fixture::with_limit("sdk-basics", "gpu", 3).await;
    fixture.create_ready_limit("db", 1).await;
    fixture.create_ready_lock("deploy").await;
    let event_log = EventLog::default();
    let client = builder(&fixture)
        .on_event(event_log.listener())
        .connect()
        .await
        .unwrap();
    let request = client
        .request()
        .slots("gpu", 2)
        .slots("db", 1)
        .lock("deploy")
        .holder("the night build")
        .timeout(Duration::from_secs(20));
    let slots = request.acquire().await.unwrap();
    assert_eq!(slots.state(), LeaseState::Held);
    assert_eq!(slots.check(), Ok(()));
    let tokens = slots.tokens();
    assert_eq!(tokens.len(), 3, "{tokens:?}");
    let gpu = fixture.get_limit("gpu").await;
    assert_eq!(slots.token("gpu"), Some(gpu.number("lastToken")));
    assert_eq!(gpu.number("inUse"), 2);
    let name = slots.claim().unwrap();
    assert_eq!(
        gpu.holders().into_iter().collect::<Vec<_>>(),
        std::slice::from_ref(&name)
    );
    let claim = fixture.list_claims().await.remove(0);
    assert_eq!(claim.spec.holder, "the night build");
    assert_eq!(claim.metadata.uid, slots.uid());
    slots.release().await.unwrap();
    wait_for_empty(&fixture, "gpu").await;
    wait_for_empty(&fixture, "db").await;
    fixture.wait_for_claim_deleted(&name).await;
    let is_release = |it: &EventKind| matches!(it, EventKind::Released { .. });
    let events = event_log.wait_for(is_release).await;
    assert_eq!(events.len(), 2, "{events:?}");
    assert!(matches!(events[0].kind, EventKind::Acquired { .. }));
    assert_eq!(events[0].request, "db=1, gpu=2, lock deploy");
    match events[1].kind {
        EventKind::Released { follows, held } => {
            assert_eq!(follows, events[0].id);
            assert!(held > Duration::ZERO);
        }
        ref other => panic!("{other:?}"),
    }
    fixture.finish().await;
}

#[tokio::test]
async fn processes_and_pods_wait_in_one_queue() {
    let fixture = Fixture::with_limit("sdk-queue", "gpu", 1).await;
    let client = client(&fixture).await;
    let first = client.concurrency("gpu").acquire().await.unwrap();
    fixture.pod("second").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let pod = fixture.get_pod("second").await;
    fixture.wait_for_second_after(&pod).await;
    let third = tokio::spawn(client.concurrency("gpu").acquire());
    fixture.wait_for_queue_length("gpu", 2).await;
    first.release().await.unwrap();
    fixture.wait_for_granted("second").await;
    assert!(!third.is_finished());
    fixture.terminate_pod("second").await;
    let third = third.await.unwrap().unwrap();
    assert!(fixture.get_pod("second").await.is_terminal());
    third.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn empty_request_creates_no_claim() {
    let fixture = Fixture::new("sdk-nothing").await;
    let client = client(&fixture).await;
    let none: [&str; 0] = [];
    let slots = client.concurrency(none).occupy(3).acquire().await.unwrap();
    assert_eq!(slots.check(), Ok(()));
    assert!(slots.tokens().is_empty() && slots.claim().is_none());
    assert_eq!(
        client.concurrency(none).run(async |_| Ok::<_, ()>(7)).await,
        Ok(7)
    );
    slots.release().await.unwrap();
    assert!(fixture.list_claims().await.is_empty());
    fixture.finish().await;
}

#[tokio::test]
async fn limit_named_twice_counts_once_and_occupy_applies_to_each() {
    let fixture = Fixture::with_limit("sdk-occupy", "a", 2).await;
    fixture.create_ready_limit("b", 2).await;
    let client = client(&fixture).await;
    let slots = client
        .concurrency(vec!["a", "b", "a"])
        .occupy(2)
        .acquire()
        .await
        .unwrap();
    for limit in ["a", "b"] {
        assert_eq!(fixture.get_limit(limit).await.number("inUse"), 2);
    }
    drop(slots);
    finish_empty(fixture, "a").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supplied_kube_client_works_after_sdk_shutdown() {
    let fixture = Fixture::with_limit("sdk-given", "gpu", 8).await;
    let kube = fixture.client();
    for _ in 0..10 {
        let builder = Client::builder().kube(kube.clone()).own_claims();
        let client = builder.namespace(fixture.namespace()).build().unwrap();
        let all = (0..8).map(|_| client.concurrency("gpu").acquire());
        let all = futures::future::try_join_all(all).await.unwrap();
        let pods: Api<Pod> = Api::namespaced(kube.clone(), fixture.namespace());
        let params = ListParams::default();
        let lists = (0..50).map(|_| pods.list(&params));
        let shutdown = async {
            drop(all);
            client.close(Duration::from_secs(10)).await;
        };
        let (listed, ()) = tokio::join!(futures::future::try_join_all(lists), shutdown);
        listed.unwrap();
        pods.list(&params).await.unwrap();
    }
    fixture.finish().await;
}
