//! Part (h): the time from the release of a holder until `acquire` has returned for the next one, compared with a bare
//! patch of a claim.

use std::time::{Duration, Instant};

use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::json;
use sluice::api::{ClaimSlots, SlotClaim, SlotClaimSpec};
use sluice::client::Slots;
use tokio::sync::mpsc;

use super::Result;
use super::cluster::{BenchCluster, LIMIT};
use super::controller::Controller;
use super::report::{Goal, Report, median, milliseconds};
use super::sdk::connect;

/// Handoffs measured at each size.
const HANDOFFS: usize = 100;
/// Requests that wait at any time.
const WAITERS: usize = 5;

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    for (slots, goal) in [(10, 5.0), (100, 7.0)] {
        let (gap, bare) = handoffs(cluster, slots).await?;
        let mut report = report.about(format!("(h) handoff at {slots} slots"));
        report.note(", p50", gap, "ms");
        report.note(": a bare patch, p50", bare, "ms");
        report.add(": ratio", gap / bare, "", Goal::AtMost(goal));
    }
    Ok(())
}

/// Medians, in milliseconds, of a handoff and of a bare patch, measured alternately.
async fn handoffs(cluster: &BenchCluster, slots: usize) -> Result<(f64, f64)> {
    let (controller, namespace) = Controller::with_limit(cluster, "claim-handoff", slots).await?;
    let bare = Bare::set(cluster, &namespace).await?;
    let sdk = connect(cluster, &namespace).await?;
    let mut holders = Vec::new();
    for _ in 0..slots {
        holders.push(sdk.concurrency([LIMIT]).acquire().await?);
    }
    let (granted, mut grants) = mpsc::unbounded_channel::<Result<(Slots, Instant)>>();
    let wait = || {
        let (request, granted) = (sdk.concurrency([LIMIT]), granted.clone());
        tokio::spawn(async move {
            let acquired = request.acquire().await.map_err(super::Error::from);
            let _ = granted.send(acquired.map(|slots| (slots, Instant::now())));
        });
    };
    (0..WAITERS).for_each(|_| wait());
    cluster
        .wait_for_limit(&namespace, "to have its waiters", |status| {
            status["waiting"].as_u64() >= Some(WAITERS as u64 - 1)
        })
        .await?;
    let (mut gaps, mut patches) = (Vec::new(), Vec::new());
    for _ in 0..HANDOFFS {
        let holder = holders.pop().ok_or("there is no holder")?;
        let begun = Instant::now();
        holder.release().await?;
        let (next, at) = grants.recv().await.ok_or("no request is waiting")??;
        gaps.push(milliseconds(at.saturating_duration_since(begun)));
        holders.insert(0, next);
        patches.push(bare.patch().await?);
        wait();
    }
    drop(holders);
    for _ in 0..WAITERS {
        drop(grants.recv().await);
    }
    sdk.close(Duration::from_secs(20)).await;
    controller.kill().await?;
    Ok((median(gaps), median(patches)))
}

/// A claim in a namespace that no controller serves.
struct Bare {
    claims: Api<SlotClaim>,
}

impl Bare {
    async fn set(cluster: &BenchCluster, namespace: &str) -> Result<Self> {
        let claims = Api::namespaced(cluster.client.clone(), &format!("{namespace}-bare"));
        let namespaces: Api<k8s_openapi::api::core::v1::Namespace> =
            Api::all(cluster.client.clone());
        let manifest = json!({"metadata": {"name": format!("{namespace}-bare")}});
        namespaces
            .create(&PostParams::default(), &serde_json::from_value(manifest)?)
            .await?;
        let spec = SlotClaimSpec {
            slots: vec![ClaimSlots {
                limit: LIMIT.to_owned(),
                slots: 1,
                worker: None,
            }],
            ..SlotClaimSpec::default()
        };
        claims
            .create(&PostParams::default(), &SlotClaim::new("bare", spec))
            .await?;
        Ok(Self { claims })
    }

    async fn patch(&self) -> Result<f64> {
        let begun = Instant::now();
        let text = format!("{:?}", begun);
        let patch = json!({"metadata": {"annotations": {"bench": text}}});
        self.claims
            .patch("bare", &PatchParams::default(), &Patch::Merge(patch))
            .await?;
        Ok(milliseconds(begun.elapsed()))
    }
}
