//! Tests access to existing claims.
//!
//! Only a claim's user can renew, release or delete it. Only the controller can write its status,
//! and the controller can delete it only once it has finished. Cluster cleanup tools are not
//! blocked.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams};
use serde_json::{Value, json};

use super::super::cluster::{
    PolicyCluster, assert_denied, create, create_dry, delete_at, denial_message, labelled,
    policy_cluster,
};
use super::{claim, one_slot_spec, path, phase, release, renewal};
use crate::chart::helm::{CONTROLLER, RELEASE, wait_for};

#[tokio::test]
async fn users_cannot_change_another_users_claim() {
    let cluster = policy_cluster("another").await;
    cluster.create_claim("claim").await;
    let eve = cluster.plane.client_as("eve", &[]).unwrap();
    let label = labelled("a", "b");
    let pin = json!({"metadata": {"finalizers": ["example.com/mine"]}});
    let mine = json!({"spec": {"session": "e", "renew": {"seq": 1}}});
    for edit in [renewal(1), release(), label.clone(), pin, mine] {
        let result = cluster.edit_claim(&eve, "claim", &edit).await;
        let message =
            denial_message("claim-guard", result).unwrap_or_else(|error| panic!("{edit}: {error}"));
        assert!(
            message.starts_with("this claim belongs to \"dev\""),
            "{message}"
        );
    }
    denial_message("claim-guard", cluster.delete_claim(&eve, "claim").await).unwrap();
    let all = path(&cluster.namespace, "");
    denial_message(
        "claim-guard",
        delete_at(&eve, all.trim_end_matches('/'), false).await,
    )
    .unwrap();
    // The claim's user can do this, and so can the operator, who has the `bypass` verb.
    let dev = cluster.dev();
    cluster.edited_claim(&dev, "claim", &label).await;
    cluster.edited_claim(&dev, "claim", &renewal(1)).await;
    let operator = cluster.operator();
    cluster.edited_claim(&operator, "claim", &renewal(2)).await;
    cluster.edited_claim(&dev, "claim", &release()).await;
    cluster.delete_claim(&dev, "claim").await.unwrap();
    cluster.create_claim("second").await;
    cluster.delete_claim(&operator, "second").await.unwrap();
}

/// Storage version migration makes such writes to rewrite all objects after an API version change.
#[tokio::test]
async fn no_op_claim_writes_are_allowed() {
    let cluster = policy_cluster("migration").await;
    cluster.create_claim("claim").await;
    let eve = cluster.plane.client_as("eve", &[]).unwrap();
    for nothing in [json!({}), json!({"metadata": {"labels": null}})] {
        cluster.edited_claim(&eve, "claim", &nothing).await;
    }
}

/// On some clusters the user's name contains a session that changes with each login.
#[tokio::test]
async fn only_the_claim_user_can_transfer_it() {
    let cluster = policy_cluster("handed-over").await;
    cluster.create_claim("claim").await;
    let to = |user: &str| json!({"spec": {"user": user}});
    // The name of `dev` after the next login.
    let later = cluster.plane.client_as("eve", &[]).unwrap();
    let stolen = cluster.edit_claim(&later, "claim", &to("eve")).await;
    denial_message("claim-guard", stolen).unwrap();
    let dev = cluster.dev();
    cluster.edited_claim(&dev, "claim", &to("eve")).await;
    denial_message(
        "claim-guard",
        cluster.edit_claim(&dev, "claim", &renewal(1)).await,
    )
    .unwrap();
    cluster.edited_claim(&later, "claim", &renewal(1)).await;
}

#[tokio::test]
async fn only_the_controller_writes_claim_status() {
    let cluster = policy_cluster("grant").await;
    cluster.create_claim("claim").await;
    let grant = json!([{"op": "add", "path": "/status", "value": {"phase": "Granted", "attempt": 0,
        "grants": [{"kind": "ConcurrencyLimit", "namespace": "a", "key": "gpu", "uid": "u", "slots": 1, "token": 7}]}}]);
    let admin = cluster
        .plane
        .client_as("admin", &["system:masters"])
        .unwrap();
    for other in [cluster.dev(), cluster.operator(), admin] {
        let result = cluster.edit_claim_status(&other, "claim", &grant).await;
        assert_denied("status", result, "locks and claims");
    }
    let controller = cluster.controller().await;
    cluster
        .edit_claim_status(&controller, "claim", &grant)
        .await
        .unwrap();
    // As for every kind, the server drops a status that is sent to the main resource.
    let along = json!({"status": {"phase": "Revoked"}, "spec": {"release": true}});
    let created = cluster.edit_claim(&cluster.dev(), "claim", &along).await;
    assert_eq!(created.unwrap().data["status"]["phase"], "Granted");
}

#[tokio::test]
async fn controller_deletes_only_finished_claims_and_edits_none() {
    let cluster = policy_cluster("caged").await;
    let controller = cluster.controller().await;
    // The controller's user, with administrator permissions.
    let privileged = cluster
        .plane
        .client_as(CONTROLLER, &["system:masters"])
        .unwrap();
    cluster.create_claim("held").await;
    for edit in [
        renewal(1),
        release(),
        labelled("a", "b"),
        json!({"metadata": {"finalizers": ["sluice.dev/confirm-end"]}}),
    ] {
        let result = cluster.edit_claim(&privileged, "held", &edit).await;
        assert_denied("claim-cage", result, "only change the status of a claim");
    }
    for ours in [&controller, &privileged] {
        let result = cluster.delete_claim(ours, "held").await;
        assert_denied("claim-cage", result, "delete only claims");
    }
    cluster
        .edit_claim_status(&controller, "held", &phase("Granted"))
        .await
        .unwrap();
    denial_message(
        "claim-cage",
        cluster.delete_claim(&controller, "held").await,
    )
    .unwrap();
    cluster
        .edited_claim(&cluster.dev(), "held", &release())
        .await;
    cluster.delete_claim(&controller, "held").await.unwrap();

    for last in ["Denied", "TimedOut", "Revoked", "Released"] {
        cluster.create_claim("ended").await;
        if last == "Revoked" {
            let granted = phase("Granted");
            let granted = cluster
                .edit_claim_status(&controller, "ended", &granted)
                .await;
            granted.unwrap();
        }
        let ended = phase(last);
        let ended = cluster
            .edit_claim_status(&controller, "ended", &ended)
            .await;
        ended.unwrap();
        let deleted = cluster.delete_claim(&controller, "ended").await;
        deleted.unwrap_or_else(|error| panic!("{last}: {error}"));
    }
}

#[tokio::test]
async fn controller_deletes_a_granted_take_but_no_allotment() {
    let cluster = policy_cluster("takes").await;
    let controller = cluster.controller().await;
    let one = json!([{"limit": "a"}]);
    let two = json!([{"limit": "a"}, {"limit": "b"}]);
    for (name, slots, reusable) in [
        ("take", &one, false),
        ("both", &two, true),
        ("allotment", &one, true),
    ] {
        let spec =
            json!({"kind": "RateLimit", "slots": slots, "reusable": reusable, "session": "s"});
        cluster
            .create(&cluster.dev(), &claim(name, spec))
            .await
            .unwrap();
        let result = cluster.delete_claim(&controller, name).await;
        assert_denied("claim-cage", result, "delete only claims");

        cluster
            .edit_claim_status(&controller, name, &phase("Granted"))
            .await
            .unwrap();
        let result = cluster.delete_claim(&controller, name).await;
        if name == "allotment" {
            assert_denied("claim-cage", result, "delete only claims");
        } else {
            result.unwrap();
        }
    }
}

#[tokio::test]
async fn claimer_role_is_sufficient() {
    let cluster = policy_cluster("claimer").await;
    let admin = cluster.plane.client();
    for account in ["worker", "stranger"] {
        let object =
            json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": account}});
        create(&admin, &cluster.namespace, &object).await.unwrap();
        cluster.grant_claimer_role(account).await;
    }
    let client = async |account| {
        cluster
            .plane
            .client_for_service_account(&cluster.namespace, account)
            .await
            .unwrap()
    };
    let (worker, stranger) = (client("worker").await, client("stranger").await);
    let created = cluster
        .create(&worker, &claim("claim", one_slot_spec()))
        .await;
    let user = format!("system:serviceaccount:{}:worker", cluster.namespace);
    assert_eq!(created.unwrap().data["spec"]["user"], user);
    for reading in [
        "slotclaims/claim",
        "slotclaims",
        "slotclaims?watch=true&timeoutSeconds=1",
        "concurrencylimits",
        "locks",
    ] {
        let base = format!("/apis/sluice.dev/v1alpha1/namespaces/{}", cluster.namespace);
        // The server cannot list a kind immediately after its CRD is installed.
        wait_for(&format!("{reading} to be read"), async || {
            let request = http::Request::get(format!("{base}/{reading}"));
            let request = request.body(Vec::new()).unwrap();
            let result = worker.request_text(request).await;
            result.map_err(|error| error.to_string())
        })
        .await;
    }
    for edit in [renewal(1), release()] {
        denial_message(
            "claim-guard",
            cluster.edit_claim(&stranger, "claim", &edit).await,
        )
        .unwrap();
    }
    denial_message(
        "claim-guard",
        cluster.delete_claim(&stranger, "claim").await,
    )
    .unwrap();
    cluster.edited_claim(&worker, "claim", &renewal(1)).await;
    cluster.edited_claim(&worker, "claim", &release()).await;
    let grant = phase("Granted");
    let forbidden = cluster.edit_claim_status(&worker, "claim", &grant).await;
    assert!(forbidden.unwrap_err().contains("is forbidden"));
    let limit = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
        "metadata": {"name": "gpu"}, "spec": {"slots": 9}});
    let denied = create_dry(&worker, &cluster.namespace, &limit).await;
    assert!(denied.unwrap_err().contains("is forbidden"));
    cluster.delete_claim(&worker, "claim").await.unwrap();
}

#[tokio::test]
async fn garbage_collector_and_namespace_deletion_remove_claims() {
    let cluster = policy_cluster("tidy").await;
    let admin = cluster.plane.client();
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "owner"}});
    let owner = create(&admin, &cluster.namespace, &owner).await.unwrap();
    let mut owned = claim("owned", one_slot_spec());
    owned["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "ConfigMap",
        "name": "owner", "uid": owner.uid().unwrap(), "blockOwnerDeletion": false}]);
    cluster.create(&cluster.dev(), &owned).await.unwrap();
    cluster.create_claim("left").await;
    let left = async || -> Result<Vec<String>, String> {
        let request = http::Request::get(path(&cluster.namespace, "").trim_end_matches('/'));
        let list: Value = cluster
            .plane
            .client()
            .request(request.body(Vec::new()).unwrap())
            .await
            .map_err(|error| error.to_string())?;
        let names = list["items"].as_array().unwrap().iter();
        Ok(names
            .map(|it| it["metadata"]["name"].as_str().unwrap().to_owned())
            .collect())
    };
    let maps: Api<ConfigMap> = Api::namespaced(admin, &cluster.namespace);
    maps.delete("owner", &DeleteParams::background())
        .await
        .unwrap();
    wait_for("the garbage collector", async || match left().await? {
        names if names == ["left"] => Ok(()),
        names => Err(format!("{names:?}")),
    })
    .await;
    cluster.delete_namespace().await;
}

impl PolicyCluster {
    /// Binds the claimer role to a ServiceAccount in this namespace, and waits until the binding takes effect.
    pub(super) async fn grant_claimer_role(&self, account: &str) {
        let binding = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
            "metadata": {"name": format!("{account}-claims")},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole",
                "name": format!("{RELEASE}-claimer")},
            "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": self.namespace}]});
        let admin = self.plane.client();
        create(&admin, &self.namespace, &binding).await.unwrap();
        let client = self
            .plane
            .client_for_service_account(&self.namespace, account)
            .await
            .unwrap();
        wait_for("the role binding to take effect", async || {
            create_dry(&client, &self.namespace, &claim("reach", one_slot_spec()))
                .await
                .map(|_| ())
        })
        .await;
    }
}
