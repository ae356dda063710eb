//! Tests the basic SDK flow: acquire, hold and release, in a shared queue with pods.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::ListParams;
use sluice::client::{Client, EventKind, LeaseState};

use super::stage::{builder, client, empty, finish_empty};
use crate::sdk_shared::Told;
use crate::support::{PodFacts as _, World};

#[tokio::test]
async fn a_client_holds_its_slots_until_it_releases_them() {
    let world = World::with_limit("sdk-basics", "gpu", 3).await;
    world.limit("db", 1).await;
    world.lock("deploy").await;
    let told = Told::default();
    let client = builder(&world)
        .on_event(told.listener())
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
    let gpu = world.limit_now("gpu").await;
    assert_eq!(slots.token("gpu"), Some(gpu.number("lastToken")));
    assert_eq!(gpu.number("inUse"), 2);
    let name = slots.claim().unwrap();
    assert_eq!(
        gpu.holders().into_iter().collect::<Vec<_>>(),
        std::slice::from_ref(&name)
    );
    let claim = world.all_claims().await.remove(0);
    assert_eq!(claim.spec.holder, "the night build");
    assert_eq!(claim.metadata.uid, slots.uid());
    slots.release().await.unwrap();
    empty(&world, "gpu").await;
    empty(&world, "db").await;
    world.claim_gone(&name).await;
    world
        .eventually("two events", async || told.all().len() == 2)
        .await;
    let events = told.all();
    assert!(matches!(events[0].kind, EventKind::Acquired { .. }));
    assert_eq!(events[0].request, "db=1, gpu=2, lock deploy");
    match events[1].kind {
        EventKind::Released { follows, held } => {
            assert_eq!(follows, events[0].id);
            assert!(held > Duration::ZERO);
        }
        ref other => panic!("{other:?}"),
    }
    world.finish().await;
}

#[tokio::test]
async fn processes_and_pods_wait_in_one_queue() {
    let world = World::with_limit("sdk-queue", "gpu", 1).await;
    let client = client(&world).await;
    let first = client.concurrency("gpu").acquire().await.unwrap();
    world.pod("second").slots("gpu").create().await;
    world.waiting("gpu", 1).await;
    let pod = world.get("second").await;
    world.a_second_after(&pod).await;
    let third = tokio::spawn(client.concurrency("gpu").acquire());
    world.waiting("gpu", 2).await;
    first.release().await.unwrap();
    world.granted("second").await;
    assert!(!third.is_finished());
    world.end("second").await;
    let third = third.await.unwrap().unwrap();
    assert!(world.get("second").await.is_terminal());
    third.release().await.unwrap();
    finish_empty(world, "gpu").await;
}

#[tokio::test]
async fn a_request_for_nothing_sends_nothing() {
    let world = World::new("sdk-nothing").await;
    let client = client(&world).await;
    let none: [&str; 0] = [];
    let slots = client.concurrency(none).occupy(3).acquire().await.unwrap();
    assert_eq!(slots.check(), Ok(()));
    assert!(slots.tokens().is_empty() && slots.claim().is_none());
    assert_eq!(
        client.concurrency(none).run(async |_| Ok::<_, ()>(7)).await,
        Ok(7)
    );
    slots.release().await.unwrap();
    assert!(world.all_claims().await.is_empty());
    world.finish().await;
}

#[tokio::test]
async fn a_limit_named_twice_counts_once_and_occupy_applies_to_each() {
    let world = World::with_limit("sdk-occupy", "a", 2).await;
    world.limit("b", 2).await;
    let client = client(&world).await;
    let slots = client
        .concurrency(vec!["a", "b", "a"])
        .occupy(2)
        .acquire()
        .await
        .unwrap();
    for limit in ["a", "b"] {
        assert_eq!(world.limit_now(limit).await.number("inUse"), 2);
    }
    drop(slots);
    finish_empty(world, "a").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_of_a_given_client_go_on_after_the_sdk_has_ended() {
    let world = World::with_limit("sdk-given", "gpu", 8).await;
    let kube = world.client();
    for _ in 0..10 {
        let builder = Client::builder().kube(kube.clone()).own_claims();
        let client = builder.namespace(world.namespace()).build().unwrap();
        let all = (0..8).map(|_| client.concurrency("gpu").acquire());
        let all = futures::future::try_join_all(all).await.unwrap();
        let pods: Api<Pod> = Api::namespaced(kube.clone(), world.namespace());
        let params = ListParams::default();
        let looks = (0..50).map(|_| pods.list(&params));
        let ends = async {
            drop(all);
            client.close(Duration::from_secs(10)).await;
        };
        let (looked, ()) = tokio::join!(futures::future::try_join_all(looks), ends);
        looked.unwrap();
        pods.list(&params).await.unwrap();
    }
    world.finish().await;
}
