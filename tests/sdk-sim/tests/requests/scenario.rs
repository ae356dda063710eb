//! The users, kubelets and Job controller of the sweep, and the results that they expect.
//!
//! Each limit covers one case, so a failure names its cause. The expectations come from the users'
//! objects, and never from the controller's memory.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sluice::api::claim::{PodReference, SlotClaimSpec};
use sluice::api::names;
use sluice::controller::translate;
use sluice::controller::transport::{Address, Kind, PatchOperation, Subresource};
use sluice::ledger::{LimitKey, LimitKind, Uid};
use sluice_sdk_sim::NAMESPACE;
use sluice_sim::server::{Container, Kubelet, Phase, Pod, Server, Writer};

/// The second of the last step.
const LAST_STEP: u64 = 12;

const JOB_UID: &str = "batch.kubernetes.io/controller-uid";
const LOCK: &str = "lock";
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
    pub(super) fn start(server: &mut Server) -> Self {
        server.set_node(&"n".into(), false);
        for (key, slots) in SLOTS {
            create_limit(server, key, slots);
        }

        for key in [
            "handover",
            "unlabelled",
            "recreated",
            "confirmed",
            LOCK,
            FAMILY,
        ] {
            server.create_pod(pod(key, key), false);
        }
        for key in ["recreated", "orphaned"] {
            server.put_job(Writer::User, job(key));
        }
        for key in ["recreated", "claimed"] {
            create_claim(server, key, key, None);
        }

        let host = server.create_pod(Pod::new(NAMESPACE.into(), "host".into()), false);
        let host = PodReference {
            name: "host".to_owned(),
            uid: host.unwrap().to_string(),
        };
        create_claim(server, "bound", "bound", Some(host));
        server.create_pod(pod(BYPASSED, BYPASSED), true);
        Self::default()
    }

    /// Plays the cluster's part, and at most one step of the users. The steps start once every limit
    /// is full, and follow each other by a second.
    pub(super) fn tick(&mut self, server: &mut Server) {
        start_pods(server);
        if self.next_step == 0 && !self.is_full(server) {
            return;
        }

        match self.next_step {
            0 => add_waiters(server),
            2 => self.disturb_holders(server),
            4 => create_limit(server, "recreated", 3),
            LAST_STEP => {
                edit_pod(server, "of-orphaned", finish);
                self.deleted_job = None;
            }
            _ => {}
        }
        self.next_step += 1;
    }

    fn is_full(&self, server: &Server) -> bool {
        let requests = self.requests(server);
        let is_full = |(key, slots): &(&str, usize)| running(&requests[key]).count() == *slots;
        SLOTS.iter().all(is_full)
    }

    /// Finishes some holders, and makes the others look as if they had finished.
    fn disturb_holders(&mut self, server: &mut Server) {
        edit_pod(server, "handover", finish);
        edit_pod(server, FAMILY, finish);
        server.force_delete_pod(&uid_of(server, LOCK).unwrap());
        let claim = Address {
            kind: Kind::Claim,
            namespace: Some(NAMESPACE.into()),
            name: "claimed".into(),
        };
        let release = PatchOperation::Add {
            path: "/spec/release".to_owned(),
            value: json!(true),
        };
        server
            .patch_claim(Writer::User, &claim, Subresource::Main, &[release])
            .unwrap();

        edit_pod(server, "unlabelled", |pod| pod.labels.clear());
        server.delete_limit(&LimitKey::new(
            LimitKind::Limit,
            NAMESPACE.into(),
            "recreated".into(),
        ));
        edit_pod(server, "confirmed", |pod| pod.phase = Phase::Failed);
        server.force_delete_pod(&uid_of(server, "confirmed").unwrap());
        let job = server
            .jobs()
            .find(|job| job["metadata"]["name"] == "orphaned");
        self.deleted_job = Some(text(&job.unwrap()["metadata"]["uid"]).to_owned());
        server.delete_job("orphaned");
    }

    /// Returns the number of seconds since the users' last step.
    pub(super) fn idle_seconds(&self) -> u64 {
        self.next_step.saturating_sub(LAST_STEP + 1)
    }

    /// Fails if a limit is exceeded.
    pub(super) fn check_safety(&self, server: &Server) -> Result<(), String> {
        let requests = self.requests(server);
        for (key, slots) in SLOTS {
            let uids: Vec<&String> = running(&requests[key]).map(|it| &it.uid).collect();
            if uids.len() > slots {
                return Err(format!("limit {key} is exceeded by {uids:?}"));
            }
        }
        Ok(())
    }

    /// Fails unless exactly the running holders are counted, and every request that fits is granted.
    pub(super) fn check_settled(&self, server: &Server) -> Result<(), String> {
        let requests = self.requests(server);
        for (key, slots) in SLOTS {
            let mut expected: Vec<&str> = running(&requests[key]).map(|it| &*it.uid).collect();
            if expected.len() < slots {
                return Err(format!("limit {key} has a free slot and a waiting request"));
            }

            let mut counted = counted_holders(server, key);
            counted.sort();
            expected.sort_unstable();
            if counted != expected {
                return Err(format!("limit {key} counts {counted:?}, not {expected:?}"));
            }
        }
        Ok(())
    }

    /// Returns the unfinished requests for each limit.
    fn requests(&self, server: &Server) -> BTreeMap<&'static str, Vec<Request>> {
        let mut requests = BTreeMap::from(SLOTS.map(|(key, _)| (key, Vec::new())));
        let mut add = |key: &str, uid: &str, is_running| {
            let uid = uid.to_owned();
            requests
                .get_mut(key)
                .unwrap()
                .push(Request { uid, is_running });
        };

        for pod in server.pods().map(|seen| &seen.pod) {
            if let Some(key) = pod
                .annotations
                .get(names::SLOTS)
                .or(pod.annotations.get(names::LOCKS))
                && pod.phase != Phase::Succeeded
            {
                add(key, pod.uid.as_str(), !pod.is_gated());
            }
        }
        for job in server.jobs() {
            let key = text(&job["metadata"]["annotations"][names::SLOTS]);
            let is_running = job["spec"]["suspend"] == false;
            add(key, text(&job["metadata"]["uid"]), is_running);
        }
        for claim in server.claims().map(|seen| &seen.claim) {
            if !claim.spec.release {
                add(
                    &claim.spec.slots[0].limit,
                    claim.uid.as_str(),
                    claim.is_granted(),
                );
            }
        }
        if let Some(uid) = &self.deleted_job {
            add("orphaned", uid, true);
        }
        requests
    }
}

fn running(requests: &[Request]) -> impl Iterator<Item = &Request> {
    requests.iter().filter(|it| it.is_running)
}

/// Returns the uids in the status of a limit, a lock, or a family's workers.
fn counted_holders(server: &Server, key: &str) -> Vec<String> {
    server
        .limits()
        .filter(|limit| limit.key.name.as_str().starts_with(key))
        .flat_map(|limit| limit.status.read().unwrap().entries())
        .map(|lease| lease.uid.to_string())
        .collect()
}

/// Queues a request on every limit that the controller has counted.
fn add_waiters(server: &mut Server) {
    for (key, _) in SLOTS {
        let name = format!("{key}-next");
        match key {
            // Nothing protects a limit until the sweep has found the pod that bypassed admission.
            BYPASSED => {}
            "claimed" => create_claim(server, &name, key, None),
            _ => drop(server.create_pod(pod(&name, key), false)),
        }
    }
}

/// Creates the pod of each resumed Job, and runs every pod that has no gate.
fn start_pods(server: &mut Server) {
    for mut job in server.jobs().cloned().collect::<Vec<_>>() {
        let name = format!("of-{}", text(&job["metadata"]["name"]));
        if job["spec"]["suspend"] == false && uid_of(server, &name).is_none() {
            let mut pod = Pod::new(NAMESPACE.into(), name.into());
            pod.labels = [(JOB_UID.into(), text(&job["metadata"]["uid"]).into())].into();
            server.create_pod(pod, false);
            job["status"] = json!({"active": 1});
            server.put_job(Writer::User, job);
        }
    }

    for uid in server.pods_that(|pod| !pod.is_gated() && pod.node.is_none()) {
        server.edit_pod_as_node(&uid, |pod| {
            pod.node = Some("n".into());
            pod.phase = Phase::Running;
            pod.container = Container::Running;
        });
    }
}

fn uid_of(server: &Server, name: &str) -> Option<Uid> {
    server.pods_that(|pod| pod.name.as_str() == name).pop()
}

fn edit_pod(server: &mut Server, name: &str, change: impl FnOnce(&mut Pod)) {
    server.edit_pod_as_node(&uid_of(server, name).unwrap(), change);
}

fn finish(pod: &mut Pod) {
    pod.phase = Phase::Succeeded;
    pod.container = Container::Terminated;
    pod.kubelet = Kubelet::Stopped;
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn create_limit(server: &mut Server, key: &str, slots: usize) {
    let (kind, spec) = match key {
        LOCK => (LimitKind::Lock, json!({})),
        FAMILY => (LimitKind::Limit, json!({"slots": slots, "perWorker": {}})),
        "confirmed" => (
            LimitKind::Limit,
            json!({"slots": slots, "releasePolicy": "Confirmed"}),
        ),
        _ => (LimitKind::Limit, json!({"slots": slots})),
    };
    let manifest = json!({"metadata": {"name": key, "namespace": NAMESPACE}, "spec": spec});
    let limit = translate::limit(kind, serde_json::from_value(manifest).unwrap());
    server.create_limit(&limit.key, limit.spec.read().unwrap().clone());
}

fn pod(name: &str, key: &str) -> Pod {
    let mut pod = Pod::new(NAMESPACE.into(), name.into());
    match key {
        LOCK => pod.annotate(names::LOCKS, key),
        _ => pod.annotate(names::SLOTS, key),
    }
    if key == FAMILY {
        pod.labels.insert(names::WORKER.into(), "w".into());
    }
    pod
}

/// Returns a Job that has passed admission.
fn job(key: &str) -> Value {
    json!({"spec": {"suspend": true}, "status": {}, "metadata": {"name": key, "namespace": NAMESPACE,
        "annotations": {(names::SLOTS): key}, "labels": {(names::MANAGED): names::MANAGED_VALUE}}})
}

/// Creates a claim whose lease outlasts the run.
fn create_claim(server: &mut Server, name: &str, key: &str, pod: Option<PodReference>) {
    let spec = json!({"holder": name, "session": name, "user": "user", "slots": [{"limit": key}],
        "leaseDurationSeconds": 3_600, "podRef": pod});
    let spec: SlotClaimSpec = serde_json::from_value(spec).unwrap();
    server
        .create_claim(Writer::User, &NAMESPACE.into(), &name.into(), &spec)
        .unwrap();
}
