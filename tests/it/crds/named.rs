//! Tests of limits with slot names that do not fit the table: scaling, `kubectl get`, and agreement
//! between the CRD rules and the clients' validation.

use kube::api::{Patch, PatchParams};
use serde_json::json;
use sluice::api::{ConcurrencyLimitSpec, Key, slot_names};

use super::table::{Kind, Verdict, name_cases};
use super::{api, create, kubectl, set_up, words};

#[test]
fn clients_reject_the_same_specs_as_the_api_server() {
    for case in name_cases().into_iter().filter(|it| it.steps.is_empty()) {
        let spec: ConcurrencyLimitSpec = serde_json::from_value(case.spec.unwrap()).unwrap();
        let key = Key::from_object_name(case.name.as_deref().unwrap_or("limit")).unwrap();
        let checked = spec.checked_names().and_then(|names| match names {
            Some(_) => slot_names::check_key(key.as_str()),
            None => Ok(()),
        });
        let is_accepted = case.verdict == Verdict::Accepted;
        assert_eq!(checked.is_ok(), is_accepted, "{}: {checked:?}", case.story);
    }
}

#[tokio::test]
async fn limit_cannot_scale_beyond_its_names() {
    let (_, client, namespace) = set_up("scale-names").await;
    let limits = api(&client, &namespace, Kind::Limit);
    let spec = json!({"slotNames": ["0..3"]});
    create(&limits, Kind::Limit, "gpu", &spec).await.unwrap();
    let scale = async |slots: i32| {
        let patch = Patch::Merge(json!({"spec": {"replicas": slots}}));
        limits
            .patch_scale("gpu", &PatchParams::default(), &patch)
            .await
    };
    scale(4).await.unwrap();
    let error = scale(5).await.unwrap_err().to_string();
    assert!(
        error.contains("spec.slots is 5, but spec.slotNames has only 4"),
        "{error}"
    );
    assert_eq!(limits.get("gpu").await.unwrap().data["spec"]["slots"], 4);
}

#[tokio::test]
async fn wide_output_displays_names_paused_names_and_reasons() {
    let (plane, client, namespace) = set_up("get-names").await;
    let limits = api(&client, &namespace, Kind::Limit);
    let spec = json!({"slots": 2, "slotNames": ["amber", "birch"], "pausedNames": {"birch": "disk\u{1b}full"}});
    create(&limits, Kind::Limit, "staging", &spec)
        .await
        .unwrap();
    let ready = json!({"type": "Ready", "status": "False", "reason": "UnnamedHolders", "message": "",
        "lastTransitionTime": "2026-11-21T10:00:00Z"});
    let status = Patch::Merge(json!({"status": {"schema": 3, "conditions": [ready]}}));
    limits
        .patch_status("staging", &PatchParams::default(), &status)
        .await
        .unwrap();

    let report = json!({"sluice.dev/outside": "98 2026-11-21T10:00:00Z"});
    let report = Patch::Merge(json!({"metadata": {"annotations": report}}));
    let params = PatchParams::default();
    limits.patch("staging", &params, &report).await.unwrap();

    let wide = kubectl(plane, &namespace, "get climit -o wide");
    let rows = words(&wide);
    let header = "NAME SLOTS IN-USE WAITING MODE READY AGE PER-WORKER OUTSIDE NAMES PAUSED-NAMES REASON WORKER";
    assert_eq!(rows[0].join(" "), header, "{wide}");
    let cells = [
        "98",
        "2026-11-21T10:00:00Z",
        r#"["amber","birch"]"#,
        r#"{"birch":"disk\u001bfull"}"#,
        "UnnamedHolders",
    ];
    assert!(rows[1].ends_with(&cells), "{wide}");
}
