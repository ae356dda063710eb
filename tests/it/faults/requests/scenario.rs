//! The users, kubelets and Job controller of the sweep, and the results that they expect.
//!
//! Each limit covers one case, so a failure names its cause. The expectations come from the users'
//! objects, and never from the controller's memory.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sluice::api::names;

use super::store::Store;

pub(super) const NAMESPACE: &str = "team";
pub(super) const POLICY: &str = "sluice-guard";
/// The second of the last step.
pub(super) const LAST_STEP: u64 = 12;

const LIMITS: &str = "concurrencylimits";
const JOB_UID: &str = "batch.kubernetes.io/controller-uid";
pub(super) const LOCK: &str = "lock";
const FAMILY: &str = "family";
const BYPASSED: &str = "bypassed";

/// The key and size of each limit. The lock and the family's only worker have one slot.
const SLOTS: [(&str, usize); 10] = [
    ("handover", 1),
    ("unlabelled", 1),
    ("recreated", 3),
    ("claimed", 1),
    ("bound", 1),
    ("orphaned", 1),
    ("confirmed", 1),
    (LOCK, 1),
    (FAMILY, 1),
    (BYPASSED, 1),
];

/// A pod, claim or Job that is using a slot or waiting for one.
struct Request {
    name: String,
    uid: String,
    is_running: bool,
}

/// The state of the scenario.
#[derive(Default)]
pub(super) struct Scenario {
    /// The first step that has not happened.
    next_step: u64,
    /// The uid of the deleted Job, while its pod is running.
    deleted_job: Option<String>,
}

impl Scenario {
    /// Creates the objects that exist before the controller starts.
    pub(super) fn start(store: &mut Store) -> Self {
        store.create("namespaces", json!({"metadata": {"name": NAMESPACE}}));
        let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        store.create("nodes", json!({"metadata": {"name": "n"}, "status": ready}));
        let mut policy = json!({"apiVersion": "v1", "kind": "K", "metadata": {"name": POLICY}});
        store.create("validatingadmissionpolicies", policy.clone());
        policy["spec"] = json!({"policyName": POLICY, "validationActions": ["Deny"]});
        store.create("validatingadmissionpolicybindings", policy);
        for (key, slots) in SLOTS {
            create_limit(store, key, slots);
        }

        for key in [
            "handover",
            "unlabelled",
            "recreated",
            "confirmed",
            LOCK,
            FAMILY,
        ] {
            store.create("pods", pod(key, key));
        }
        for key in ["recreated", "orphaned"] {
            store.create("jobs", job(key));
        }
        for key in ["recreated", "claimed"] {
            store.create("slotclaims", claim(key, key));
        }

        let host = store.create("pods", json!({"metadata": metadata("host"), "spec": {}}));
        let mut bound = claim("bound", "bound");
        bound["spec"]["podRef"] = json!({"name": "host", "uid": host["metadata"]["uid"]});
        store.create("slotclaims", bound);

        let mut bypassed = pod(BYPASSED, BYPASSED);
        bypassed["metadata"]["labels"] = json!({});
        bypassed["spec"] = json!({});
        store.create("pods", bypassed);
        Self::default()
    }

    /// Plays the cluster's part, and at most one step of the users. The steps start once every limit
    /// is full, and follow each other by a second.
    pub(super) fn tick(&mut self, store: &mut Store) {
        start_pods(store);
        if self.next_step == 0 && !self.is_full(store) {
            return;
        }

        match self.next_step {
            0 => add_waiters(store),
            2 => self.disturb_holders(store),
            4 => create_limit(store, "recreated", 3),
            LAST_STEP => {
                store.edit("pods", "of-orphaned", finish);
                self.deleted_job = None;
            }
            _ => {}
        }
        self.next_step += 1;
    }

    fn is_full(&self, store: &Store) -> bool {
        let requests = self.requests(store);
        let is_full = |(key, slots): &(&str, usize)| running(&requests[key]).count() == *slots;
        SLOTS.iter().all(is_full)
    }

    /// Finishes some holders, and makes the others look as if they had finished.
    fn disturb_holders(&mut self, store: &mut Store) {
        store.edit("pods", "handover", finish);
        store.edit("pods", FAMILY, finish);
        store.delete("pods", LOCK);
        store.edit("slotclaims", "claimed", |claim| {
            claim["spec"]["release"] = json!(true);
        });

        store.edit("pods", "unlabelled", |pod| {
            pod["metadata"]["labels"] = json!({});
        });
        store.delete(LIMITS, "recreated");
        store.edit("pods", "confirmed", |pod| {
            pod["status"]["phase"] = json!("Failed");
        });
        store.delete("pods", "confirmed");
        let job = store.get("jobs", "orphaned").unwrap();
        self.deleted_job = Some(text(&job["metadata"]["uid"]));
        store.delete("jobs", "orphaned");
    }

    /// Returns the number of seconds since the users' last step.
    pub(super) fn idle_seconds(&self) -> u64 {
        self.next_step.saturating_sub(LAST_STEP + 1)
    }

    /// Fails if a limit is exceeded.
    pub(super) fn check_safety(&self, store: &Store) -> Result<(), String> {
        let requests = self.requests(store);
        for (key, slots) in SLOTS {
            let names: Vec<&String> = running(&requests[key]).map(|it| &it.name).collect();
            if names.len() > slots {
                return Err(format!("limit {key} is exceeded by {names:?}"));
            }
        }
        Ok(())
    }

    /// Fails unless exactly the running holders are counted, and every request that fits is granted.
    pub(super) fn check_settled(&self, store: &Store) -> Result<(), String> {
        let requests = self.requests(store);
        for (key, slots) in SLOTS {
            let mut expected: Vec<&str> = running(&requests[key]).map(|it| &*it.uid).collect();
            if expected.len() < slots {
                return Err(format!("limit {key} has a free slot and a waiting request"));
            }

            let mut counted = counted_holders(store, key);
            counted.sort();
            expected.sort_unstable();
            if counted != expected {
                return Err(format!("limit {key} counts {counted:?}, not {expected:?}"));
            }
        }
        Ok(())
    }

    /// Returns the unfinished requests for each limit.
    fn requests(&self, store: &Store) -> BTreeMap<&'static str, Vec<Request>> {
        let mut requests = BTreeMap::from(SLOTS.map(|(key, _)| (key, Vec::new())));
        let mut add = |key: &Value, object: &Value, is_running| {
            if let Some(key) = key.as_str() {
                requests.get_mut(key).unwrap().push(Request {
                    name: text(&object["metadata"]["name"]),
                    uid: text(&object["metadata"]["uid"]),
                    is_running,
                });
            }
        };

        for pod in store.all("pods") {
            if pod["status"]["phase"] != "Succeeded" {
                let annotations = &pod["metadata"]["annotations"];
                add(&annotations[names::SLOTS], pod, !is_gated(pod));
                add(&annotations[names::LOCKS], pod, !is_gated(pod));
            }
        }
        for job in store.all("jobs") {
            let key = &job["metadata"]["annotations"][names::SLOTS];
            add(key, job, job["spec"]["suspend"] == false);
        }
        for claim in store.all("slotclaims") {
            if claim["spec"]["release"] != true {
                let key = &claim["spec"]["slots"][0]["limit"];
                add(key, claim, claim["status"]["phase"] == "Granted");
            }
        }
        if let Some(uid) = &self.deleted_job {
            let job = json!({"metadata": {"name": "the deleted Job", "uid": uid}});
            add(&json!("orphaned"), &job, true);
        }
        requests
    }
}

fn running(requests: &[Request]) -> impl Iterator<Item = &Request> {
    requests.iter().filter(|it| it.is_running)
}

/// Returns the uids in the status of a limit, a lock, or a family's workers.
fn counted_holders(store: &Store, key: &str) -> Vec<String> {
    let objects = store.all(LIMITS).chain(store.all("locks"));
    let objects = objects.filter(|it| text(&it["metadata"]["name"]).starts_with(key));
    let lists = objects.flat_map(|it| [&it["status"]["leases"], &it["status"]["adopted"]]);
    let holders = lists.filter_map(Value::as_array).flatten();
    holders.map(|holder| text(&holder["uid"])).collect()
}

/// Queues a request on every limit that the controller has counted.
fn add_waiters(store: &mut Store) {
    for (key, _) in SLOTS {
        let name = format!("{key}-next");
        match key {
            // Nothing protects a limit until the sweep has found the pod that bypassed admission.
            BYPASSED => continue,
            "claimed" => store.create("slotclaims", claim(&name, key)),
            _ => store.create("pods", pod(&name, key)),
        };
    }
}

/// Creates the pod of each resumed Job, and runs every pod that has no gate.
fn start_pods(store: &mut Store) {
    for job in store.all("jobs").cloned().collect::<Vec<_>>() {
        let name = text(&job["metadata"]["name"]);
        let pod_name = format!("of-{name}");
        if job["spec"]["suspend"] == false && store.get("pods", &pod_name).is_none() {
            let mut pod = json!({"metadata": metadata(&pod_name), "spec": {}});
            pod["metadata"]["labels"] = json!({(JOB_UID): job["metadata"]["uid"]});
            store.create("pods", pod);
            store.edit("jobs", &name, |job| job["status"] = json!({"active": 1}));
        }
    }

    let pods = store.all("pods");
    let pending = pods.filter(|pod| !is_gated(pod) && pod["spec"]["nodeName"].is_null());
    let names: Vec<String> = pending.map(|pod| text(&pod["metadata"]["name"])).collect();
    for name in names {
        store.edit("pods", &name, |pod| {
            pod["spec"]["nodeName"] = json!("n");
            pod["status"] = pod_status("Running", json!({"running": {}}));
        });
    }
}

fn finish(pod: &mut Value) {
    let terminated = json!({"terminated": {"exitCode": 0, "reason": "Completed"}});
    pod["status"] = pod_status("Succeeded", terminated);
}

fn pod_status(phase: &str, state: Value) -> Value {
    json!({"phase": phase, "containerStatuses": [{"name": "main", "state": state}]})
}

fn is_gated(pod: &Value) -> bool {
    !pod["spec"]["schedulingGates"][0].is_null()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

fn metadata(name: &str) -> Value {
    json!({"name": name, "namespace": NAMESPACE})
}

/// Returns the metadata of a pod or Job that has passed admission.
fn request_metadata(name: &str, key: &str) -> Value {
    let annotation = if key == LOCK {
        names::LOCKS
    } else {
        names::SLOTS
    };
    let mut metadata = metadata(name);
    metadata["annotations"] = json!({(annotation): key});
    metadata["labels"] = json!({(names::MANAGED): names::MANAGED_VALUE, (names::WORKER): "w"});
    metadata
}

pub(super) fn create_limit(store: &mut Store, key: &str, slots: usize) {
    let mut object = json!({"apiVersion": names::API_VERSION, "kind": "ConcurrencyLimit",
        "metadata": metadata(key), "spec": {"slots": slots}});
    match key {
        LOCK => {
            object["kind"] = json!("Lock");
            object["spec"] = json!({});
            store.create("locks", object);
            return;
        }
        FAMILY => object["spec"]["perWorker"] = json!({}),
        "confirmed" => object["spec"]["releasePolicy"] = json!("Confirmed"),
        _ => {}
    }
    store.create(LIMITS, object);
}

fn pod(name: &str, key: &str) -> Value {
    let spec =
        json!({"schedulingGates": [{"name": names::GATE}], "containers": [{"name": "main"}]});
    json!({"metadata": request_metadata(name, key), "spec": spec, "status": {"phase": "Pending"}})
}

fn job(key: &str) -> Value {
    json!({"metadata": request_metadata(key, key), "spec": {"suspend": true}, "status": {}})
}

/// Returns a claim whose lease outlasts the run.
fn claim(name: &str, key: &str) -> Value {
    let spec = json!({"holder": name, "session": name, "user": "user", "slots": [{"limit": key}],
        "leaseDurationSeconds": 3_600});
    json!({"apiVersion": names::API_VERSION, "kind": "SlotClaim", "metadata": metadata(name),
        "spec": spec})
}
