//! Tests `sluice release`: the release is recorded, and the holder is not counted again.

use sluice::api::names;

use super::output_json;
use crate::support::{Fixture, PodFacts as _};

async fn annotation(fixture: &Fixture, limit: &str) -> Option<String> {
    let limit = fixture.get_limit(limit).await;
    let annotations = limit.object().metadata.annotations.clone();
    annotations.and_then(|it| it.get(names::RELEASE).cloned())
}

#[tokio::test]
async fn running_holder_is_released_and_not_counted_again() {
    let fixture = Fixture::with_limit("cli-release", "gpu", 1).await;
    let a = fixture.pod("a").slots("gpu").create().await;
    fixture.wait_for_running("a").await;
    fixture.pod("b").slots("gpu").create().await;

    let release = "release gpu --holder a --reason 'ticket 4711'";
    let stderr = fixture.assert_sluice_fails(release);
    assert!(
        stderr.contains("nothing was released") && stderr.contains("Running"),
        "{stderr}"
    );
    assert_eq!(annotation(&fixture, "gpu").await, None);

    let stdout = fixture.run_sluice(&format!("{release} --force"));
    assert!(stdout.contains("are free"), "{stdout}");
    assert!(
        stdout.contains("the pod has not terminated. Its uid stays"),
        "{stdout}"
    );
    fixture.wait_for_running("b").await;
    fixture.wait_for_holders("gpu", ["b"]).await;
    let released = fixture.wait_for_running("a").await;
    assert_eq!(released.metadata.deletion_timestamp, None);
    assert_eq!(annotation(&fixture, "gpu").await.as_deref(), Some(a.id()));
    let note = fixture.wait_for_event("gpu", "ReleaseRequested").await;
    assert!(
        note.contains("ticket 4711") && note.contains("1 slot since"),
        "{note}"
    );
    fixture.wait_for_event("gpu", "ForcedRelease").await;
    let why = output_json(&fixture, "why a");
    assert!(
        why["message"]
            .as_str()
            .unwrap()
            .contains("an administrator released its slots"),
        "{why}"
    );

    // After the pod has terminated, the same command removes its uid from the limit's annotation.
    fixture.terminate_pod("a").await;
    fixture.wait_for_succeeded("a").await;
    let again = format!("release gpu --holder {} --reason done --force", a.id());
    let stdout = fixture.run_sluice(&again);
    assert!(stdout.contains("no longer holds any slots"), "{stdout}");
    assert_eq!(annotation(&fixture, "gpu").await, None);
    fixture.wait_for_holders("gpu", ["b"]).await;
    let stderr = fixture.assert_sluice_fails(&again);
    assert!(stderr.contains("`sluice holders gpu"), "{stderr}");
    fixture.finish().await;
}

#[tokio::test]
async fn release_without_a_controller_is_applied_later() {
    let fixture = Fixture::with_limit("cli-release-alone", "gpu", 1).await;
    fixture.pod("a").slots("gpu").create().await;
    fixture.wait_for_running("a").await;
    fixture.kill_controllers();
    let release = "release gpu --holder pod/a --reason drill --force --wait-seconds 1";
    let stderr = fixture.assert_sluice_fails(release);
    assert!(
        stderr.contains("no controller has processed")
            && stderr.contains("remove its uid from that annotation"),
        "{stderr}"
    );
    assert!(annotation(&fixture, "gpu").await.is_some());
    fixture.start_controller();
    fixture.wait_for_controllers().await;
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}
