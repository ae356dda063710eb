//! Runs the pod histories of the model of the manual (`tests/reference-model`) on a real control plane.
//!
//! Separate watches deliver limits and pods, so a running controller is given time to observe each
//! change before the next action. To replay one history, set `SLUICE_SEED`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use sluice::api::names;
use sluice_reference_model::{
    Action, Amount, Generator, IfMissing, Key, Model, Namespace, Request, Scope, State, Status,
};

use crate::support::{Fixture, PodFacts as _, TIMEOUT_SECONDS, TestNamespace};

const SEEDS: u64 = 6;
const ROUNDS: usize = 30;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

async fn run(seed: u64) {
    let mut generator = Generator::new(seed, Scope::Pods);
    let history = History {
        fixture: Fixture::builder("manual").namespaces(2).start().await,
        model: RefCell::default(),
        log: RefCell::new(vec![format!("SLUICE_SEED={seed}")]),
    };
    for action in generator.install() {
        history.apply(&action).await;
    }
    history.settle().await;

    for _ in 0..ROUNDS {
        let change = generator.change(&history.model.borrow());
        // A running controller could recreate a worker's limit before a user's limit replaces it.
        let takes_name = |it: &Action| matches!(it, Action::Create(key, _) if key.contains(':'));
        // No status reveals when a running controller has observed a report.
        let is_report = matches!(change[..], [Action::Report(..)]);
        let is_down = generator.restarts() || is_report || change.iter().any(takes_name);
        if is_down {
            history.log.borrow_mut().push("stop".to_owned());
            history.fixture.kill_controllers();
        }
        for action in &change {
            history.apply(action).await;
            if !is_down {
                history.settle().await;
            }
        }

        let traffic = generator.traffic(&history.model.borrow());
        for action in &traffic {
            history.apply(action).await;
        }
        if is_down {
            history.fixture.start_controller();
        }
        history.settle().await;
    }
}

struct History {
    fixture: Fixture,
    model: RefCell<Model>,
    log: RefCell<Vec<String>>,
}

impl History {
    fn fail(&self, problem: &str) -> ! {
        let log = self.log.borrow().join("\n");
        self.fixture.fail(&format!("{log}\n{problem}"))
    }

    /// Waits until the cluster matches the model, and no waiting pod could start.
    async fn settle(&self) {
        let mut deadline = Instant::now() + Duration::from_secs(TIMEOUT_SECONDS);
        loop {
            let Some(difference) = self.difference().await else {
                // Such a pod could start just after the next change, by the previous manifest.
                let undecided = self.model.borrow().undecided().next().map(str::to_owned);
                let Some(name) = undecided else { return };
                self.apply(&Action::Finish(name)).await;
                deadline = Instant::now() + Duration::from_secs(TIMEOUT_SECONDS);
                continue;
            };
            if Instant::now() > deadline {
                self.fail(&difference);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks the pods that have started, and returns what shows that the controller is not at rest.
    async fn difference(&self) -> Option<String> {
        let mut states = BTreeMap::new();
        let mut starting = None;
        for pod in self.pods().await.iter().filter(|pod| !pod.is_gated()) {
            let state = state(pod);
            let is_ready = matches!(state, State::Started { is_ready: true, .. });
            if !is_ready && !pod.is_terminal() {
                starting = Some(pod.name_any());
            }
            states.insert(pod.name_any(), state);
        }
        let violations = self.model.borrow_mut().observe(&states);
        if let Some(violation) = violations.first() {
            self.fail(&violation.to_string());
        }

        // The kubelet is about to mark it as Ready, and a startup limit then grants its slots again.
        if let Some(name) = starting {
            return Some(format!("{name} is not Ready"));
        }

        let limits = self.fixture.list_limits().await;
        let objects: Vec<&DynamicObject> = limits.iter().map(|limit| limit.object()).collect();
        if let Some(object) = objects.iter().find(|object| !is_observed(object, &objects)) {
            return Some(format!("{} has a stale status", object.name_any()));
        }
        let statuses = objects
            .iter()
            .map(|object| (key_of(object), status(object)));
        let violations = self.model.borrow().check_at_rest(&statuses.collect());
        violations.first().map(ToString::to_string)
    }

    /// Lists the pods of both namespaces at one resource version.
    async fn pods(&self) -> Vec<Pod> {
        let all = Api::<Pod>::all(self.fixture.client());
        let selector = format!("history={}", self.fixture.namespace());
        let selected = kube::api::ListParams::default().labels(&selector);
        all.list(&selected).await.unwrap().items
    }

    /// Returns the pod with this name, and its namespace.
    async fn find(&self, name: &str) -> (Pod, &TestNamespace) {
        let home = self.fixture.nth_namespace(0);
        let guest = self.fixture.nth_namespace(1);
        match home.pods().get_opt(name).await.unwrap() {
            Some(pod) => (pod, home),
            None => (guest.get_pod(name).await, guest),
        }
    }

    /// Returns the API and the object name for a key.
    fn locate(&self, key: &str) -> (Api<DynamicObject>, String) {
        match key.strip_prefix("lock/") {
            Some(name) => (self.fixture.locks(), name.to_owned()),
            None => (self.fixture.limits(), key.replace(':', "--")),
        }
    }

    async fn apply(&self, action: &Action) {
        self.log.borrow_mut().push(action.to_string());
        self.model.borrow_mut().apply(action);
        match action {
            Action::Create(key, spec) => {
                self.delete(key).await;
                match key.strip_prefix("lock/") {
                    Some(name) => self.fixture.create_lock(name, spec.clone()).await,
                    None => {
                        self.fixture
                            .create_limit_with_api_defaults(&self.locate(key).1, spec.clone())
                            .await
                    }
                }
            }
            Action::Edit(key, spec) => self.set(key, "/spec", spec).await,
            Action::Delete(key) => self.delete(key).await,
            Action::ScaleWorker(key, slots) => self.set(key, "/spec/slots", &json!(slots)).await,
            Action::EditWorker(key, mode) => self.set(key, "/spec/mode", &json!(mode)).await,
            Action::Release(key, name) => self.release(key, name).await,
            Action::Report(key, slots) => {
                // The generator expects a report to retain its worker, which a stale one of 0 does not.
                let now = jiff::Timestamp::now();
                let report = slots.map(|slots| format!("{slots} {now:.0}"));
                let patch = json!({"metadata": {"annotations": {(names::OUTSIDE): report}}});
                self.fixture.patch_limit(&self.locate(key).1, patch).await;
            }
            Action::Disrupt(_) | Action::Recover(_) => {
                self.fail("disruptions need a simulated clock")
            }
            Action::Relabel(name, labels) => {
                let labels = json!({"team": labels.get("team"), "host": labels.get("host")});
                let (_, namespace) = self.find(name).await;
                namespace
                    .patch_pod(name, json!({"metadata": {"labels": labels}}))
                    .await;
            }
            Action::Submit(request) => self.submit(request).await,
            // The kubelet marks every running pod as Ready.
            Action::MarkReady(_) => {}
            Action::Finish(name) => match self.find(name).await {
                (pod, namespace) if pod.is_gated() => namespace.delete_pod(name).await,
                (_, namespace) => namespace.terminate_pod(name).await,
            },
        }
    }

    async fn set(&self, key: &str, path: &str, value: &Value) {
        let (api, name) = self.locate(key);
        let patch = json!([{"op": "add", "path": path, "value": value}]);
        let patch = Patch::Json::<()>(serde_json::from_value(patch).unwrap());
        if let Err(error) = api.patch(&name, &PatchParams::default(), &patch).await {
            self.fail(&format!("the edit was rejected: {error}"));
        }
    }

    /// Deletes a limit if it exists, and then its workers, without waiting for the garbage collector.
    async fn delete(&self, key: &str) {
        let (api, name) = self.locate(key);
        let Some(deleted) = api.get_opt(&name).await.unwrap() else {
            return;
        };
        api.delete(&name, &DeleteParams::default()).await.unwrap();

        for limit in self.fixture.list_limits().await {
            let mut owners = limit.object().owner_references().iter();
            if owners.any(|owner| Some(&owner.uid) == deleted.metadata.uid.as_ref()) {
                let name = limit.object().name_any();
                // The garbage collector may be faster.
                let _ = api.delete(&name, &DeleteParams::default()).await;
            }
        }
    }

    async fn release(&self, key: &str, holder: &str) {
        let (pod, _) = self.find(holder).await;
        let (api, name) = self.locate(key);
        let limit = api.get(&name).await.unwrap();
        let mut uids: Vec<&str> = vec![pod.id()];
        uids.extend(limit.annotations().get(names::RELEASE).map(String::as_str));

        let patch = json!({"metadata": {"annotations": {(names::RELEASE): uids.join(",")}}});
        let params = PatchParams::default();
        api.patch(&name, &params, &Patch::Merge(patch))
            .await
            .unwrap();
    }

    async fn submit(&self, request: &Request) {
        let home = self.fixture.namespace();
        let is_guest = request.namespace == Namespace::Guest;
        let namespace = self.fixture.nth_namespace(is_guest.into());
        let mut pod = namespace.pod(&request.name).label("history", home);
        for (label, value) in &request.labels {
            pod = pod.label(label, value);
        }
        if request.if_missing == IfMissing::Ignore {
            pod = pod.annotation(names::IF_MISSING, "Ignore");
        }

        let mut annotations: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for entry in &request.entries {
            let key = entry.key.trim_start_matches("lock/");
            let (annotation, suffix) = match entry.amount {
                Amount::Slots(slots) => (names::SLOTS, format!("={slots}")),
                Amount::Rate(slots) => (names::RATE_LIMITS, format!("={slots}")),
                Amount::Shared => (names::LOCKS, ":shared".to_owned()),
                Amount::Exclusive => (names::LOCKS, ":exclusive".to_owned()),
            };
            let entries = annotations.entry(annotation).or_default();
            entries.push(format!("{home}/{key}{suffix}"));
        }
        for (annotation, entries) in annotations {
            pod = pod.annotation(annotation, &entries.join(", "));
        }
        pod.create().await;
    }
}

/// Returns `true` if the controller has observed the latest spec of an object, and of its family.
fn is_observed(object: &DynamicObject, all: &[&DynamicObject]) -> bool {
    let is_owner = |family: &&&DynamicObject| {
        let mut owners = object.owner_references().iter();
        owners.any(|owner| Some(&owner.uid) == family.metadata.uid.as_ref())
    };
    let family = all.iter().find(is_owner);
    let family = family.filter(|family| !family.data["spec"]["perWorker"].is_null());
    let updated_for = object.annotations().get(names::PARENT_GENERATION);
    let updated_for = updated_for.and_then(|text| text.parse().ok());

    object.data["status"]["observedGeneration"].as_i64() == object.metadata.generation
        && family.is_none_or(|family| family.metadata.generation == updated_for)
}

fn key_of(object: &DynamicObject) -> Key {
    if object.data["spec"]["slots"].is_null() {
        return format!("lock/{}", object.name_any());
    }
    object.name_any().replace("--", ":")
}

fn status(object: &DynamicObject) -> Status {
    let status = &object.data["status"];
    let lists = [&status["leases"], &status["adopted"]];
    let mut holders = BTreeMap::new();
    for lease in lists.into_iter().filter_map(Value::as_array).flatten() {
        let amount = match lease["slots"].as_u64() {
            Some(slots) => Amount::Slots(slots.try_into().unwrap()),
            None if lease["mode"] == "Shared" => Amount::Shared,
            None => Amount::Exclusive,
        };
        holders.insert(lease["name"].as_str().unwrap().to_owned(), amount);
    }
    Status {
        holders,
        in_use: status["inUse"].as_u64().unwrap_or(0),
    }
}

fn state(pod: &Pod) -> State {
    let mut names = BTreeMap::new();
    let record = pod.granted().unwrap_or_default();
    for lease in record["leases"].as_array().into_iter().flatten() {
        let received = serde_json::from_value(lease["slotNames"].clone());
        let key = lease["key"].as_str().unwrap().to_owned();
        names.insert(key, received.unwrap_or_default());
    }

    let conditions = pod
        .status
        .iter()
        .flat_map(|it| it.conditions.iter().flatten());
    let mut conditions = conditions.filter(|it| it.status == "True");
    State::Started {
        names,
        is_ready: conditions.any(|it| it.type_ == "Ready"),
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn controller_follows_the_manual() {
        let seeds = match std::env::var("SLUICE_SEED") {
            Ok(seed) => vec![seed.parse().unwrap()],
            Err(_) => (0..SEEDS).collect(),
        };
        join_all(seeds.into_iter().map(run)).await;
    }
}
