//! Tests claim creation: ownership, valid entries, and which pod a claim can be bound to.

use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};

use super::super::cluster::{
    ApiResult, PolicyCluster, assert_denied, create_dry, denial_message, pod, policy_cluster,
};
use super::super::grammar::cases;
use super::{claim, one_slot_spec};

impl PolicyCluster {
    async fn create_claim_dry_run(&self, spec: Value) -> ApiResult {
        create_dry(&self.dev(), &self.namespace, &claim("claim", spec)).await
    }
}

by_policy_and_webhook! {
    claim_user_is_its_creator,
}

async fn claim_user_is_its_creator(cluster: PolicyCluster) {
    let account = cluster
        .plane
        .client_for_service_account(&cluster.namespace, "default")
        .await
        .unwrap();
    cluster.grant_claimer_role("default").await;
    let account_name = format!("system:serviceaccount:{}:default", cluster.namespace);
    for (client, name) in [(cluster.dev(), "dev"), (account, &account_name)] {
        for written in [None, Some(""), Some(name)] {
            let mut object = claim("claim", one_slot_spec());
            if let Some(written) = written {
                object["spec"]["user"] = written.into();
            }
            let created = create_dry(&client, &cluster.namespace, &object)
                .await
                .unwrap();
            assert_eq!(created.data["spec"]["user"], name, "{written:?}");
        }
        let mut forged = claim("claim", one_slot_spec());
        forged["spec"]["user"] = "eve".into();
        let result = create_dry(&client, &cluster.namespace, &forged).await;
        let message = denial_message("claim", result).unwrap();
        assert!(
            message.contains("\"eve\"") && message.contains(&format!("\"{name}\"")),
            "{message}"
        );
    }
}

#[tokio::test]
async fn denial_names_the_invalid_claim_entry() {
    let cluster = policy_cluster("entry").await;
    let long = "x".repeat(254);
    let half = "x".repeat(126);
    let limit = |limit: &str| json!({"slots": [{"limit": "db"}, {"limit": limit}]});
    let worker = |limit: &str, name: &str| json!({"slots": [{"limit": limit, "worker": name}]});
    let lock = |lock: &str| json!({"locks": [{"lock": "db"}, {"lock": lock}]});
    for (spec, named) in [
        (limit("gPu"), "spec.slots: limit \"gPu\""),
        (limit("gpu=2"), "spec.slots: limit \"gpu=2\""),
        (limit("gpu, db"), "spec.slots: limit \"gpu, db\""),
        (limit("a\nb"), "spec.slots: limit \"a\\nb\""),
        (limit("gpu--w1"), "spec.slots: limit \"gpu--w1\""),
        (limit("A/gpu"), "spec.slots: limit \"A/gpu\""),
        (limit(&long), "spec.slots: limit \"xxx"),
        (worker("gpu", "_w"), "spec.slots: worker \"_w\""),
        (worker("gpu", "a:b"), "spec.slots: worker \"a:b\""),
        (worker(&half, &half), "spec.slots: worker \"xxx"),
        (lock("Deploy"), "spec.locks: lock \"Deploy\""),
        (lock("schema:shared"), "spec.locks: lock \"schema:shared\""),
        (lock("a/exclusive"), "spec.locks: lock \"a/exclusive\""),
    ] {
        let message = denial_message("claim", cluster.create_claim_dry_run(spec.clone()).await)
            .unwrap_or_else(|error| panic!("{spec}: {error}"));
        assert!(message.starts_with(named), "{spec}: {message}");
        assert!(message.len() < 600, "{message}");
    }
    let most = "x".repeat(125);
    for spec in [
        limit("licences/matlab:w-1"),
        limit(&"x".repeat(253)),
        worker("licences/gpu", "worker-1.example"),
        worker(&half, &most),
        lock("infra/schema.v1:a"),
        json!({"slots": vec![json!({"limit": "gpu"}); 64], "locks": vec![json!({"lock": "d"}); 64]}),
    ] {
        cluster
            .create_claim_dry_run(spec.clone())
            .await
            .unwrap_or_else(|error| panic!("{spec}: {error}"));
    }
}

/// A claim accepts exactly the keys that an annotation accepts.
#[tokio::test]
async fn annotation_cases_apply_to_claims() {
    let cluster = policy_cluster("keys").await;
    let (mut failures, mut checked) = (Vec::new(), 0);
    for case in cases() {
        let (text, mode) = (case.text(), [":shared", ":exclusive"]);
        // A claim has separate fields for the slot count and the lock mode, and uses lists for multiple entries.
        let plain = !text.contains([',', '=']) && !mode.iter().any(|it| text.ends_with(it));
        let spec = match case.annotation.as_str() {
            "sluice.dev/slots" if plain => json!({"slots": [{"limit": text}]}),
            "sluice.dev/locks" if plain => json!({"locks": [{"lock": text}]}),
            _ => continue,
        };
        if text.trim() != text {
            continue;
        }
        checked += 1;
        let result = cluster.create_claim_dry_run(spec.clone()).await;
        if result.is_ok() != case.ok.is_some() {
            failures.push(format!("{spec}: {result:?}"));
        }
    }
    assert!(checked >= 20, "only {checked} cases apply to claims");
    assert!(failures.is_empty(), "{failures:#?}");
}

#[tokio::test]
async fn session_label_must_match_the_session() {
    let cluster = policy_cluster("session").await;
    let labelled = |label: &str| {
        let mut object = claim("claim", one_slot_spec());
        object["metadata"]["labels"] = json!({"sluice.dev/session": label});
        object
    };
    let result = cluster.create_dry_run(&labelled("t")).await;
    let message = denial_message("claim", result).unwrap();
    assert!(
        message.starts_with("label sluice.dev/session: \"t\" does not match spec.session \"s\""),
        "{message}"
    );
    let dev = cluster.dev();
    cluster.create(&dev, &labelled("s")).await.unwrap();
    let relabel = json!({"metadata": {"labels": {"sluice.dev/session": "t"}}});
    denial_message("claim", cluster.edit_claim(&dev, "claim", &relabel).await).unwrap();
    let adopt = json!({"metadata": {"labels": {"sluice.dev/session": "t"}},
        "spec": {"session": "t", "renew": {"seq": 1}}});
    cluster.edited_claim(&dev, "claim", &adopt).await;
    // The policy does not check a label that is unchanged or removed.
    let swap = json!({"spec": {"session": "u", "renew": {"seq": 2}}});
    cluster.edited_claim(&dev, "claim", &swap).await;
    let off = json!({"metadata": {"labels": null}});
    cluster.edited_claim(&dev, "claim", &off).await;
}

#[tokio::test]
async fn pod_ref_must_be_the_creators_pod() {
    let cluster = policy_cluster("podref").await;
    cluster.grant_claimer_role("default").await;
    let own = cluster.create(&cluster.dev(), &pod("own", json!({}))).await;
    let other = cluster
        .create(&cluster.dev(), &pod("other", json!({})))
        .await;
    let (own, other) = (own.unwrap(), other.unwrap());
    let reference =
        |pod: &kube::api::DynamicObject| json!({"name": pod.name_any(), "uid": pod.uid().unwrap()});
    let with = |pod_ref: Value| {
        let mut object = claim("claim", one_slot_spec());
        object["spec"]["podRef"] = pod_ref;
        object
    };
    let inside = cluster
        .plane
        .config_in_pod(&cluster.namespace, "default", &own)
        .await;
    let inside = Client::try_from(inside.unwrap()).unwrap();
    create_dry(&inside, &cluster.namespace, &with(reference(&own)))
        .await
        .unwrap();
    let mut renamed = reference(&own);
    renamed["name"] = "other".into();
    for forged in [reference(&other), renamed] {
        let result = create_dry(&inside, &cluster.namespace, &with(forged.clone())).await;
        let message =
            denial_message("claim", result).unwrap_or_else(|error| panic!("{forged}: {error}"));
        assert!(
            message.contains("comes from pod \"own\"")
                && message.contains("renew the claim within its lease"),
            "{message}"
        );
    }
    let result = cluster.create_dry_run(&with(reference(&own))).await;
    assert_denied("claim", result, "no pod-bound token");
    // A token that is not bound to a pod does not prove the pod either.
    let unbound = cluster
        .plane
        .client_for_service_account(&cluster.namespace, "default")
        .await
        .unwrap();
    denial_message(
        "claim",
        create_dry(&unbound, &cluster.namespace, &with(reference(&own))).await,
    )
    .unwrap();
}
