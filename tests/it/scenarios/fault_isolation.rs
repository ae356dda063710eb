//! Tests that routine failures of one tenant or server do not affect anything else.

use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use serde_json::json;

use crate::support::{Fault, Fixture, PodFacts as _, TestNamespace};

/// Maximum total size of an object's annotations, including their keys.
const ANNOTATION_BYTES_MAX: usize = 256 * 1024;
/// Number of unpatchable pods: more than a recount patches concurrently to raise their attempt numbers.
const FULL_PODS: usize = 20;

/// Creates a pod that requests a slot of `own`, and whose annotations are at the size limit.
async fn full_pod(namespace: &TestNamespace, name: &str) {
    let taken = "sluice.dev/slots".len() + "own".len() + "pad".len();
    let pad = "x".repeat(ANNOTATION_BYTES_MAX - taken);
    let pod = namespace.pod(name).slots("own").annotation("pad", &pad);
    pod.create().await;
}

#[tokio::test]
async fn continuously_edited_limit_still_grants() {
    let fixture = Fixture::new("edited").await;
    for number in 0..60 {
        fixture
            .pod(&format!("p{number}"))
            .slots("gpu")
            .create()
            .await;
    }
    fixture.create_limit("gpu", json!({"slots": 3})).await;
    let slots = AtomicI32::new(3);
    fixture
        .wait_for("a grant between two edits", async || {
            let next = 7 - slots.load(Ordering::Relaxed);
            slots.store(next, Ordering::Relaxed);
            fixture.edit_limit("gpu", json!({"slots": next})).await;
            !fixture.get_active_pods().await.is_empty()
        })
        .await;
    fixture.finish().await;
}

#[tokio::test]
async fn clock_skew_does_not_time_out_pods() {
    let fixture = Fixture::builder("clock")
        .fault(Fault::ClockAheadSeconds(7_200))
        .start()
        .await;
    fixture.create_ready_limit("gpu", 1).await;
    fixture.create_granted_pod("holder", "gpu").await;
    let pod = |name, time| fixture.pod(name).slots("gpu").waits_at_most(time);
    pod("patient", "1h").create().await;
    pod("impatient", "3s").create().await;
    fixture.wait_for_failed("impatient").await;
    fixture.terminate_pod("holder").await;
    fixture.wait_for_granted("patient").await;
    fixture.finish().await;
}

mod long {
    use super::*;

    mod timed {
        use super::*;
        use crate::support::machine;

        #[tokio::test]
        async fn unpatchable_pods_block_no_limit() {
            let _machine = machine::reserve().await;
            let fixture = Fixture::builder("unpatchable").namespaces(2).start().await;
            let (tenant, other) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
            let names: Vec<String> = (0..FULL_PODS)
                .map(|number| format!("full{number}"))
                .collect();
            for name in &names {
                full_pod(tenant, name).await;
            }
            tenant.pod("ordinary").slots("own").create().await;
            other.pod("a").slots("gpu").create().await;
            // A recount raises only the attempts of pods that predate its list, which may be the leader's first.
            fixture.restart_controller().await;
            tenant.create_limit("own", json!({"slots": 1})).await;
            tenant
                .wait_for_limit("own", "being fenced", |it| it.status()["batch"].is_string())
                .await;
            other.create_limit("gpu", json!({"slots": 1})).await;
            let is_granted = async |namespace: &TestNamespace, name: &str| {
                !namespace.get_pod(name).await.is_gated()
            };
            other
                .wait_at_most(
                    Duration::from_secs(5),
                    "a grant in the other namespace",
                    async || is_granted(other, "a").await,
                )
                .await;
            tenant
                .wait_at_most(
                    Duration::from_secs(15),
                    "a grant despite unpatchable pods",
                    async || is_granted(tenant, "ordinary").await,
                )
                .await;
            for name in &names {
                tenant.delete_pod(name).await;
            }
            fixture.finish().await;
        }
    }
}
