//! The fixture for a round: a namespace with limits, locks, a family and poison objects.
//!
//! A poison object is one that the API server accepts but no controller can parse. Poison objects
//! exist for the whole round and must not affect anything else.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams,
};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use sluice::api::{ConcurrencyLimit, Lock, SlotClaim, names};
use sluice_testenv::{Error, RUN_FOR, Result};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The slots of every limit at the end, so that every request fits. No pod asks for more.
pub(crate) const SLOTS_MAX: i32 = 8;
/// The limit that users delete and create again. It has named slots.
pub(crate) const COMES_AND_GOES: &str = "come";
/// The name of the family. It has named slots.
pub(crate) const FAMILY: &str = "build";
/// The limit whose slots are freed only with proof.
pub(crate) const PROOF: &str = "proof";
/// The limit that few pods ask for, so that claims are granted soon. It has named slots.
pub(crate) const TOOL: &str = "tool";
/// The limit whose slots come back with time.
pub(crate) const RATED: &str = "api";
/// Limits whose spec users change.
pub(crate) const LIMITS: [&str; 7] = ["gpu", "db", "net", COMES_AND_GOES, PROOF, TOOL, RATED];
pub(crate) const LOCKS: [&str; 2] = ["door", "schema"];
/// The limit of the programs with the SDK. Few others use it, so these programs can reuse their claims.
pub(crate) const CALLS: &str = "calls";
/// The beginning of all names of poison.
pub(crate) const POISON: &str = "poison";
/// The pod that asks for the limit with the unreadable status.
const POISON_WAITER: &str = "poison-limit";
/// A pod that asks for the same limit, and is willing to wait for an hour.
const PATIENT: &str = "poison-patient";
/// The tenant whose pods accept no patch, and its limit.
const FULL: &str = "poison-full";
/// How many pods this tenant has: more than the attempts that recounts may raise at the same time.
const FULL_PODS: usize = 20;
/// The most bytes that the server accepts in the annotations of one object, names included.
const ANNOTATION_BYTES_MAX: usize = 256 * 1024;
/// How long to try something that must succeed.
const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// The namespace, and a client of the admin.
#[derive(Clone)]
pub(crate) struct Fixture {
    pub(crate) client: Client,
    pub(crate) namespace: String,
}

impl Fixture {
    pub(crate) fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// All pods but those of the tenant whose pods accept no patch: these are 5 MB.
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
    pub(crate) async fn found(&self) -> Result<()> {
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

    /// Waits until a controller has fenced the limit that becomes poison, then writes a status that no controller knows.
    /// Returns the revision of that write.
    pub(crate) async fn poison_limit(&self) -> Result<i64> {
        let recounted = async {
            let is_fenced = |it: DynamicObject| it.data["status"]["fenced"] == json!(true);
            while !self.limits().get(POISON).await.is_ok_and(is_fenced) {
                sleep(POLL).await;
            }
        };
        let recounted = timeout(PATIENCE, recounted).await;
        recounted.map_err(|_| late("a controller to recount the limit that is to be poison"))?;
        let nonsense = json!({"metadata": {"annotations": {(names::RELEASE): "☃,, nobody"}}, "status": {"schema": 99}});
        let patched = self
            .limits()
            .patch_status(POISON, &PatchParams::default(), &Patch::Merge(&nonsense))
            .await
            .map_err(Error::request("write nonsense into a status"))?;
        let version = patched.resource_version().unwrap_or_default();
        let revision = version.parse();
        revision.map_err(|error| Error::because(format!("read resourceVersion {version:?}"), error))
    }

    /// Creates the pods that are poison. One of them asks for the limit that is poison already.
    pub(crate) async fn poison_pods(&self) -> Result<()> {
        for (name, annotations) in poison() {
            let pod = pod(name, &annotations, &json!({}))?;
            let created = self.pods().create(&PostParams::default(), &pod).await;
            created.map_err(Error::request(format!("create pod {name}")))?;
        }
        Ok(())
    }

    /// Creates pods whose annotations are full, so that nothing can be added to them, and then the limit that they wait for.
    /// The recount of that limit has to raise their attempts, but cannot.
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
        insist("a limit to go", async || {
            let limits = self.limits();
            let how = DeleteParams::default();
            gone(limits.delete(COMES_AND_GOES, &how).await)
        })
        .await?;
        let annotations = json!({(names::SLOTS): COMES_AND_GOES, (RUN_FOR): "50ms"});
        let pod = pod("beside-tenant", &annotations, &json!({}))?;
        insist("a pod that waits for a limit", async || {
            let created = self.pods().create(&PostParams::default(), &pod).await;
            created.map(drop)
        })
        .await?;
        sleep(Duration::from_secs(1)).await;
        self.create_limit(COMES_AND_GOES, spec_of(COMES_AND_GOES))
            .await
    }

    /// Deletes the pods of the tenant. Until then all others have to be served in spite of them.
    pub(crate) async fn end_full_tenant(&self) -> Result<()> {
        insist("the end of the pods that take no patch", async || {
            for number in 0..FULL_PODS {
                let name = format!("{FULL}-{number}");
                gone(self.pods().delete(&name, &DeleteParams::default()).await)?;
            }
            Ok(())
        })
        .await
    }

    /// Whether the pod that is willing to wait for an hour has failed before that.
    pub(crate) async fn has_lost_patience(&self) -> bool {
        let found = self.pods().get(PATIENT).await;
        found.is_ok_and(|pod| crate::users::has_ended(&pod))
    }

    /// Removes everything that prevents grants. Every limit exists, is active and large, and claims stop waiting, because
    /// their programs have ended. Claims that hold are left to expire.
    pub(crate) async fn calm(&self) -> Result<()> {
        self.let_waiting_claims_go().await?;
        for name in LIMITS {
            let mut spec = spec_of(name);
            spec["slots"] = SLOTS_MAX.into();
            spec["mode"] = "Active".into();
            let spec = json!({"spec": spec});
            insist(&format!("limit {name} to be calm"), async || {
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

    async fn let_waiting_claims_go(&self) -> Result<()> {
        insist("waiting claims to give up", async || {
            let release = json!({"spec": {"release": true}});
            for claim in self.claims().list(&ListParams::default()).await? {
                if claim.data["status"]["phase"] != json!("Pending") {
                    continue;
                }
                let (name, patch) = (claim.name_any(), Patch::Merge(&release));
                let parameters = PatchParams::default();
                match self.claims().patch(&name, &parameters, &patch).await {
                    // The claim is gone, or has ended in between.
                    Err(kube::Error::Api(status)) if matches!(status.code, 404 | 422) => {}
                    result => drop(result?),
                }
            }
            Ok(())
        })
        .await
    }

    /// An operator releases holders of the limit that asks for proof, if their pods are gone and no kubelet can prove their
    /// end any more (tests/failures.md). Returns how many there were.
    pub(crate) async fn vouch_for_the_gone(&self) -> kube::Result<usize> {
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
            let word = json!({"metadata": {"annotations": {(names::RELEASE): gone.join(",")}}});
            let patch = Patch::Merge(&word);
            self.limits()
                .patch(PROOF, &PatchParams::default(), &patch)
                .await?;
        }
        Ok(gone.len())
    }

    /// Deletes the pods that ask for the unreadable limit. Only these may wait without an end.
    pub(crate) async fn excuse_the_hopeless(&self) -> Result<()> {
        insist("the end of the pods with a hopeless wish", async || {
            for name in [POISON_WAITER, PATIENT] {
                gone(self.pods().delete(name, &DeleteParams::default()).await)?;
            }
            Ok(())
        })
        .await
    }
}

/// Repeats `attempt` until it succeeds.
pub(crate) async fn insist(what: &str, attempt: impl AsyncFn() -> kube::Result<()>) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match timeout_at(deadline, attempt()).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(_)) if Instant::now() < deadline => sleep(POLL).await,
            Ok(Err(error)) => return Err(Error::request(format!("bring about {what}"))(error)),
            Err(_) => return Err(late(what)),
        }
    }
}

fn late(what: &str) -> Error {
    Error::because(
        format!("bring about {what}"),
        format!("not within {PATIENCE:?}"),
    )
}

/// Treats the deletion of an object that does not exist as a success.
fn gone<T>(deleted: kube::Result<T>) -> kube::Result<()> {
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
        // A request may name the family three times, so it may ask for three slots.
        FAMILY => {
            json!({
                "slots": 3, "slotNames": ["a", "b", "c"], "settleSeconds": 1,
                "perWorker": {"idleSeconds": 3, "maxWorkers": 8},
            })
        }
        COMES_AND_GOES | TOOL => {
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
            PATIENT,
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
