//! Tests `sluice release`: the release is recorded, and the holder is not counted again.

use sluice::api::names;

use super::json as shown;
use crate::support::{Fixture, PodFacts as _};

async fn annotation(fixture: &Fixture, limit: &str) -> Option<String> {
    let limit = fixture.limit_now(limit).await;
    let annotations = limit.object().metadata.annotations.clone();
    annotations.and_then(|it| it.get(names::RELEASE).cloned())
}

#[tokio::test]
async fn a_running_holder_is_released_and_not_counted_again() {
    let fixture = Fixture::with_limit("cli-release", "gpu", 1).await;
    let a = fixture.pod("a").slots("gpu").create().await;
    fixture.running("a").await;
    fixture.pod("b").slots("gpu").create().await;

    let release = "release gpu --holder a --reason 'ticket 4711'";
    let told = fixture.sluice_fails(release);
    assert!(
        told.contains("nothing was released") && told.contains("Running"),
        "{told}"
    );
    assert_eq!(annotation(&fixture, "gpu").await, None);

    let said = fixture.sluice(&format!("{release} --force"));
    assert!(said.contains("are free"), "{said}");
    assert!(
        said.contains("the pod has not terminated. Its uid stays"),
        "{said}"
    );
    fixture.granted("b").await;
    fixture.holders("gpu", ["b"]).await;
    assert_eq!(annotation(&fixture, "gpu").await.as_deref(), Some(a.id()));
    let note = fixture.event("gpu", "ReleaseRequested").await;
    assert!(
        note.contains("ticket 4711") && note.contains("1 slot since"),
        "{note}"
    );
    fixture.event("gpu", "ForcedRelease").await;
    let why = shown(&fixture, "why a");
    assert!(
        why["message"]
            .as_str()
            .unwrap()
            .contains("an operator released its slots"),
        "{why}"
    );

    // After the pod has ended, the same command removes its uid from the limit's annotation.
    fixture.end("a").await;
    fixture.succeeded("a").await;
    let again = format!("release gpu --holder {} --reason done --force", a.id());
    let said = fixture.sluice(&again);
    assert!(said.contains("no longer holds any slots"), "{said}");
    assert_eq!(annotation(&fixture, "gpu").await, None);
    fixture.holders("gpu", ["b"]).await;
    let told = fixture.sluice_fails(&again);
    assert!(told.contains("`sluice holders gpu"), "{told}");
    fixture.finish().await;
}

#[tokio::test]
async fn a_release_without_a_controller_is_recorded_and_done_later() {
    let fixture = Fixture::with_limit("cli-release-alone", "gpu", 1).await;
    fixture.pod("a").slots("gpu").create().await;
    fixture.running("a").await;
    fixture.kill_controllers();
    let release = "release gpu --holder pod/a --reason drill --force --wait-seconds 1";
    let told = fixture.sluice_fails(release);
    assert!(
        told.contains("no controller has processed")
            && told.contains("kubectl annotate climit/gpu"),
        "{told}"
    );
    assert!(annotation(&fixture, "gpu").await.is_some());
    fixture.start_controller();
    fixture.ready().await;
    fixture.holders("gpu", []).await;
    fixture.finish().await;
}
