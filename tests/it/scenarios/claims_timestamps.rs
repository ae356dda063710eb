//! Tests renewal timestamps that the API server accepts but other parsers reject.
//!
//! Whatever timestamp a holder writes, its claim must still expire, and an operator must be able to
//! release it.

use std::time::Duration;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use sluice::api::{ClaimPhase, names};
use sluice_checker::{Invariant, Kind, ObjectRef};

use crate::support::{Fixture, reason_of, repository};

/// More digits than jiff can parse.
const LONG: &str = "2026-01-01T00:00:00.0000000001Z";
/// Lowercase, which Go and CEL cannot parse.
const LOWERCASE: &str = "2026-01-01t00:00:00z";

/// Renews a claim once with this time; returns whether the server accepted it.
async fn renew(fixture: &Fixture, name: &str, time: &str) -> bool {
    let renewal = json!({"spec": {"renew": {"seq": 1, "time": time}}});
    let (params, patch) = (PatchParams::default(), Patch::Merge(renewal));
    let patched = fixture.claims().patch_metadata(name, &params, &patch).await;
    patched.is_ok()
}

#[tokio::test]
async fn claim_expires_regardless_of_its_renewal_timestamp() {
    let fixture = Fixture::with_limit("claim-times", "gpu", 2).await;
    for (name, time) in [("long", LONG), ("small", LOWERCASE)] {
        fixture
            .claim(name)
            .slots("gpu", 1)
            .short_lease()
            .create()
            .await;
        fixture.wait_for_claim_granted(name).await;
        renew(&fixture, name, time).await;
    }
    for name in ["long", "small"] {
        let claim = fixture
            .wait_for_claim_phase(name, ClaimPhase::Revoked)
            .await;
        assert_eq!(reason_of(&claim), "Expired");
    }
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}

/// Installs an old schema, in which `renew.time` is a date-time rather than a plain string.
async fn install_old_schema(fixture: &Fixture) {
    let file = repository().join("crds/slotclaims.yaml");
    let text = std::fs::read_to_string(file).unwrap();
    let mut crd: Value = serde_yaml::from_str(&text).unwrap();
    let time =
        "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/renew/properties/time";
    *crd.pointer_mut(time).unwrap() =
        json!({"type": "string", "format": "date-time", "nullable": true});
    let crds: Api<CustomResourceDefinition> = Api::all(fixture.client());
    let manager = PatchParams::apply("sluice-tests").force();
    let patch = Patch::Apply(&crd);
    let patched = crds.patch("slotclaims.sluice.dev", &manager, &patch).await;
    patched.unwrap();
}

mod long {
    use super::*;

    /// Clusters may still have such claims, which were created with the old schema.
    #[tokio::test]
    async fn claims_with_the_old_schema_can_be_revoked() {
        let builder = Fixture::builder("claim-former").on_api_server().await;
        let fixture = builder.start().await;
        install_old_schema(&fixture).await;
        fixture.create_ready_limit("gpu", 2).await;
        for (name, time) in [("long", LONG), ("small", LOWERCASE)] {
            fixture
                .claim(name)
                .slots("gpu", 1)
                .short_lease()
                .create()
                .await;
            fixture.wait_for_claim_granted(name).await;
            fixture
                .wait_for("the old schema to be served", async || {
                    renew(&fixture, name, time).await
                })
                .await;
        }
        fixture
            .wait_for_claim_phase("long", ClaimPhase::Revoked)
            .await;
        // The server cannot compare this time with itself, so it rejects every write to the claim. An operator can still free
        // the slot.
        let small = fixture.wait_for_claim_granted("small").await;
        fixture.wait_for_holders("gpu", ["small"]).await;
        let release = json!({"metadata": {"annotations": {(names::RELEASE): small.metadata.uid.clone().unwrap()}}});
        fixture.patch_limit("gpu", release).await;
        fixture
            .wait_at_most(Duration::from_secs(60), "its slot to be free", async || {
                fixture.get_limit("gpu").await.holders().is_empty()
            })
            .await;
        fixture.wait_for_claim_granted("small").await;
        let limit = ObjectRef::new(Kind::Limit, fixture.namespace(), "gpu");
        fixture.assume(|it| it.except(Invariant::Release, limit));
        // With the current schema, the claim is revoked as well.
        fixture.plane().install_crds().await.unwrap();
        fixture
            .wait_for_claim_phase("small", ClaimPhase::Revoked)
            .await;
        fixture.finish().await;
    }
}
