//! Tests renewal timestamps that the API server accepts but other parsers reject.
//!
//! Whatever timestamp a holder writes, its claim must still expire, and an operator must be able to
//! release it.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use sluice::api::{ClaimPhase, names};
use sluice_checker::{Invariant, Kind, ObjectRef};

use crate::support::{World, install_crds, reason_of, repository};

/// More digits than jiff reads.
const LONG: &str = "2026-01-01T00:00:00.0000000001Z";
/// In small letters, which Go and CEL do not read.
const SMALL: &str = "2026-01-01t00:00:00z";

/// Renews a claim once with this time; returns whether the server accepted it.
async fn renew(world: &World, name: &str, time: &str) -> bool {
    let renewal = json!({"spec": {"renew": {"seq": 1, "time": time}}});
    let (params, patch) = (PatchParams::default(), Patch::Merge(renewal));
    let patched = world.claims().patch_metadata(name, &params, &patch).await;
    patched.is_ok()
}

#[tokio::test]
async fn a_claim_expires_whatever_time_its_renewal_has() {
    let world = World::with_limit("claim-times", "gpu", 2).await;
    for (name, time) in [("long", LONG), ("small", SMALL)] {
        world
            .claim(name)
            .slots("gpu", 1)
            .short_lease()
            .create()
            .await;
        world.claim_granted(name).await;
        renew(&world, name, time).await;
    }
    for name in ["long", "small"] {
        let claim = world.claim_is(name, ClaimPhase::Revoked).await;
        assert_eq!(reason_of(&claim), "Expired");
    }
    world.holders("gpu", []).await;
    world.finish().await;
}

/// Installs a former schema, in which `renew.time` is a date-time and not a text.
async fn former_schema(world: &World) {
    let file = repository().join("crds/slotclaims.yaml");
    let text = std::fs::read_to_string(file).unwrap();
    let mut crd: Value = serde_yaml::from_str(&text).unwrap();
    let time =
        "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/renew/properties/time";
    *crd.pointer_mut(time).unwrap() =
        json!({"type": "string", "format": "date-time", "nullable": true});
    let crds: Api<CustomResourceDefinition> = Api::all(world.client());
    let manager = PatchParams::apply("sluice-tests").force();
    let patch = Patch::Apply(&crd);
    let patched = crds.patch("slotclaims.sluice.dev", &manager, &patch).await;
    patched.unwrap();
}

/// Clusters may still have such claims, which were created with the former schema.
#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn claims_of_the_former_schema_end_too() {
    let plan = World::plan("claim-former").on_api_server().await;
    let world = plan.begin().await;
    former_schema(&world).await;
    world.limit("gpu", 2).await;
    for (name, time) in [("long", LONG), ("small", SMALL)] {
        world
            .claim(name)
            .slots("gpu", 1)
            .short_lease()
            .create()
            .await;
        world.claim_granted(name).await;
        world
            .eventually("the former schema", async || {
                renew(&world, name, time).await
            })
            .await;
    }
    world.claim_is("long", ClaimPhase::Revoked).await;
    // The server cannot compare this time with itself, so it refuses every write of the claim. An operator can still free
    // the slot.
    let small = world.claim_granted("small").await;
    world.holders("gpu", ["small"]).await;
    let word = json!({"metadata": {"annotations": {(names::RELEASE): small.metadata.uid.clone().unwrap()}}});
    world.patch_limit("gpu", word).await;
    world
        .within(60, "its slot to be free", async || {
            world.limit_now("gpu").await.holders().is_empty()
        })
        .await;
    world.claim_granted("small").await;
    let limit = ObjectRef::new(Kind::Limit, world.namespace(), "gpu");
    world.assume(|it| it.except(Invariant::Release, limit));
    // With the current schema, the claim is revoked as well.
    install_crds(&world.client()).await;
    world.claim_is("small", ClaimPhase::Revoked).await;
    world.finish().await;
}
