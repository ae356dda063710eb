//! Tests that `why` and `check` report a holder that no scheduler places or rejects.

use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::support::{Fixture, run_to_exit};

const LONG_AGO: &str = "2026-01-01T00:00:00Z";

mod long {
    use super::*;

    #[tokio::test]
    async fn holder_without_a_node_is_reported_once_it_is_overdue() {
        let fixture = Fixture::with_limit("no-node", "gpu", 2).await;
        let mut pod = fixture.pod("unplaced").slots("gpu").template();
        (pod["apiVersion"], pod["kind"]) = ("v1".into(), "Pod".into());
        pod["metadata"]["name"] = "unplaced".into();
        pod["spec"]["schedulerName"] = "absent".into();
        fixture.apply_json(pod).await;
        fixture.pod("placed").slots("gpu").create().await;
        fixture.wait_for_granted("unplaced").await;
        fixture.wait_for_running("placed").await;
        fixture.pod("next").slots("gpu").create().await;
        fixture.wait_for_queue_length("gpu", 1).await;

        let output = |line: &str| run_to_exit(&mut fixture.sluice_command(line)).to_string();
        let check = output("check");
        assert!(!check.contains("cannot be scheduled"), "{check}");

        // Backdates both grants and the pod, instead of waiting for 15 minutes.
        fixture.kill_controllers();
        let mut leases = fixture.get_limit("gpu").await.status()["leases"].clone();
        for lease in leases.as_array_mut().unwrap() {
            lease["grantedAt"] = LONG_AGO.into();
        }
        fixture.forge_leases("gpu", leases).await;
        let gated = json!({"type": "PodScheduled", "status": "False", "reason": "SchedulingGated",
        "lastTransitionTime": LONG_AGO});
        let status = Patch::Merge(json!({"status": {"conditions": [gated]}}));
        let (pods, params) = (fixture.pods(), PatchParams::default());
        pods.patch_status("unplaced", &params, &status)
            .await
            .unwrap();

        for line in ["why next", "why unplaced", "why climit/gpu", "check"] {
            let text = output(line);
            let reports = text.matches("cannot be scheduled (no scheduler has placed it");
            assert_eq!(reports.count(), 1, "{line}: {text}");
        }
    }
}
