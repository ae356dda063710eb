//! Tests of locks that need a cluster: cleanup, permissions and a missing controller.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use kube::api::PostParams;
use serde_json::{from_value, json};
use sluice::api::{Lock, LockSpec};
use sluice::client::{
    Client, Cluster, Denial, Embedded, Limits, LockError, LockManager as _, OnDemandLock, Store,
};

use super::helpers::{client, short_lease_client};
use crate::support::{Fixture, TIMEOUT_SECONDS};

#[tokio::test]
async fn lock_created_on_demand_is_deleted_after_its_holder_stops_renewing() {
    let fixture = Fixture::new("sdk-on-demand").await;
    let client = short_lease_client(&fixture).await;
    let lock = OnDemandLock::new("feature/ABC_12").template(LockSpec {
        idle_seconds: Some(3),
        ..LockSpec::default()
    });
    let name = lock.key().unwrap().replace(':', "--");
    let request = client.request().lock_on_demand(lock).own_claim();
    // The controller cannot tell a detached claim from one whose process was killed.
    request.clone().acquire().await.unwrap().detach().unwrap();
    let locks = fixture.api::<Lock>();
    let is_deleted = async || locks.get_opt(&name).await.unwrap().is_none();
    assert!(!is_deleted().await);
    fixture
        .wait_at_most(
            Duration::from_secs(60),
            "the lock to be deleted",
            is_deleted,
        )
        .await;
    request.acquire().await.unwrap().release().await.unwrap();
    fixture.finish().await;
}

#[tokio::test]
async fn lock_creation_error_names_the_missing_permission() {
    let fixture = Fixture::new("sdk-no-create").await;
    let metadata = json!({"name": "claimer"});
    let role = json!({"metadata": metadata, "rules": [
        {"apiGroups": ["sluice.dev"], "resources": ["slotclaims"], "verbs": ["*"]},
    ]});
    let binding = json!({
        "metadata": metadata,
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "claimer"},
        "subjects": [{"kind": "User", "name": "claimer"}],
    });
    let (role, binding) = (from_value(role).unwrap(), from_value(binding).unwrap());
    let options = PostParams::default();
    fixture.api::<Role>().create(&options, &role).await.unwrap();
    let bindings = fixture.api::<RoleBinding>();
    bindings.create(&options, &binding).await.unwrap();
    fixture.nth_namespace(0).create_ready_lock("main").await;
    let claimer = Client::builder().kube(fixture.plane().client_as("claimer", &[]).unwrap());
    let claimer = claimer
        .namespace(fixture.namespace())
        .connect()
        .await
        .unwrap();
    let acquire = async |branch: &str| claimer.request().lock_on_demand(branch).acquire().await;
    let is_usable = async || acquire("main").await.is_ok();
    fixture
        .wait_for("an existing lock to be acquired", is_usable)
        .await;
    let error = acquire("other").await.unwrap_err();
    assert!(
        matches!(error.denial(), Some(Denial::Permission { verb, resource, .. }) if verb == "create" && resource == "locks"),
        "{error}"
    );
    let message = error.to_string();
    assert!(
        message.contains("permission to create locks.sluice.dev"),
        "{message}"
    );
    fixture.finish().await;
}

/// A wait would conceal a broken watch, because it also reads the lock periodically.
#[tokio::test]
async fn each_store_delivers_the_holders_of_only_the_watched_lock() {
    let fixture = Fixture::new("sdk-lock-watch").await;
    let cluster = Cluster::of(fixture.client(), Some(fixture.namespace().to_owned()));
    let embedded = Embedded::new(Limits::new()).unwrap();
    let stores: [Arc<dyn Store>; 2] = [Arc::new(cluster), Arc::new(embedded)];

    for store in stores {
        let client = Client::builder().store(Arc::clone(&store));
        let client = client.connect().await.unwrap();
        let acquire = async |name: &str| {
            let request = client.request().lock_on_demand(name).own_claim();
            request.acquire().await.unwrap()
        };
        let key = OnDemandLock::new("feature/ABC_12").key().unwrap();
        let slots = acquire("feature/ABC_12").await;
        let other = acquire("other").await;
        let held = vec![slots.tokens()[0].token];

        let mut versions = store.watch_lock(&key).await.unwrap();
        let mut wait_for_tokens = async |expected: &[i64]| {
            loop {
                let timeout = Duration::from_secs(TIMEOUT_SECONDS);
                let next = tokio::time::timeout(timeout, versions.next()).await;
                let tokens = next.unwrap().unwrap();
                assert!(tokens.is_empty() || tokens == held, "{tokens:?}");
                if tokens == expected {
                    return;
                }
            }
        };
        wait_for_tokens(&held).await;
        other.release().await.unwrap();
        let other = acquire("other").await;
        slots.release().await.unwrap();
        wait_for_tokens(&[]).await;
        other.release().await.unwrap();
    }
    fixture.finish().await;
}

#[tokio::test]
async fn release_that_no_controller_processes_is_an_error() {
    let fixture = Fixture::new("sdk-still-held").await;
    fixture.nth_namespace(0).create_ready_lock("report").await;
    let locks = client(&fixture).await.lock_manager();
    assert_eq!(locks.acquire("report", "a", None, None).await, Ok(true));
    fixture.kill_controllers();
    let error = locks.release("report", "a").await.unwrap_err();
    assert!(matches!(error, LockError::StillHeld { .. }), "{error}");
    fixture.start_controller();
    let is_free = async || locks.is_locked("report").await == Ok(false);
    fixture.wait_for("the lock to be freed", is_free).await;
    fixture.finish().await;
}
