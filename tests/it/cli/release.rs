//! Tests `sluice release`: the release is recorded, and the holder is not counted again.

use sluice::api::names;

use super::json as shown;
use crate::support::{PodFacts as _, World};

async fn annotation(world: &World, limit: &str) -> Option<String> {
    let limit = world.limit_now(limit).await;
    let annotations = limit.object().metadata.annotations.clone();
    annotations.and_then(|it| it.get(names::RELEASE).cloned())
}

#[tokio::test]
async fn a_running_holder_is_released_and_not_counted_again() {
    let world = World::with_limit("cli-release", "gpu", 1).await;
    let a = world.pod("a").slots("gpu").create().await;
    world.running("a").await;
    world.pod("b").slots("gpu").create().await;

    let release = "release gpu --holder a --reason 'ticket 4711'";
    let told = world.sluice_fails(release);
    assert!(
        told.contains("nothing was released") && told.contains("Running"),
        "{told}"
    );
    assert_eq!(annotation(&world, "gpu").await, None);

    let said = world.sluice(&format!("{release} --force"));
    assert!(said.contains("are free"), "{said}");
    assert!(
        said.contains("the pod has not terminated. Its uid stays"),
        "{said}"
    );
    world.granted("b").await;
    world.holders("gpu", ["b"]).await;
    assert_eq!(annotation(&world, "gpu").await.as_deref(), Some(a.id()));
    let note = world.event("gpu", "ReleaseRequested").await;
    assert!(
        note.contains("ticket 4711") && note.contains("1 slot since"),
        "{note}"
    );
    world.event("gpu", "ForcedRelease").await;
    let why = shown(&world, "why a");
    assert!(
        why["message"]
            .as_str()
            .unwrap()
            .contains("an operator released its slots"),
        "{why}"
    );

    // After the pod has ended, the same command removes its uid from the limit's annotation.
    world.end("a").await;
    world.succeeded("a").await;
    let again = format!("release gpu --holder {} --reason done --force", a.id());
    let said = world.sluice(&again);
    assert!(said.contains("no longer holds any slots"), "{said}");
    assert_eq!(annotation(&world, "gpu").await, None);
    world.holders("gpu", ["b"]).await;
    let told = world.sluice_fails(&again);
    assert!(told.contains("`sluice holders gpu"), "{told}");
    world.finish().await;
}

#[tokio::test]
async fn a_release_without_a_controller_is_recorded_and_done_later() {
    let world = World::with_limit("cli-release-alone", "gpu", 1).await;
    world.pod("a").slots("gpu").create().await;
    world.running("a").await;
    world.kill_controllers();
    let release = "release gpu --holder pod/a --reason drill --force --wait-seconds 1";
    let told = world.sluice_fails(release);
    assert!(
        told.contains("no controller has processed")
            && told.contains("kubectl annotate climit/gpu"),
        "{told}"
    );
    assert!(annotation(&world, "gpu").await.is_some());
    world.start_controller();
    world.ready().await;
    world.holders("gpu", []).await;
    world.finish().await;
}
