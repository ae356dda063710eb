//! Tests that routine failures of one tenant or server do not affect anything else.

use std::sync::atomic::{AtomicI32, Ordering};

use serde_json::json;

use crate::support::{Fault, PodFacts as _, Space, World};

/// Most bytes that the annotations of an object may have, their names included.
const ANNOTATION_BYTES_MAX: usize = 256 * 1024;
/// Pods that cannot be patched: more than the number whose attempts a recount raises at the same time.
const FULL_PODS: usize = 20;

/// A pod that waits for a slot of `own` and whose annotations leave no room for one more.
async fn full_pod(space: &Space, name: &str) {
    let taken = "sluice.dev/slots".len() + "own".len() + "pad".len();
    let pad = "x".repeat(ANNOTATION_BYTES_MAX - taken);
    let pod = space.pod(name).slots("own").annotation("pad", &pad);
    pod.create().await;
}

#[tokio::test]
async fn pods_that_cannot_be_patched_stop_neither_their_own_limit_nor_others() {
    let world = World::plan("unpatchable").namespaces(2).begin().await;
    let (tenant, other) = (world.space(0), world.space(1));
    let names: Vec<String> = (0..FULL_PODS)
        .map(|number| format!("full{number}"))
        .collect();
    for name in &names {
        full_pod(tenant, name).await;
    }
    tenant.pod("ordinary").slots("own").create().await;
    other.pod("a").slots("gpu").create().await;
    tenant.limit_with("own", json!({"slots": 1})).await;
    tenant
        .limit_is("own", "being fenced", |it| it.status()["batch"].is_string())
        .await;
    other.limit_with("gpu", json!({"slots": 1})).await;
    let is_granted = async |space: &Space, name: &str| !space.get(name).await.is_gated();
    other
        .within(5, "a grant in the other namespace", async || {
            is_granted(other, "a").await
        })
        .await;
    tenant
        .within(
            15,
            "a grant beside pods that cannot be patched",
            async || is_granted(tenant, "ordinary").await,
        )
        .await;
    for name in &names {
        tenant.delete(name).await;
    }
    world.finish().await;
}

#[tokio::test]
async fn a_limit_that_is_edited_without_end_grants() {
    let world = World::new("edited").await;
    for number in 0..60 {
        world.pod(&format!("p{number}")).slots("gpu").create().await;
    }
    world.limit_with("gpu", json!({"slots": 3})).await;
    let slots = AtomicI32::new(3);
    world
        .eventually("a grant between two edits", async || {
            let next = 7 - slots.load(Ordering::Relaxed);
            slots.store(next, Ordering::Relaxed);
            world.edit_limit("gpu", json!({"slots": next})).await;
            !world.in_progress().await.is_empty()
        })
        .await;
    world.finish().await;
}

#[tokio::test]
async fn a_clock_that_is_two_hours_ahead_fails_no_pod() {
    let world = World::plan("clock")
        .fault(Fault::ClockAheadSeconds(7_200))
        .begin()
        .await;
    world.limit("gpu", 1).await;
    world.holder("holder", "gpu").await;
    let pod = |name, time| world.pod(name).slots("gpu").waits_at_most(time);
    pod("patient", "1h").create().await;
    pod("impatient", "3s").create().await;
    world.failed("impatient").await;
    world.end("holder").await;
    world.granted("patient").await;
    world.finish().await;
}
