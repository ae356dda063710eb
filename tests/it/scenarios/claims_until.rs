//! Tests `spec.renew.until` against the real schema. `ledger/tests/holds.rs` covers the timing.

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::json;

use crate::support::{Fixture, reason_of};

#[tokio::test]
async fn hold_gets_a_day_and_its_deletion_shortens_the_linger_time() {
    let fixture = Fixture::with_limit("until", "gpu", 2).await;
    let end = format!("{:.0}", Timestamp::now() + SignedDuration::from_mins(10));
    let mut uids = Vec::new();
    for (name, until) in [("valid", end.as_str()), ("invalid", "2026-13-45T99:00:00Z")] {
        let request = fixture.claim(name).slots("gpu", 1);
        let request = request.with("leaseDurationSeconds", 86_400);
        request
            .with("renew", json!({"until": until}))
            .create()
            .await;
        let claim = fixture.wait_for_claim_granted(name).await;
        uids.extend(claim.metadata.uid.clone());
        assert_eq!(reason_of(&claim), "Hold");
        assert_eq!(claim.status.unwrap().lease_duration_seconds, Some(86_400));
    }
    let table = fixture.run_kubectl("get sclaim valid");
    assert!(table.contains("UNTIL") && table.contains(&end), "{table}");
    let linger = |name: &str| {
        let path = format!("{{.status.leases[?(@.name==\"{name}\")].lingerSeconds}}");
        let text = fixture.run_kubectl(&format!("get climit gpu -o jsonpath='{path}'"));
        text.trim().parse::<u32>().unwrap()
    };
    fixture.delete_claim("invalid").await;
    fixture.delete_claim("valid").await;
    let is_shortened = async || (540..=602).contains(&linger("valid"));
    fixture
        .wait_for("a shorter linger time", is_shortened)
        .await;
    assert!(linger("invalid") > 86_400);
    let uids = uids.join(",");
    fixture.run_kubectl(&format!("annotate climit gpu sluice.dev/release={uids}"));
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}
