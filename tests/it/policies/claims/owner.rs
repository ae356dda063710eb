//! Tests access to existing claims.
//!
//! Only a claim's user can renew, release or delete it. Only the controller can write its status,
//! and the controller can delete it only once it has finished. Cluster cleanup tools are not
//! blocked.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams};
use serde_json::{Value, json};

use super::super::plane::{
    PolicyCluster, create, create_dry, delete_at, labelled, must_say, refusal, world,
};
use super::{a_slot, claim, path, phase, release, renewal};
use crate::chart::helm::{CONTROLLER, RELEASE, eventually};

#[tokio::test]
async fn users_cannot_change_the_claim_of_another() {
    let world = world("another").await;
    world.claims("claim").await;
    let eve = world.plane.client_as("eve", &[]).unwrap();
    let label = labelled("a", "b");
    let pin = json!({"metadata": {"finalizers": ["example.com/mine"]}});
    let mine = json!({"spec": {"session": "e", "renew": {"seq": 1}}});
    for edit in [renewal(1), release(), label.clone(), pin, mine] {
        let answer = world.edit_claim(&eve, "claim", &edit).await;
        let sentence =
            refusal("claim-guard", answer).unwrap_or_else(|error| panic!("{edit}: {error}"));
        assert!(
            sentence.starts_with("this claim belongs to \"dev\""),
            "{sentence}"
        );
    }
    refusal("claim-guard", world.delete_claim(&eve, "claim").await).unwrap();
    let all = path(&world.namespace, "");
    refusal(
        "claim-guard",
        delete_at(&eve, all.trim_end_matches('/'), false).await,
    )
    .unwrap();
    // The user of the claim may do this, and so may the operator, who has the verb `bypass`.
    let dev = world.dev();
    world.edited_claim(&dev, "claim", &label).await;
    world.edited_claim(&dev, "claim", &renewal(1)).await;
    let operator = world.operator();
    world.edited_claim(&operator, "claim", &renewal(2)).await;
    world.edited_claim(&dev, "claim", &release()).await;
    world.delete_claim(&dev, "claim").await.unwrap();
    world.claims("second").await;
    world.delete_claim(&operator, "second").await.unwrap();
}

/// Kubernetes makes such writes to store all objects anew after a change of the API's version.
#[tokio::test]
async fn every_user_may_write_a_claim_without_changing_it() {
    let world = world("migration").await;
    world.claims("claim").await;
    let eve = world.plane.client_as("eve", &[]).unwrap();
    for nothing in [json!({}), json!({"metadata": {"labels": null}})] {
        world.edited_claim(&eve, "claim", &nothing).await;
    }
}

/// On some clusters the user's name contains a session that changes with each login.
#[tokio::test]
async fn only_the_user_of_a_claim_hands_it_over() {
    let world = world("handed-over").await;
    world.claims("claim").await;
    let to = |user: &str| json!({"spec": {"user": user}});
    // The name of `dev` after the next login.
    let later = world.plane.client_as("eve", &[]).unwrap();
    let stolen = world.edit_claim(&later, "claim", &to("eve")).await;
    refusal("claim-guard", stolen).unwrap();
    let dev = world.dev();
    world.edited_claim(&dev, "claim", &to("eve")).await;
    refusal(
        "claim-guard",
        world.edit_claim(&dev, "claim", &renewal(1)).await,
    )
    .unwrap();
    world.edited_claim(&later, "claim", &renewal(1)).await;
}

#[tokio::test]
async fn the_controller_alone_writes_a_status() {
    let world = world("grant").await;
    world.claims("claim").await;
    let grant = json!([{"op": "add", "path": "/status", "value": {"phase": "Granted", "attempt": 0,
        "grants": [{"kind": "ConcurrencyLimit", "namespace": "a", "key": "gpu", "uid": "u", "slots": 1, "token": 7}]}}]);
    let admin = world.plane.client_as("admin", &["system:masters"]).unwrap();
    for other in [world.dev(), world.operator(), admin] {
        let answer = world.edit_claim_status(&other, "claim", &grant).await;
        must_say("status", answer, "locks and claims");
    }
    let controller = world.controller().await;
    world
        .edit_claim_status(&controller, "claim", &grant)
        .await
        .unwrap();
    // The server drops a status that is sent along with another change, as it does for every kind.
    let along = json!({"status": {"phase": "Revoked"}, "spec": {"release": true}});
    let made = world.edit_claim(&world.dev(), "claim", &along).await;
    assert_eq!(made.unwrap().data["status"]["phase"], "Granted");
}

#[tokio::test]
async fn the_controller_deletes_only_ended_claims_and_edits_none() {
    let world = world("caged").await;
    let controller = world.controller().await;
    // The controller's user, with the rights of an administrator.
    let mighty = world
        .plane
        .client_as(CONTROLLER, &["system:masters"])
        .unwrap();
    world.claims("held").await;
    for edit in [
        renewal(1),
        release(),
        labelled("a", "b"),
        json!({"metadata": {"finalizers": ["sluice.dev/confirm-end"]}}),
    ] {
        let answer = world.edit_claim(&mighty, "held", &edit).await;
        must_say("claim-cage", answer, "only change the status of a claim");
    }
    for ours in [&controller, &mighty] {
        let answer = world.delete_claim(ours, "held").await;
        must_say("claim-cage", answer, "delete only claims");
    }
    world
        .edit_claim_status(&controller, "held", &phase("Granted"))
        .await
        .unwrap();
    refusal("claim-cage", world.delete_claim(&controller, "held").await).unwrap();
    world.edited_claim(&world.dev(), "held", &release()).await;
    world.delete_claim(&controller, "held").await.unwrap();

    for last in ["Denied", "TimedOut", "Revoked", "Released"] {
        world.claims("ended").await;
        if last == "Revoked" {
            let granted = phase("Granted");
            let granted = world
                .edit_claim_status(&controller, "ended", &granted)
                .await;
            granted.unwrap();
        }
        let ended = phase(last);
        let ended = world.edit_claim_status(&controller, "ended", &ended).await;
        ended.unwrap();
        let deleted = world.delete_claim(&controller, "ended").await;
        deleted.unwrap_or_else(|error| panic!("{last}: {error}"));
    }
}

#[tokio::test]
async fn the_role_of_claimers_is_enough() {
    let world = world("claimer").await;
    let admin = world.plane.client();
    for account in ["worker", "stranger"] {
        let object =
            json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": account}});
        create(&admin, &world.namespace, &object).await.unwrap();
        world.may_claim(account).await;
    }
    let client = async |account| {
        world
            .plane
            .client_for_service_account(&world.namespace, account)
            .await
            .unwrap()
    };
    let (worker, stranger) = (client("worker").await, client("stranger").await);
    let made = world.create(&worker, &claim("claim", a_slot())).await;
    let user = format!("system:serviceaccount:{}:worker", world.namespace);
    assert_eq!(made.unwrap().data["spec"]["user"], user);
    for reading in [
        "slotclaims/claim",
        "slotclaims",
        "slotclaims?watch=true&timeoutSeconds=1",
        "concurrencylimits",
        "locks",
    ] {
        let base = format!("/apis/sluice.dev/v1alpha1/namespaces/{}", world.namespace);
        // A server that has just been given our kinds cannot list them immediately.
        eventually(&format!("{reading} to be read"), async || {
            let request = http::Request::get(format!("{base}/{reading}"));
            let request = request.body(Vec::new()).unwrap();
            let answer = worker.request_text(request).await;
            answer.map_err(|error| error.to_string())
        })
        .await;
    }
    for edit in [renewal(1), release()] {
        refusal(
            "claim-guard",
            world.edit_claim(&stranger, "claim", &edit).await,
        )
        .unwrap();
    }
    refusal("claim-guard", world.delete_claim(&stranger, "claim").await).unwrap();
    world.edited_claim(&worker, "claim", &renewal(1)).await;
    world.edited_claim(&worker, "claim", &release()).await;
    let grant = phase("Granted");
    let forbidden = world.edit_claim_status(&worker, "claim", &grant).await;
    assert!(forbidden.unwrap_err().contains("is forbidden"));
    let limit = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
        "metadata": {"name": "gpu"}, "spec": {"slots": 9}});
    let refused = create_dry(&worker, &world.namespace, &limit).await;
    assert!(refused.unwrap_err().contains("is forbidden"));
    world.delete_claim(&worker, "claim").await.unwrap();
}

#[tokio::test]
async fn the_garbage_collector_and_namespace_deletion_remove_claims() {
    let world = world("tidy").await;
    let admin = world.plane.client();
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "owner"}});
    let owner = create(&admin, &world.namespace, &owner).await.unwrap();
    let mut owned = claim("owned", a_slot());
    owned["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "ConfigMap",
        "name": "owner", "uid": owner.uid().unwrap(), "blockOwnerDeletion": false}]);
    world.create(&world.dev(), &owned).await.unwrap();
    world.claims("left").await;
    let left = async || -> Result<Vec<String>, String> {
        let request = http::Request::get(path(&world.namespace, "").trim_end_matches('/'));
        let list: Value = world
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
    let maps: Api<ConfigMap> = Api::namespaced(admin, &world.namespace);
    maps.delete("owner", &DeleteParams::background())
        .await
        .unwrap();
    eventually("the garbage collector", async || match left().await? {
        names if names == ["left"] => Ok(()),
        names => Err(format!("{names:?}")),
    })
    .await;
    world.goes().await;
}

impl PolicyCluster {
    /// Binds the role of claimers to a ServiceAccount of this namespace, and waits until the role is in force.
    pub(super) async fn may_claim(&self, account: &str) {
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
        eventually("the role to reach", async || {
            create_dry(&client, &self.namespace, &claim("reach", a_slot()))
                .await
                .map(|_| ())
        })
        .await;
    }
}
