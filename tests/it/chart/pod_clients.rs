//! Pod-bound claim scenario: a client that uses its pod's mounted token holds slots for the pod's
//! lifetime, and no other process can bind a claim to that pod.

use std::time::Duration;

use kube::{Config, ResourceExt as _};
use serde_json::json;
use sluice::client::{AcquireError, Client, ClientBuilder, Pod};

use super::helm::RELEASE;
use super::scenarios::TestNamespace;

/// Lease duration. Long enough that no lease expires during the scenario.
const LEASE: Duration = Duration::from_secs(600);
/// Timeout for acquiring slots that are free or about to be released.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs clients in two pods.
pub(super) async fn pod_bound_claim_lasts_until_pod_terminates(ns: &TestNamespace) {
    ns.create_ready_limit("card", 1).await;
    ns
        .apply_json(json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
            "metadata": {"name": "programs"},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": format!("{RELEASE}-claimer")},
            "subjects": [{"kind": "ServiceAccount", "name": "default", "namespace": ns.namespace()}]}))
        .await;
    let (one, other) = (
        ns.create_client_pod("one").await,
        ns.create_client_pod("other").await,
    );
    let inside = config_in(ns, &one).await;

    // A caller outside the pod gets an error with advice. Its container name differs, so its claim names do too.
    let uid = ns.get_pod(one.name()).await.uid().unwrap();
    let impostor = Pod::new(one.name(), uid, "impostor");
    let outside = ns
        .plane()
        .client_for_service_account(ns.namespace(), "default");
    for (client, pod) in [
        (client(ns, inside.clone(), &other).await, &other),
        (
            connect(
                ns,
                Client::builder().kube(outside.await.unwrap()),
                &impostor,
            )
            .await,
            &impostor,
        ),
    ] {
        let error = client.concurrency("card").acquire().await.unwrap_err();
        assert!(matches!(error, AcquireError::Forbidden(_)), "{error:?}");
        let message = error.to_string();
        assert!(
            message.contains(&format!("pod \"{}\" did not send this request", pod.name()))
                && message.ends_with("or do not bind the claim to a pod")
                && error.advice() == Some(sluice::client::Advice::UnbindPod),
            "{message}"
        );
    }

    let previous = client(ns, inside.clone(), &one).await;
    let slots = previous.concurrency("card").acquire().await.unwrap();
    let (claim, uid) = (slots.claim().unwrap(), slots.uid());
    ns.wait_for_holders("card", [claim.as_str()]).await;
    // The process dies. The restarted container reacquires the same claim immediately.
    previous.close(Duration::ZERO).await;
    drop(slots);
    let again = client(ns, inside, &one).await;
    let slots = again.concurrency("card").timeout(ACQUIRE_TIMEOUT).acquire();
    let slots = slots.await.unwrap();
    assert_eq!(slots.uid(), uid);
    // When the pod terminates, its client's slots are released without waiting for the lease to expire.
    let waiter = client(ns, config_in(ns, &other).await, &other).await;
    let next = waiter.concurrency("card").timeout(ACQUIRE_TIMEOUT);
    let next = tokio::spawn(next.acquire());
    ns.wait_for_queue_length("card", 1).await;
    ns.terminate_pod("one").await;
    let next = next.await.unwrap().unwrap();
    assert!(slots.check().is_err());
    next.release().await.unwrap();
    ns.wait_for_holders("card", []).await;
    ns.terminate_pod("other").await;
}

async fn client(ns: &TestNamespace, config: Config, pod: &Pod) -> Client {
    connect(ns, Client::builder().config(config), pod).await
}

async fn connect(ns: &TestNamespace, builder: ClientBuilder, pod: &Pod) -> Client {
    let builder = builder.pod(pod.clone());
    let builder = builder.namespace(ns.namespace()).lease(LEASE);
    builder.connect().await.unwrap()
}

/// Returns the in-cluster config of a pod, with a token that is bound to that pod.
async fn config_in(ns: &TestNamespace, pod: &Pod) -> Config {
    let pod = ns.get_pod(pod.name()).await;
    let config = ns.plane().config_in_pod(ns.namespace(), "default", &pod);
    config.await.unwrap()
}
