//! Tests `sluice hold` against a version that predates holds: its CRDs, its controller, and a
//! rollback while a hold is granted.
//!
//! `tests/testenv/rollback 55de5199` builds that version and runs this test.

use std::process::Command;

use serde_json::json;
use sluice_checker::{Invariant, Kind, ObjectRef};

use super::{Fleet, earlier_folder};
use crate::chart::claims::claim;
use crate::chart::helm::{RELEASE, chart};
use crate::support::{Fixture, Output, dry_run, phase_of, run_to_exit};

#[tokio::test]
#[ignore = "needs an earlier version; tests/testenv/rollback runs it"]
async fn holds_from_an_earlier_version_and_back() {
    let mut fleet = Fleet::install(&earlier_folder()).await;
    let new = fleet.release.program().await.0;
    let old = new.clone().by(&fleet.earlier);
    fleet.start(&old).await;
    fleet.release.fixture.create_ready_limit("staging", 1).await;
    let capped = json!({"slots": 1, "leaseDurationSeconds": 7_200});
    fleet
        .release
        .fixture
        .create_ready_limit_with("capped", capped)
        .await;
    holds_fail(&fleet.release.fixture, "CRDs do not support holds").await;

    let reuse = "--reset-then-reuse-values";
    fleet.helm(&["upgrade", RELEASE, &chart(), reuse]).await;
    wait_for_crd_with_end_times(&fleet.release.fixture, true).await;
    holds_fail(&fleet.release.fixture, "controller does not support holds").await;

    fleet.replace(&new).await;
    fleet
        .release
        .fixture
        .run_sluice("hold staging --for 4h --id demo");
    fleet.helm(&["rollback", RELEASE]).await;
    wait_for_crd_with_end_times(&fleet.release.fixture, false).await;
    fleet.replace(&old).await;

    let fixture = &fleet.release.fixture;
    let error = fixture.assert_sluice_fails("hold claim/demo --for 5h");
    assert!(error.contains("CRDs do not support holds"), "{error}");
    fixture.wait_for_holders("staging", ["demo"]).await;
    let mut release = Command::new(&fleet.earlier);
    release
        .args(["release", "claim/demo", "-n", fixture.namespace()])
        .env("KUBECONFIG", fixture.plane().kubeconfig());
    let Output { code, stderr, .. } = run_to_exit(&mut release);
    assert_eq!(code, Some(0), "{stderr}");
    fixture.wait_for_holders("staging", []).await;
    // The old CRD stores the released claim without `until`, which no other write may remove.
    let pruned = ObjectRef::new(Kind::Claim, fixture.namespace(), "demo");
    fixture.assume(|it| it.except(Invariant::ClaimLife, pruned));
    fleet.release.fixture.finish().await;
}

/// The lease that an old controller grants is too short for the first hold, and reveals nothing for
/// the others.
async fn holds_fail(fixture: &Fixture, cause: &str) {
    for line in [
        "staging --for 4h",
        "staging --for 5m --id ci-7",
        "capped --for 1h",
    ] {
        let Output {
            code,
            stdout,
            stderr,
        } = run_to_exit(&mut fixture.sluice_command(&format!("hold {line}")));
        assert_eq!((code, stdout.as_str()), (Some(125), ""), "{line}: {stderr}");
        assert!(stderr.contains(cause), "{line}: {stderr}");
        let claims = fixture.list_claims().await;
        assert!(
            claims
                .iter()
                .all(|it| it.spec.release || phase_of(it).is_final())
        );
        fixture.wait_for_holders("staging", []).await;
        fixture.wait_for_holders("capped", []).await;
    }
}

/// Waits until the API server has loaded the CRD that stores `until`, or the one that prunes it.
async fn wait_for_crd_with_end_times(fixture: &Fixture, expected: bool) {
    let spec = json!({"slots": [{"limit": "probe"}], "renew": {"until": "2030-01-01T00:00:00Z"}});
    let probe = claim("probe", spec);
    fixture
        .wait_for("the CRDs to be loaded", async || {
            let stored = fixture.claims().create(&dry_run(), &probe).await;
            stored.is_ok_and(|it| it.spec.is_hold() == expected)
        })
        .await;
}
