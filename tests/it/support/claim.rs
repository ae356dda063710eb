//! Builders and accessors for claims, using raw API requests instead of the SDK.

use futures::{StreamExt as _, stream};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use sluice::api::{ClaimPhase, SlotClaim};

use super::LONG_TIMER_SECONDS;
use super::finish::TEARDOWN_CONCURRENCY;
use super::fixture::TestNamespace;

/// The minimum lease duration of a claim, in seconds.
pub(crate) const SHORT_LEASE_SECONDS: i32 = 15;

/// A builder for a claim.
pub(crate) struct ClaimBuilder<'a> {
    namespace: &'a TestNamespace,
    name: String,
    spec: Value,
}

impl ClaimBuilder<'_> {
    /// Requests slots of a limit.
    pub(crate) fn slots(self, limit: &str, slots: i32) -> Self {
        self.entry("slots", json!({"limit": limit, "slots": slots}))
    }

    /// Requests slots of one worker in a family.
    pub(crate) fn worker_slots(self, limit: &str, worker: &str, slots: i32) -> Self {
        self.entry(
            "slots",
            json!({"limit": limit, "slots": slots, "worker": worker}),
        )
    }

    /// Requests a lock.
    pub(crate) fn lock(self, lock: &str, mode: &str) -> Self {
        self.entry("locks", json!({"lock": lock, "mode": mode}))
    }

    fn entry(mut self, list: &str, entry: Value) -> Self {
        self.spec[list].as_array_mut().unwrap().push(entry);
        self
    }

    /// Sets any spec field.
    pub(crate) fn with(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.spec[field] = value.into();
        self
    }

    /// Uses the minimum lease duration.
    pub(crate) fn short_lease(self) -> Self {
        self.with("leaseDurationSeconds", SHORT_LEASE_SECONDS)
    }

    /// Creates the claim.
    pub(crate) async fn create(self) -> SlotClaim {
        let manifest = json!({
            "apiVersion": "sluice.dev/v1alpha1", "kind": "SlotClaim",
            "metadata": {"name": self.name}, "spec": self.spec,
        });
        let claim: SlotClaim = serde_json::from_value(manifest).unwrap();
        let name = self.name;
        let claims = self.namespace.claims();
        match claims.create(&PostParams::default(), &claim).await {
            Ok(claim) => claim,
            Err(error) => self
                .namespace
                .fail(&format!("claim {name} was rejected: {error}")),
        }
    }
}

impl TestNamespace {
    /// Returns a builder for a claim whose lease outlasts the test.
    pub(crate) fn claim(&self, name: &str) -> ClaimBuilder<'_> {
        ClaimBuilder {
            namespace: self,
            name: name.to_owned(),
            spec: json!({
                "holder": "a test", "user": "tester", "session": "one", "slots": [], "locks": [],
                "leaseDurationSeconds": LONG_TIMER_SECONDS,
            }),
        }
    }

    /// Returns the claim API for this namespace.
    pub(crate) fn claims(&self) -> Api<SlotClaim> {
        self.api()
    }

    /// Lists all claims.
    pub(crate) async fn list_claims(&self) -> Vec<SlotClaim> {
        let all = self.claims().list(&ListParams::default()).await;
        all.unwrap().items
    }

    /// Reads a claim, which must exist.
    pub(crate) async fn get_claim(&self, name: &str) -> SlotClaim {
        match self.claims().get(name).await {
            Ok(claim) => claim,
            Err(error) => self.fail(&format!("cannot read claim {name}: {error}")),
        }
    }

    /// Waits until a claim is in this phase.
    pub(crate) async fn wait_for_claim_phase(&self, name: &str, phase: ClaimPhase) -> SlotClaim {
        self.wait_for(&format!("claim {name}: {phase:?}"), async || {
            let claim = self.claims().get_opt(name).await.unwrap();
            claim.is_some_and(|it| phase_of(&it) == phase)
        })
        .await;
        self.get_claim(name).await
    }

    /// Waits until a claim is granted.
    pub(crate) async fn wait_for_claim_granted(&self, name: &str) -> SlotClaim {
        self.wait_for_claim_phase(name, ClaimPhase::Granted).await
    }

    /// Waits until there is no claim of that name.
    pub(crate) async fn wait_for_claim_deleted(&self, name: &str) {
        self.wait_for(&format!("claim {name} to be gone"), async || {
            self.claims().get_opt(name).await.unwrap().is_none()
        })
        .await;
    }

    /// Asserts that a claim is pending.
    pub(crate) async fn assert_claim_pending(&self, name: &str) {
        let phase = phase_of(&self.get_claim(name).await);
        if phase != ClaimPhase::Pending {
            self.fail(&format!(
                "expected claim {name} to be pending, but it is {phase:?}"
            ));
        }
    }

    /// Renews a claim as its holder does; returns whether the server accepted it.
    pub(crate) async fn renew_claim(&self, name: &str, seq: i64) -> bool {
        self.patch_claim(name, json!({"renew": {"seq": seq}})).await
    }

    /// Releases a claim as its holder does.
    pub(crate) async fn release_claim(&self, name: &str) {
        if !self.patch_claim(name, json!({"release": true})).await {
            self.fail(&format!("claim {name} could not be released"));
        }
    }

    async fn patch_claim(&self, name: &str, spec: Value) -> bool {
        let params = PatchParams::default();
        let patch = Patch::Merge(json!({"spec": spec}));
        self.claims().patch(name, &params, &patch).await.is_ok()
    }

    /// Deletes a claim, as its holder never does.
    pub(crate) async fn delete_claim(&self, name: &str) {
        let deleted = self.claims().delete(name, &DeleteParams::default()).await;
        deleted.unwrap();
    }

    /// Releases all claims that are not in a final phase, and returns whether there were any.
    pub(super) async fn release_claims(&self) -> bool {
        let mut live = self.list_claims().await;
        live.retain(|claim| !phase_of(claim).is_final());
        let held = live.iter().filter(|claim| !claim.spec.release);
        let ends = stream::iter(held).for_each_concurrent(TEARDOWN_CONCURRENCY, async |claim| {
            // A rejected release is retried in the next round.
            let release = json!({"release": true});
            self.patch_claim(&claim.name_any(), release).await;
        });
        ends.await;
        !live.is_empty()
    }
}

/// Returns a claim's phase.
pub(crate) fn phase_of(claim: &SlotClaim) -> ClaimPhase {
    claim.status.as_ref().map(|it| it.phase).unwrap_or_default()
}

/// Returns the reason for a claim's phase.
pub(crate) fn reason_of(claim: &SlotClaim) -> &str {
    claim.status.as_ref().map_or("", |it| it.reason.as_str())
}

/// Returns a claim's fencing tokens, by key.
pub(crate) fn tokens_of(claim: &SlotClaim) -> Vec<(String, i64)> {
    let grants = claim.status.iter().flat_map(|it| &it.grants);
    grants.map(|it| (it.key.clone(), it.token)).collect()
}
