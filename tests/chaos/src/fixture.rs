//! The fixture for a round: a namespace with limits, locks, a family and poison objects.
//!
//! A poison object is one that the API server accepts but no controller can parse. Poison objects
//! exist for the whole round and must not affect anything else.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams,
};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use sluice::api::{ConcurrencyLimit, Lock, SlotClaim, names};
use sluice_testenv::{Error, RUN_FOR, Result};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The final capacity of every limit, so that every request fits. No pod requests more.
pub(crate) const SLOTS_MAX: i32 = 8;
/// A long round leaves too many waiting claims to release them one at a time.
const CONCURRENT_RELEASES: usize = 16;
/// The limit that users delete and create again. It has named slots.
pub(crate) const RECREATED: &str = "come";
/// The name of the family. It has named slots.
pub(crate) const FAMILY: &str = "build";
/// The limit whose slots are freed only with proof.
pub(crate) const PROOF: &str = "proof";
/// The limit that few pods request, so that claims are granted quickly. It has named slots.
pub(crate) const TOOL: &str = "tool";
/// The rate limit.
pub(crate) const RATED: &str = "api";
/// Limits whose spec users change.
pub(crate) const LIMITS: [&str; 7] = ["gpu", "db", "net", RECREATED, PROOF, TOOL, RATED];
pub(crate) const LOCKS: [&str; 2] = ["door", "schema"];
/// The limit for the SDK clients. Few others use it, so these clients can reuse their claims.
pub(crate) const CALLS: &str = "calls";
/// The name prefix of all poison objects.
pub(crate) const POISON: &str = "poison";
/// The pod that requests the limit with the unparsable status.
const POISON_WAITER: &str = "poison-limit";
/// A pod that requests the same limit, with a timeout of one hour.
const LONG_WAITER: &str = "poison-patient";
/// The tenant whose pods reject every patch, and its limit.
const FULL: &str = "poison-full";
/// Number of pods of this tenant: more than the attempts that recounts may raise concurrently.
const FULL_PODS: usize = 20;
/// Maximum total size of an object's annotations, including their names, in bytes.
const ANNOTATION_BYTES_MAX: usize = 256 * 1024;
/// How long to retry an operation that must succeed.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// The namespace and an admin client.
#[derive(Clone)]
pub(crate) struct Fixture {
    pub(crate) client: Client,
    pub(crate) namespace: String,
}

impl Fixture {
    pub(crate) fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Lists all pods except those of the [`FULL`] tenant, which total 5 MB.
    pub(crate) async fn small_pods(&self) -> kube::Result<Vec<Pod>> {
        let small = ListParams::default().labels(&format!("!{FULL}"));
        Ok(self.pods().list(&small).await?.items)
    }

    pub(crate) fn limits(&self) -> Api<DynamicObject> {
        let resource = ApiResource::erase::<ConcurrencyLimit>(&());
        Api::namespaced_with(self.client.clone(), &self.namespace, &resource)
    }

    pub(crate) fn locks(&self) -> Api<DynamicObject> {
        let resource = ApiResource::erase::<Lock>(&());
        Api::namespaced_with(self.client.clone(), &self.namespace, &resource)
    }

    pub(crate) fn claims(&self) -> Api<DynamicObject> {
        let resource = ApiResource::erase::<SlotClaim>(&());
        Api::namespaced_with(self.client.clone(), &self.namespace, &resource)
    }

    /// Creates all limits and locks.
    pub(crate) async fn create_limits(&self) -> Result<()> {
        for (name, spec) in limits() {
            self.create_limit(name, spec).await?;
        }
        for name in LOCKS {
            let lock = DynamicObject::new(name, &ApiResource::erase::<Lock>(&()))
                .data(json!({"spec": {"settleSeconds": 1}}));
            let created = self.locks().create(&PostParams::default(), &lock).await;
            created.map_err(Error::request(format!("create lock {name}")))?;
        }
        Ok(())
    }

    pub(crate) async fn create_limit(&self, name: &str, spec: Value) -> Result<()> {
        let created = self.try_to_create_limit(name, &json!({"spec": spec})).await;
        created.map_err(Error::request(format!("create limit {name}")))
    }

    async fn try_to_create_limit(&self, name: &str, content: &Value) -> kube::Result<()> {
        let resource = ApiResource::erase::<ConcurrencyLimit>(&());
        let limit = DynamicObject::new(name, &resource).data(content.clone());
        let created = self.limits().create(&PostParams::default(), &limit).await;
        created.map(drop)
    }

    /// Waits until a controller has fenced the poison limit, then writes a status that no controller can parse. Returns
    /// the revision of that write.
    pub(crate) async fn poison_limit(&self) -> Result<i64> {
        let recounted = async {
            let is_fenced = |it: DynamicObject| it.data["status"]["fenced"] == json!(true);
            while !self.limits().get(POISON).await.is_ok_and(is_fenced) {
                sleep(POLL).await;
            }
        };
        let recounted = timeout(TIMEOUT, recounted).await;
        recounted.map_err(|_| timed_out("wait for a controller to recount the poison limit"))?;
        let unparsable = json!({"metadata": {"annotations": {(names::RELEASE): "☃,, nobody"}}, "status": {"schema": 99}});
        let patched = self
            .limits()
            .patch_status(POISON, &PatchParams::default(), &Patch::Merge(&unparsable))
            .await
            .map_err(Error::request("write an unparsable status"))?;
        let version = patched.resource_version().unwrap_or_default();
        let revision = version.parse();
        revision.map_err(|error| Error::because(format!("read resourceVersion {version:?}"), error))
    }

    /// Creates the poison pods. Some of them request the poison limit.
    pub(crate) async fn poison_pods(&self) -> Result<()> {
        for (name, annotations) in poison() {
            let pod = pod(name, &annotations, &json!({}))?;
            let created = self.pods().create(&PostParams::default(), &pod).await;
            created.map_err(Error::request(format!("create pod {name}")))?;
        }
        Ok(())
    }

    /// Creates pods whose annotations are at the size limit, and then the limit that they are waiting for. That limit's
    /// recount must raise their attempts, but cannot.
    pub(crate) async fn full_tenant(&self) -> Result<()> {
        let taken = names::SLOTS.len() + FULL.len() + "pad".len();
        let pad = "x".repeat(ANNOTATION_BYTES_MAX - taken);
        let annotations = json!({(names::SLOTS): FULL, "pad": pad});
        for number in 0..FULL_PODS {
            let name = format!("{FULL}-{number}");
            let pod = pod(&name, &annotations, &json!({(FULL): ""}))?;
            let created = self.pods().create(&PostParams::default(), &pod).await;
            created.map_err(Error::request(format!("create pod {name}")))?;
        }
        self.create_limit(FULL, json!({"slots": 1, "settleSeconds": 1}))
            .await
    }

    /// Deletes a limit, creates a pod that waits for it, and creates the limit again.
    pub(crate) async fn replace_limit(&self) -> Result<()> {
        retry("delete the limit", async || {
            let limits = self.limits();
            let how = DeleteParams::default();
            ignore_not_found(limits.delete(RECREATED, &how).await)
        })
        .await?;
        let annotations = json!({(names::SLOTS): RECREATED, (RUN_FOR): "50ms"});
        let pod = pod("beside-tenant", &annotations, &json!({}))?;
        retry("create a pod that waits for the limit", async || {
            let created = self.pods().create(&PostParams::default(), &pod).await;
            created.map(drop)
        })
        .await?;
        sleep(Duration::from_secs(1)).await;
        self.create_limit(RECREATED, spec_of(RECREATED)).await
    }

    /// Deletes the pods of the [`FULL`] tenant. Until then, they must not block other requests.
    pub(crate) async fn end_full_tenant(&self) -> Result<()> {
        retry("delete the pods that reject every patch", async || {
            for number in 0..FULL_PODS {
                let name = format!("{FULL}-{number}");
                ignore_not_found(self.pods().delete(&name, &DeleteParams::default()).await)?;
            }
            Ok(())
        })
        .await
    }

    /// Returns `true` if the pod with the one-hour timeout has already failed.
    pub(crate) async fn long_waiter_failed(&self) -> bool {
        let found = self.pods().get(LONG_WAITER).await;
        found.is_ok_and(|pod| crate::users::has_ended(&pod))
    }

    /// Removes everything that prevents grants. Every limit exists, is active and has full capacity. Waiting claims are
    /// released, because their clients have exited. Granted claims are left to expire.
    pub(crate) async fn unblock_grants(&self) -> Result<()> {
        self.release_waiting_claims().await?;
        for name in LIMITS {
            let mut spec = spec_of(name);
            spec["slots"] = SLOTS_MAX.into();
            spec["mode"] = "Active".into();
            let spec = json!({"spec": spec});
            retry(&format!("reset limit {name}"), async || {
                let (limits, patch) = (self.limits(), Patch::Merge(&spec));
                match limits.patch(name, &PatchParams::default(), &patch).await {
                    Err(kube::Error::Api(status)) if status.code == 404 => {
                        self.try_to_create_limit(name, &spec).await
                    }
                    result => result.map(drop),
                }
            })
            .await?;
        }
        Ok(())
    }

    async fn release_waiting_claims(&self) -> Result<()> {
        retry("release waiting claims", async || {
            let mut claims = self.claims().list(&ListParams::default()).await?.items;
            claims.retain(|claim| claim.data["status"]["phase"] == "Pending");
            let claims = stream::iter(claims).map(Ok);
            claims
                .try_for_each_concurrent(CONCURRENT_RELEASES, |claim| self.release_claim(claim))
                .await
        })
        .await
    }

    async fn release_claim(&self, claim: DynamicObject) -> kube::Result<()> {
        let name = claim.name_any();
        let patch = Patch::Merge(json!({"spec": {"release": true}}));
        let parameters = PatchParams::default();
        match self.claims().patch(&name, &parameters, &patch).await {
            // The claim was deleted or reached a final phase in the meantime.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 422) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Acts as an operator: releases holders of the `Confirmed` limit whose pods were deleted, so that no kubelet can
    /// prove their termination. Returns their number.
    pub(crate) async fn release_deleted_holders(&self) -> kube::Result<usize> {
        let limit = self.limits().get(PROOF).await?;
        let mut gone = Vec::new();
        for list in ["leases", "adopted"] {
            for lease in limit.data["status"][list].as_array().into_iter().flatten() {
                let (Some(name), Some(uid)) = (lease["name"].as_str(), lease["uid"].as_str())
                else {
                    continue;
                };
                if lease["kind"] == "Claim" {
                    continue;
                }
                let found = self.pods().get_opt(name).await?;
                if found.is_none_or(|pod| pod.metadata.uid.as_deref() != Some(uid)) {
                    gone.push(uid.to_owned());
                }
            }
        }
        if !gone.is_empty() {
            let release = json!({"metadata": {"annotations": {(names::RELEASE): gone.join(",")}}});
            let patch = Patch::Merge(&release);
            self.limits()
                .patch(PROOF, &PatchParams::default(), &patch)
                .await?;
        }
        Ok(gone.len())
    }

    /// Deletes the pods that request the unparsable limit. Only these may wait indefinitely.
    pub(crate) async fn delete_poison_waiters(&self) -> Result<()> {
        retry(
            "delete the pods that request the poison limit",
            async || {
                for name in [POISON_WAITER, LONG_WAITER] {
                    ignore_not_found(self.pods().delete(name, &DeleteParams::default()).await)?;
                }
                Ok(())
            },
        )
        .await
    }
}

/// Retries `attempt` until it succeeds or [`TIMEOUT`] elapses.
pub(crate) async fn retry(what: &str, attempt: impl AsyncFn() -> kube::Result<()>) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match timeout_at(deadline, attempt()).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(_)) if Instant::now() < deadline => sleep(POLL).await,
            Ok(Err(error)) => return Err(Error::request(what.to_owned())(error)),
            Err(_) => return Err(timed_out(what)),
        }
    }
}

fn timed_out(what: &str) -> Error {
    Error::because(what.to_owned(), format!("timed out after {TIMEOUT:?}"))
}

/// Treats the deletion of an object that does not exist as a success.
fn ignore_not_found<T>(deleted: kube::Result<T>) -> kube::Result<()> {
    match deleted {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        result => result.map(drop),
    }
}

fn limits() -> impl Iterator<Item = (&'static str, Value)> {
    let all = LIMITS.into_iter().chain([CALLS, FAMILY, POISON]);
    all.map(|name| (name, spec_of(name)))
}

/// The spec with which a limit is created.
pub(crate) fn spec_of(name: &str) -> Value {
    match name {
        "gpu" => json!({"slots": 4, "settleSeconds": 1}),
        "db" => json!({"slots": 5, "settleSeconds": 1, "order": "Strict"}),
        PROOF => json!({"slots": 3, "releasePolicy": "Confirmed"}),
        RATED => json!({"slots": 6, "settleSeconds": 1, "decay": {"slots": 6, "perSeconds": 1}}),
        // A request may name the family three times, so it may need three slots.
        FAMILY => {
            json!({
                "slots": 3, "slotNames": ["a", "b", "c"], "settleSeconds": 1,
                "perWorker": {"idleSeconds": 3, "maxWorkers": 8},
            })
        }
        RECREATED | TOOL => {
            json!({"slots": 6, "slotNames": [format!("1..{SLOTS_MAX}")], "settleSeconds": 1})
        }
        _ => json!({"slots": 6, "settleSeconds": 1}),
    }
}

fn poison() -> [(&'static str, Value); 5] {
    [
        ("poison-text", json!({(names::SLOTS): "gpu=,,☃"})),
        (
            "poison-attempt",
            json!({(names::SLOTS): "gpu", (names::ATTEMPT): "many"}),
        ),
        ("poison-long", json!({(names::SLOTS): "gpu,".repeat(4_000)})),
        (POISON_WAITER, json!({(names::SLOTS): POISON})),
        (
            LONG_WAITER,
            json!({(names::SLOTS): POISON, (names::TIMEOUT): "1h", (names::ON_TIMEOUT): "Fail"}),
        ),
    ]
}

/// A pod behind our gate, as a user would create it if our admission policies were not installed.
pub(crate) fn pod(name: &str, annotations: &Value, labels: &Value) -> Result<Pod> {
    let mut manifest = json!({
        "metadata": {"name": name, "labels": {(names::MANAGED): names::MANAGED_VALUE}, "annotations": annotations},
        "spec": {
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 1,
            "schedulingGates": [{"name": names::GATE}],
            "containers": [{"name": "main", "image": "none"}],
        },
    });
    for (name, value) in labels.as_object().into_iter().flatten() {
        manifest["metadata"]["labels"][name] = value.clone();
    }
    serde_json::from_value(manifest)
        .map_err(|error| Error::because(format!("describe pod {name}"), error))
}
