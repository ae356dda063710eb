//! Tests that CRDs which lack a field reject a write of it, instead of storing the rest.

use serde_json::json;
use sluice::api::{ConcurrencyLimitSpec, names};
use sluice::client::{Cluster, Store as _};

use crate::support::{Fixture, dry_run};

#[tokio::test]
async fn limit_is_not_stored_without_a_field_that_the_crd_lacks() {
    let fixture = Fixture::builder("cli-limit-crd").on_api_server().await;
    let fixture = fixture.start().await;
    fixture.create_ready_limit("plain", 1).await;
    let schema = "/spec/versions/0/schema/openAPIV3Schema";
    // The rules do not compile without the field.
    let older = [
        "x-kubernetes-validations",
        "properties/spec/x-kubernetes-validations",
        "properties/spec/properties/slotNames",
        "properties/spec/properties/pausedWorkers",
        "properties/spec/properties/pauseReason",
    ];
    let older =
        json!(older.map(|path| json!({"op": "remove", "path": format!("{schema}/{path}")})));
    fixture.run_kubectl(&format!(
        "patch crd concurrencylimits.sluice.dev --type=json -p '{older}'"
    ));
    let named = ConcurrencyLimitSpec::with_names(["a", "b"]);
    let probe = json!({"apiVersion": names::API_VERSION, "kind": "ConcurrencyLimit",
        "metadata": {"name": "probe"}, "spec": named});
    let probe = serde_json::from_value(probe).unwrap();
    fixture
        .wait_for("the older CRD to be loaded", async || {
            let stored = fixture.limits().create(&dry_run(), &probe).await;
            stored.is_ok_and(|limit| limit.data["spec"]["slotNames"].is_null())
        })
        .await;

    let store = Cluster::of(fixture.client(), Some(fixture.namespace().to_owned()));
    let of_sdk = store.create_limit("env", &named).await.unwrap_err();
    for error in [
        of_sdk.to_string(),
        fixture.assert_sluice_fails("create env --names a,b"),
        fixture.assert_sluice_fails("set names plain a,b"),
    ] {
        assert!(
            error.contains(r#"unknown field "spec.slotNames""#),
            "{error}"
        );
    }
    assert_eq!(fixture.list_limits().await.len(), 1);
    assert_eq!(fixture.get_limit("plain").await.spec()["slots"], 1);

    fixture.create_family("gpu", 1).await;
    for line in ["pause gpu:w1", "pause plain --reason backup"] {
        let error = fixture.assert_sluice_fails(line);
        assert!(error.contains("CRDs on this cluster are older"), "{error}");
    }
    assert_eq!(fixture.get_limit("plain").await.spec()["mode"], "Active");
    fixture.run_sluice("pause plain");
    fixture.run_sluice("resume plain");
    fixture.finish().await;
}
