//! Simulated users that create, edit, delete and replace pods, and modify limits.
//!
//! Their requests bypass the proxies. The server is sometimes unreachable, so rejections and
//! timeouts are ignored. No admission policies are installed, so an edit to a waiting request
//! increments the attempt in the same write, as the policy would.

use std::time::Duration;

use fastrand::Rng;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use sluice::api::names;
use sluice_testenv::{EXIT_CODE, RUN_FOR, Result, STOP_AFTER};
use tokio::sync::RwLock;
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::{
    self, FAMILY, Fixture, LIMITS, POISON, PROOF, RATED, RECREATED, SLOTS_MAX, TOOL,
};
use crate::random_request;
use crate::store::Timeline;

/// Target number of live pods, if the server accepts them fast enough.
const LIVE_PODS: usize = 100;
/// Number of terminated pods that users do not delete.
const ENDED_PODS: usize = 20;
/// Maximum number of pods created in one iteration.
const BURST: usize = 15;
/// The interval between iterations.
const INTERVAL: Duration = Duration::from_millis(200);
/// The interval between pod lists.
const LIST_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for one API request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// All users.
pub(crate) struct Users {
    fixture: Fixture,
    rng: Rng,
    created: usize,
    live: Vec<String>,
}

impl Users {
    pub(crate) fn new(fixture: Fixture, rng: Rng) -> Self {
        Self {
            fixture,
            rng,
            created: 0,
            live: Vec::new(),
        }
    }

    /// Runs until the future is dropped. Users send nothing while `timeline` is locked for writing.
    pub(crate) async fn run(mut self, timeline: &RwLock<Timeline>) -> Result<()> {
        let mut refreshed = Instant::now();
        loop {
            {
                let _busy = timeline.read().await;
                if refreshed.elapsed() >= LIST_INTERVAL {
                    self.refresh().await;
                    refreshed = Instant::now();
                }
                for _ in 0..BURST.min(LIVE_PODS.saturating_sub(self.live.len())) {
                    self.create().await?;
                }
                self.random_action().await;
            }
            sleep(INTERVAL).await;
        }
    }

    async fn refresh(&mut self) {
        let Some(found) = try_request(self.fixture.small_pods()).await else {
            return;
        };
        let (ended, live): (Vec<Pod>, Vec<Pod>) = found
            .into_iter()
            .filter(|pod| !pod.name_any().starts_with(POISON))
            .partition(has_ended);
        self.live = live.iter().map(ResourceExt::name_any).collect();
        for pod in ended.iter().skip(ENDED_PODS) {
            self.delete(&pod.name_any(), &DeleteParams::default()).await;
        }
    }

    async fn create(&mut self) -> Result<()> {
        self.created = self.created.saturating_add(1);
        let name = format!("p{}", self.created);
        let rng = &mut self.rng;
        let random_request = PodRequest::draw(rng);
        let mut annotations = json!({
            (names::SLOTS): random_request.slots,
            (RUN_FOR): format!("{}ms", rng.u32(50..1_000)),
            (EXIT_CODE): if rng.bool() { "0" } else { "1" },
        });
        let mut optional = |one_in: u32, name: &str, value: String| {
            if rng.u32(..one_in) == 0 {
                annotations[name] = value.into();
            }
        };
        optional(4, names::IF_MISSING, "Ignore".to_owned());
        optional(5, STOP_AFTER, "700ms".to_owned());
        optional(10, names::TIMEOUT, "20s".to_owned());
        if rng.u32(..3) == 0 {
            annotations[names::LOCKS] = lock(rng).into();
        }
        if let Some(rates) = random_request.rates {
            annotations[names::RATE_LIMITS] = rates.into();
        }
        if annotations.get(names::TIMEOUT).is_some() && rng.bool() {
            annotations[names::ON_TIMEOUT] = "Fail".into();
        }
        let labels = json!({(names::WORKER): format!("w{}", rng.u32(..3))});
        let pod = fixture::pod(&name, &annotations, &labels)?;
        let pods = self.fixture.pods();
        // The pod may exist even if there was no response. The next list will include it.
        let created = try_request(pods.create(&PostParams::default(), &pod)).await;
        self.live.extend(created.map(|_| name));
        Ok(())
    }

    /// A user changes or deletes a random pod or limit.
    async fn random_action(&mut self) {
        let Some(pod) = self.rng.choice(&self.live).cloned() else {
            return;
        };
        let limit = LIMITS
            .get(self.rng.usize(..LIMITS.len()))
            .copied()
            .unwrap_or("gpu");
        match self.rng.u8(..24) {
            0 | 1 => self.delete(&pod, &DeleteParams::default()).await,
            2 => {
                let force = DeleteParams::default().grace_period(0);
                self.delete(&pod, &force).await;
            }
            3 => self.fail_like_pod_gc(&pod).await,
            4..=7 => self.edit(&pod).await,
            8 => {
                let slots = self.rng.i32(1..=SLOTS_MAX);
                self.edit_limit(limit, json!({"slots": slots})).await
            }
            9 => self.edit_limit(limit, json!({"mode": "Paused"})).await,
            10..=12 => {
                self.edit_limit(limit, json!({"mode": "Active", "slots": SLOTS_MAX}))
                    .await
            }
            13 => self.edit_limit("net", json!({"mode": "Disabled"})).await,
            14 | 15 => self.edit_limit("net", json!({"mode": "Active"})).await,
            16 => {
                let (limits, how) = (self.fixture.limits(), DeleteParams::default());
                try_request(limits.delete(RECREATED, &how)).await;
            }
            17..=19 => {
                let spec = fixture::spec_of(RECREATED);
                let _ = timeout(REQUEST_TIMEOUT, self.fixture.create_limit(RECREATED, spec)).await;
            }
            20 | 21 => {
                let decay = json!({"slots": self.rng.u32(2..9), "perSeconds": self.rng.u32(1..3)});
                let decay = if self.rng.u32(..4) == 0 {
                    Value::Null
                } else {
                    decay
                };
                self.edit_limit(RATED, json!({"decay": decay})).await;
            }
            22 => {
                let label =
                    json!({"metadata": {"labels": {"touched": self.rng.u32(..).to_string()}}});
                self.patch_limit(limit, &label).await;
            }
            _ => self.pause_or_resume_name().await,
        }
    }

    /// Pauses or resumes one of two names. With all its slots, the limit still fits every request.
    async fn pause_or_resume_name(&mut self) {
        let name = self.rng.u8(1..=2).to_string();
        let reason = self.rng.bool().then_some("broken");
        self.edit_limit(TOOL, json!({"pausedNames": {(name): reason}}))
            .await;
    }

    async fn delete(&self, pod: &str, how: &DeleteParams) {
        try_request(self.fixture.pods().delete(pod, how)).await;
    }

    async fn edit_limit(&self, limit: &str, spec: Value) {
        self.patch_limit(limit, &json!({"spec": spec})).await;
    }

    async fn patch_limit(&self, limit: &str, patch: &Value) {
        let (limits, patch) = (self.fixture.limits(), Patch::Merge(patch));
        try_request(limits.patch(limit, &PatchParams::default(), &patch)).await;
    }

    /// Changes the request of a waiting pod and raises its attempt, if the pod has not changed since it was read.
    async fn edit(&mut self, pod: &str) {
        let pods = self.fixture.pods();
        let Some(found) = try_request(pods.get(pod)).await else {
            return;
        };
        let attempt = match found.annotations().get(names::ATTEMPT) {
            None => Some(0_u64),
            Some(text) => text.parse().ok(),
        };
        let (Some(attempt), true) = (attempt, is_gated(&found)) else {
            return;
        };
        let random_request = PodRequest::draw(&mut self.rng);
        let patch = json!({"metadata": {
            "resourceVersion": found.resource_version(),
            "annotations": {
                (names::SLOTS): random_request.slots,
                (names::RATE_LIMITS): random_request.rates,
                (names::ATTEMPT): attempt.saturating_add(1).to_string(),
            },
        }});
        let patch = Patch::Merge(&patch);
        try_request(pods.patch(pod, &PatchParams::default(), &patch)).await;
    }

    /// Declares a running pod Failed without proof, as the garbage collector does when a node is gone. Pods whose slots need
    /// proof are skipped, because that proof would never arrive.
    async fn fail_like_pod_gc(&self, pod: &str) {
        let pods = self.fixture.pods();
        let Some(found) = try_request(pods.get(pod)).await else {
            return;
        };
        let bound = found
            .spec
            .as_ref()
            .is_some_and(|spec| spec.node_name.is_some());
        let needs_proof = found.finalizers().iter().any(|it| it == names::FINALIZER);
        if !bound || needs_proof || has_ended(&found) {
            return;
        }
        let patch = json!({"metadata": {"resourceVersion": found.resource_version()}, "status": {
            "phase": "Failed",
            "conditions": [{
                "type": "DisruptionTarget", "status": "True", "reason": "DeletionByPodGC",
                "message": "PodGC: node no longer exists", "lastTransitionTime": null,
            }],
        }});
        let patch = Patch::Strategic(&patch);
        try_request(pods.patch_status(pod, &PatchParams::default(), &patch)).await;
    }
}

/// Returns the response if it is successful and arrives in time. Users ignore errors.
async fn try_request<T>(request: impl Future<Output = kube::Result<T>>) -> Option<T> {
    timeout(REQUEST_TIMEOUT, request).await.ok()?.ok()
}

pub(crate) fn has_ended(pod: &Pod) -> bool {
    let phase = pod
        .status
        .as_ref()
        .and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

pub(crate) fn is_gated(pod: &Pod) -> bool {
    let gates = pod
        .spec
        .iter()
        .filter_map(|spec| spec.scheduling_gates.as_ref());
    gates.flatten().any(|gate| gate.name == names::GATE)
}

/// A pod's request.
struct PodRequest {
    /// Slots of one to three limits.
    slots: String,
    /// Rates, from limits in which the pod holds no slots.
    rates: Option<String>,
}

impl PodRequest {
    fn draw(rng: &mut Rng) -> Self {
        let slots = slots(rng);
        let takes = rng.u32(..5) == 0 && !slots.contains(RATED);
        let rates = takes.then(|| format!("{RATED}={}", rng.u32(1..4)));
        Self { slots, rates }
    }
}

fn slots(rng: &mut Rng) -> String {
    let mut entries = Vec::new();
    for _ in 0..rng.usize(1..4) {
        let random_request = match rng.u32(..14) {
            13 => RATED.to_owned(),
            12 => TOOL.to_owned(),
            0..3 => format!("gpu={}", rng.u32(1..3)),
            3..6 => format!("db={}", rng.u32(1..3)),
            6..8 => format!("net={}", rng.u32(1..3)),
            8 | 9 => RECREATED.to_owned(),
            10 => FAMILY.to_owned(),
            _ => PROOF.to_owned(),
        };
        entries.push(random_request);
    }
    entries.join(", ")
}

fn lock(rng: &mut Rng) -> String {
    let (name, is_exclusive) = random_request::lock(rng);
    let mode = if is_exclusive { "exclusive" } else { "shared" };
    format!("{name}:{mode}")
}
