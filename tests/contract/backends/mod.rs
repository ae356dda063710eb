//! Backends for the contract tests: the modelled server and a real control plane.

pub(crate) mod helpers;

use std::sync::MutexGuard;

use async_trait::async_trait;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use sluice::api::claim::{ClaimSlots, SlotClaim, SlotClaimSpec};
use sluice::api::{ConcurrencyLimit, all_crds, names};
use sluice::controller::KubeTransport;
use sluice::controller::transport::Transport;
use sluice::ledger::testing::server::limit;
use sluice::ledger::{LimitSpec, Name, NamedSlots, Uid};
use sluice_sim::direct::Direct;
use sluice_sim::server::{self, Rules, Server, Setup, Writer};
use sluice_sim::transport::ModelTransport;
use sluice_testenv::ControlPlane;

/// An edit of a limit's spec.
type SpecEdit = fn(&mut LimitSpec);

/// An API server, with the operations that users perform on it.
#[async_trait]
pub(crate) trait Backend: Sync {
    fn transport(&self) -> &dyn Transport;
    fn namespace(&self) -> Name;
    async fn create_limit(&self, name: &str, slots: u64);
    async fn resize_limit(&self, name: &str, slots: u64);
    /// Edits the slots, names, mode, decay or overrides of a limit. Returns `false` if the server
    /// rejects the edit as invalid.
    async fn edit_limit(&self, name: &str, edit: SpecEdit) -> bool;
    async fn touch_limit(&self, name: &str);
    async fn delete_limit(&self, name: &str);
    /// Creates a pod with our label, our gate, and these gates after it.
    async fn create_pod(&self, name: &str, slots: &str, gates: &[&str]);
    async fn annotate_pod(&self, name: &str, key: &str, text: &str);
    async fn unlabel_pod(&self, name: &str);
    async fn delete_pod(&self, name: &str);
    /// Creates a claim for one slot of a limit.
    async fn create_claim(&self, name: &str, limit: &str);
}

fn claim_spec(limit: &str) -> SlotClaimSpec {
    SlotClaimSpec {
        slots: vec![ClaimSlots {
            limit: limit.to_owned(),
            slots: 1,
            worker: None,
            min_slots: None,
        }],
        session: "first".to_owned(),
        ..SlotClaimSpec::default()
    }
}

/// Returns a merge patch with the fields that [`Backend::edit_limit`] supports.
fn spec_patch(spec: &LimitSpec) -> Value {
    let names = spec.names.as_deref();
    let list = names.map(|it| Value::from_iter(it.list().iter().map(Name::as_str)));
    let paused = names.map(NamedSlots::paused).filter(|it| !it.is_empty());
    let paused =
        paused.map(|it| Value::from_iter(it.iter().map(|(key, why)| (key.as_str(), &**why))));
    let decay = spec
        .decay
        .map(|it| json!({"slots": it.slots, "perSeconds": it.period.0 / 1_000}));
    let family = spec.family.as_ref().map(|family| {
        let overrides = family
            .overrides
            .iter()
            .map(|(worker, slots)| (worker.as_str(), *slots));
        json!({"overrides": Value::from_iter(overrides)})
    });
    let is_confirmed = spec.release == sluice::ledger::ReleasePolicy::Confirmed;
    let startup = spec
        .startup_timeout
        .map(|it| json!({"until": "Ready", "timeoutSeconds": it.0 / 1_000}));
    json!({
        "slots": spec.capacity, "mode": format!("{:?}", spec.mode), "slotNames": list,
        "pausedNames": paused, "decay": decay, "perWorker": family,
        "releasePolicy": if is_confirmed { "Confirmed" } else { "Presumed" }, "startup": startup,
    })
}

/// The modelled server.
pub(crate) struct Modelled(ModelTransport<Direct>);

impl Modelled {
    pub(crate) fn new() -> Self {
        let setup = Setup {
            rules: Rules::All,
            guards: false,
            raises: false,
        };
        Self(ModelTransport(Direct::new(Server::new(setup))))
    }

    fn server(&self) -> MutexGuard<'_, Server> {
        self.0.0.server()
    }

    fn edit_pod(&self, name: &str, edit: impl FnOnce(&mut server::Pod)) {
        let uid = self.uid(name);
        self.server().edit_pod_as_user(&uid, edit);
    }

    fn uid(&self, name: &str) -> Uid {
        let server = self.server();
        let found = server.pods().find(|seen| seen.pod.name.as_str() == name);
        found.unwrap().pod.uid.clone()
    }
}

#[async_trait]
impl Backend for Modelled {
    fn transport(&self) -> &dyn Transport {
        &self.0
    }

    fn namespace(&self) -> Name {
        "ns".into()
    }

    async fn create_limit(&self, name: &str, slots: u64) {
        let spec = LimitSpec::new(slots);
        assert!(self.server().create_limit(&limit(name), spec));
    }

    async fn resize_limit(&self, name: &str, slots: u64) {
        let resize = |spec: &mut LimitSpec| spec.capacity = slots;
        self.server().edit_spec(&limit(name), resize);
    }

    async fn edit_limit(&self, name: &str, edit: SpecEdit) -> bool {
        self.server().edit_spec(&limit(name), edit)
    }

    async fn touch_limit(&self, name: &str) {
        self.server().touch_limit(&limit(name), []);
    }

    async fn delete_limit(&self, name: &str) {
        assert!(self.server().delete_limit(&limit(name)));
    }

    async fn create_pod(&self, name: &str, slots: &str, gates: &[&str]) {
        let mut pod = server::Pod::new("ns".into(), name.into());
        pod.annotate(names::SLOTS, slots);
        let ours = [names::GATE].into_iter().chain(gates.iter().copied());
        pod.gates.extend(ours.map(str::to_owned));
        self.server().create_pod(pod, false).unwrap();
    }

    async fn annotate_pod(&self, name: &str, key: &str, text: &str) {
        self.edit_pod(name, |pod| pod.annotate(key, text));
    }

    async fn unlabel_pod(&self, name: &str) {
        self.edit_pod(name, |pod| drop(pod.labels.remove(names::MANAGED)));
    }

    async fn delete_pod(&self, name: &str) {
        let uid = self.uid(name);
        self.server().delete_pod(&uid);
    }

    async fn create_claim(&self, name: &str, limit: &str) {
        let spec = claim_spec(limit);
        self.server()
            .create_claim(Writer::User, &"ns".into(), &name.into(), &spec)
            .unwrap();
    }
}

/// A real control plane, with a dedicated namespace.
pub(crate) struct Real {
    transport: KubeTransport,
    limits: Api<ConcurrencyLimit>,
    pods: Api<Pod>,
    claims: Api<SlotClaim>,
    namespace: String,
}

impl Real {
    pub(crate) async fn new(what: &str) -> Self {
        let plane = ControlPlane::shared().await;
        let crds = Api::<CustomResourceDefinition>::all(plane.client());
        for crd in all_crds() {
            match crds.create(&PostParams::default(), &crd).await {
                Ok(_) => {}
                Err(kube::Error::Api(status)) if status.code == 409 => {}
                Err(error) => panic!("{error}"),
            }
        }
        let prefix = what.replace('_', "-");
        let namespace = plane
            .namespace(&prefix[..prefix.len().min(30)])
            .await
            .unwrap();
        let (client, clock) = sluice::client::connect_with(plane.config()).unwrap();
        let limits = Api::namespaced(plane.client(), &namespace);
        let until = std::time::Instant::now() + std::time::Duration::from_secs(60);
        // A CRD is served a moment after it was created.
        let claims = Api::namespaced(plane.client(), &namespace);
        while limits.list(&Default::default()).await.is_err()
            || claims.list(&Default::default()).await.is_err()
        {
            assert!(std::time::Instant::now() < until, "the CRDs are not served");
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        Self {
            transport: KubeTransport::new(client, clock, None),
            limits,
            claims,
            pods: Api::namespaced(plane.client(), &namespace),
            namespace,
        }
    }

    async fn patch_limit(&self, name: &str, patch: Value) {
        let params = PatchParams::default();
        self.limits
            .patch(name, &params, &Patch::Merge(patch))
            .await
            .unwrap();
    }

    async fn patch_pod(&self, name: &str, patch: Value) {
        let params = PatchParams::default();
        self.pods
            .patch(name, &params, &Patch::Merge(patch))
            .await
            .unwrap();
    }
}

#[async_trait]
impl Backend for Real {
    fn transport(&self) -> &dyn Transport {
        &self.transport
    }

    fn namespace(&self) -> Name {
        self.namespace.as_str().into()
    }

    async fn create_limit(&self, name: &str, slots: u64) {
        let limit = json!({"apiVersion": names::API_VERSION, "kind": "ConcurrencyLimit",
            "metadata": {"name": name}, "spec": {"slots": slots}});
        let limit = serde_json::from_value(limit).unwrap();
        self.limits
            .create(&PostParams::default(), &limit)
            .await
            .unwrap();
    }

    async fn resize_limit(&self, name: &str, slots: u64) {
        self.patch_limit(name, json!({"spec": {"slots": slots}}))
            .await;
    }

    async fn edit_limit(&self, name: &str, edit: SpecEdit) -> bool {
        let mut spec = helpers::limit(self, name)
            .await
            .spec
            .read()
            .unwrap()
            .clone();
        edit(&mut spec);
        let patch = Patch::Merge(json!({"spec": spec_patch(&spec)}));
        match self
            .limits
            .patch(name, &PatchParams::default(), &patch)
            .await
        {
            Ok(_) => true,
            Err(kube::Error::Api(status)) if status.code == 422 => false,
            Err(error) => panic!("{error}"),
        }
    }

    async fn touch_limit(&self, name: &str) {
        self.patch_limit(name, json!({"metadata": {"labels": {"touched": "yes"}}}))
            .await;
    }

    async fn delete_limit(&self, name: &str) {
        self.limits
            .delete(name, &DeleteParams::default())
            .await
            .unwrap();
    }

    async fn create_pod(&self, name: &str, slots: &str, gates: &[&str]) {
        let gates = [names::GATE].into_iter().chain(gates.iter().copied());
        let gates: Vec<Value> = gates.map(|gate| json!({"name": gate})).collect();
        let pod = json!({"metadata": {"name": name,
                "labels": {(names::MANAGED): names::MANAGED_VALUE},
                "annotations": {(names::SLOTS): slots}},
            "spec": {"schedulingGates": gates, "containers": [{"name": "c", "image": "none"}]}});
        let pod = serde_json::from_value(pod).unwrap();
        self.pods
            .create(&PostParams::default(), &pod)
            .await
            .unwrap();
    }

    async fn annotate_pod(&self, name: &str, key: &str, text: &str) {
        self.patch_pod(name, json!({"metadata": {"annotations": {key: text}}}))
            .await;
    }

    async fn unlabel_pod(&self, name: &str) {
        self.patch_pod(
            name,
            json!({"metadata": {"labels": {(names::MANAGED): null}}}),
        )
        .await;
    }

    async fn delete_pod(&self, name: &str) {
        self.pods
            .delete(name, &DeleteParams::default())
            .await
            .unwrap();
    }

    async fn create_claim(&self, name: &str, limit: &str) {
        let claim = SlotClaim::new(name, claim_spec(limit));
        self.claims
            .create(&PostParams::default(), &claim)
            .await
            .unwrap();
    }
}
