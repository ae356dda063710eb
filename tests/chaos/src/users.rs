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
    self, COMES_AND_GOES, FAMILY, Fixture, LIMITS, POISON, PROOF, RATED, SLOTS_MAX, TOOL,
};
use crate::random_request;
use crate::store::Era;

/// The number of pods that have not ended, if the server accepts them fast enough.
const LIVE_PODS: usize = 100;
/// The number of ended pods that users do not delete.
const ENDED_PODS: usize = 20;
/// The most pods that are created in one round.
const BURST: usize = 15;
/// The time between two rounds of what users do.
const PAUSE: Duration = Duration::from_millis(200);
/// The time between two lists of the pods.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The longest time that users wait for an answer.
const PATIENCE: Duration = Duration::from_secs(5);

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

    /// Runs until it is dropped. Users send nothing while `world` is locked for writing.
    pub(crate) async fn live(mut self, world: &RwLock<Era>) -> Result<()> {
        let mut looked = Instant::now();
        loop {
            {
                let _busy = world.read().await;
                if looked.elapsed() >= LOOK_EVERY {
                    self.look().await;
                    looked = Instant::now();
                }
                for _ in 0..BURST.min(LIVE_PODS.saturating_sub(self.live.len())) {
                    self.create().await?;
                }
                self.meddle().await;
            }
            sleep(PAUSE).await;
        }
    }

    async fn look(&mut self) {
        let Some(found) = answered(self.fixture.small_pods()).await else {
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
        let random_request = Asked::draw(rng);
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
        // Without an answer the pod may exist all the same. The next list shows it.
        let created = answered(pods.create(&PostParams::default(), &pod)).await;
        self.live.extend(created.map(|_| name));
        Ok(())
    }

    /// A user changes or deletes a random pod or limit.
    async fn meddle(&mut self) {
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
                answered(limits.delete(COMES_AND_GOES, &how)).await;
            }
            17..=19 => {
                let spec = fixture::spec_of(COMES_AND_GOES);
                let _ = timeout(PATIENCE, self.fixture.create_limit(COMES_AND_GOES, spec)).await;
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
        answered(self.fixture.pods().delete(pod, how)).await;
    }

    async fn edit_limit(&self, limit: &str, spec: Value) {
        self.patch_limit(limit, &json!({"spec": spec})).await;
    }

    async fn patch_limit(&self, limit: &str, patch: &Value) {
        let (limits, patch) = (self.fixture.limits(), Patch::Merge(patch));
        answered(limits.patch(limit, &PatchParams::default(), &patch)).await;
    }

    /// Changes the request of a waiting pod and raises its attempt, if the pod has not changed since it was read.
    async fn edit(&mut self, pod: &str) {
        let pods = self.fixture.pods();
        let Some(found) = answered(pods.get(pod)).await else {
            return;
        };
        let attempt = match found.annotations().get(names::ATTEMPT) {
            None => Some(0_u64),
            Some(text) => text.parse().ok(),
        };
        let (Some(attempt), true) = (attempt, is_gated(&found)) else {
            return;
        };
        let random_request = Asked::draw(&mut self.rng);
        let patch = json!({"metadata": {
            "resourceVersion": found.resource_version(),
            "annotations": {
                (names::SLOTS): random_request.slots,
                (names::RATE_LIMITS): random_request.rates,
                (names::ATTEMPT): attempt.saturating_add(1).to_string(),
            },
        }});
        let patch = Patch::Merge(&patch);
        answered(pods.patch(pod, &PatchParams::default(), &patch)).await;
    }

    /// Declares a running pod Failed without proof, as the garbage collector does when a node is gone. Pods whose slots need
    /// proof are left out, because that proof would never come.
    async fn fail_like_pod_gc(&self, pod: &str) {
        let pods = self.fixture.pods();
        let Some(found) = answered(pods.get(pod)).await else {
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
        answered(pods.patch_status(pod, &PatchParams::default(), &patch)).await;
    }
}

/// The server's answer, if it comes in time and is no error. Users do not ask for the reason.
async fn answered<T>(request: impl Future<Output = kube::Result<T>>) -> Option<T> {
    timeout(PATIENCE, request).await.ok()?.ok()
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

/// What a pod asks for.
struct Asked {
    /// Slots of one to three limits.
    slots: String,
    /// Rates, of limits of which the pod holds no slots.
    rates: Option<String>,
}

impl Asked {
    fn draw(rng: &mut Rng) -> Self {
        let slots = slots(rng);
        let takes = rng.u32(..5) == 0 && !slots.contains(RATED);
        let rates = takes.then(|| format!("{RATED}={}", rng.u32(1..4)));
        Self { slots, rates }
    }
}

fn slots(rng: &mut Rng) -> String {
    let mut wishes = Vec::new();
    for _ in 0..rng.usize(1..4) {
        let random_request = match rng.u32(..14) {
            13 => RATED.to_owned(),
            12 => TOOL.to_owned(),
            0..3 => format!("gpu={}", rng.u32(1..3)),
            3..6 => format!("db={}", rng.u32(1..3)),
            6..8 => format!("net={}", rng.u32(1..3)),
            8 | 9 => COMES_AND_GOES.to_owned(),
            10 => FAMILY.to_owned(),
            _ => PROOF.to_owned(),
        };
        wishes.push(random_request);
    }
    wishes.join(", ")
}

fn lock(rng: &mut Rng) -> String {
    let (name, is_exclusive) = random_request::lock(rng);
    let mode = if is_exclusive { "exclusive" } else { "shared" };
    format!("{name}:{mode}")
}
