//! One team that has every situation at once, with limits that another namespace shares.

use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use crate::support::{Fixture, TestNamespace};

/// The name of another team's holder.
pub(super) const FOREIGN_HOLDER: &str = "foreign-holder";
/// The shared limits and locks that the team requests, and that exist.
pub(super) const REQUESTED: [&str; 6] = ["matlab", "paused", "private", "db", "deploy", "wide"];
/// The shared limit that is quarantined, and that the team does not request.
pub(super) const UNREQUESTED: &str = "broken";

/// A waiting request, and the reason that the manual gives for it.
pub(super) struct Wait {
    /// The argument of `sluice why`.
    pub(super) subject: &'static str,
    pub(super) reason: &'static str,
    /// The reason for a user who cannot read the limit, if no event has the cause.
    pub(super) without_limit: Option<&'static str>,
}

const fn wait(subject: &'static str, reason: &'static str) -> Wait {
    Wait {
        subject,
        reason,
        without_limit: None,
    }
}

#[rustfmt::skip]
pub(super) const WAITS: [Wait; 20] = [
    wait("oversized-1", "ExceedsLimit"),
    wait("plain-1", "WaitingForSlots"),
    wait("plain-2", "WaitingForSlots"),
    wait("plain-3", "WaitingForSlots"),
    wait("oversized-2", "ExceedsLimit"),
    wait("late", "WaitingForSlots"),
    Wait { without_limit: Some("SlotTimeout"), ..wait("only-timeout", "WaitingForSlots") },
    Wait { without_limit: Some("LimitNotReadable"), ..wait("silent", "WaitingForSlots") },
    wait("misspelt", "LimitNotFound"),
    wait("no-prefix", "LimitNotFound"),
    wait("on-pause", "LimitPaused"),
    wait("excluded", "NamespaceNotAllowed"),
    wait("checkout-new", "WaitingForSlots"),
    wait("behind-crash", "WaitingForSlots"),
    wait("report-run", "WaitingForSlots"),
    // More of these are waiting than the reservation leaves slots free.
    wait("small-1", "SlotsReserved"),
    wait("small-2", "SlotsReserved"),
    wait("small-3", "SlotsReserved"),
    wait("both", "WaitingForSlots"),
    wait("job/whole", "WaitingForSlots"),
];

/// The namespaces of the team, of the limits, and of another team.
pub(super) struct Cluster<'a> {
    pub(super) team: &'a TestNamespace,
    pub(super) owner: &'a TestNamespace,
    other: &'a TestNamespace,
}

impl<'a> Cluster<'a> {
    /// Creates every situation in a fixture of three namespaces, which has only an API server.
    pub(super) async fn create(fixture: &'a Fixture) -> Self {
        let [team, owner, other] = [0, 1, 2].map(|index| fixture.nth_namespace(index));
        let cluster = Self { team, owner, other };
        cluster.create_limits().await;
        cluster.create_deadlocked_rollout().await;
        cluster.create_crashing_holder().await;
        cluster.create_reservation().await;
        cluster.create_queue().await;
        cluster.create_run_of_an_edited_cron_job().await;
        cluster.wait_for_events().await;
        cluster
    }

    /// Returns the key of a shared limit or lock.
    pub(super) fn shared(&self, name: &str) -> String {
        format!("{}/{name}", self.owner.namespace())
    }

    async fn create_limits(&self) {
        let everyone = json!({"from": "All"});
        for (name, mut spec) in [
            ("matlab", json!({"slots": 2})),
            ("octave", json!({"slots": 2})),
            ("db", json!({"slots": 2})),
            ("wide", json!({"slots": 4, "reserveAfterSeconds": 0})),
            ("paused", json!({"slots": 1, "mode": "Paused"})),
            ("gpu", json!({"slots": 1, "perWorker": {}})),
            (UNREQUESTED, json!({"slots": 1})),
        ] {
            spec["allowedNamespaces"] = everyone.clone();
            self.owner.create_limit(name, spec).await;
        }
        self.owner
            .create_limit("private", json!({"slots": 1}))
            .await;
        self.owner
            .create_lock("deploy", json!({"allowedNamespaces": everyone}))
            .await;
        self.team.create_limit("cache", json!({"slots": 1})).await;
        self.owner.run_sluice(&format!("quarantine {UNREQUESTED}"));
    }

    async fn create_deadlocked_rollout(&self) {
        let db = self.shared("db");
        let pod = || self.team.pod("").slots(&db);
        self.team.create_deployment("checkout", 2, pod()).await;

        for (name, hash) in [("a", "old"), ("b", "old"), ("new", "new")] {
            let name = format!("checkout-{name}");
            let template = pod().label("pod-template-hash", hash).template();
            let owner = owner("apps/v1", "ReplicaSet", &format!("checkout-{hash}"));
            self.create_owned("v1", "Pod", &name, owner, template).await;
            if hash == "old" {
                self.set_running(&name, json!({"running": {}})).await;
            }
        }

        let status = json!({"observedGeneration": 1, "replicas": 3, "updatedReplicas": 1});
        let status = Patch::Merge(json!({"status": status}));
        let deployments = self.team.api::<Deployment>();
        deployments
            .patch_status("checkout", &PatchParams::default(), &status)
            .await
            .unwrap();
    }

    async fn create_crashing_holder(&self) {
        let lock = self.shared("deploy");
        let crashing = self.team.pod("crashing").locks(&lock).restarts();
        crashing.create().await;
        let state = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        self.set_running("crashing", state).await;
        self.team.pod("behind-crash").locks(&lock).create().await;
    }

    async fn create_reservation(&self) {
        let wide = self.shared("wide");
        self.other
            .create_granted_pod("half", &format!("{wide}=2"))
            .await;
        let large = self.other.pod("large").slots(&format!("{wide}=4"));
        let large = large.create().await;
        self.other.wait_for_second_after(&large).await;
        for name in ["small-1", "small-2", "small-3"] {
            self.team.pod(name).slots(&wide).create().await;
        }
    }

    async fn create_queue(&self) {
        let matlab = self.shared("matlab");
        self.other
            .create_granted_pod(FOREIGN_HOLDER, &format!("{matlab}=2"))
            .await;

        let oversized = format!("{matlab}=5");
        for (name, slots, has_timeout) in [
            ("oversized-1", oversized.as_str(), false),
            ("plain-1", &matlab, false),
            ("plain-2", &matlab, false),
            ("plain-3", &matlab, false),
            ("oversized-2", &oversized, false),
            ("late", &matlab, true),
            ("only-timeout", &matlab, true),
            ("silent", &matlab, false),
            ("misspelt", &self.shared("matlba"), true),
            ("no-prefix", "matlab", false),
            ("on-pause", &self.shared("paused"), false),
            ("excluded", &self.shared("private"), false),
            ("both", &format!("cache, {matlab}"), false),
        ] {
            let mut pod = self.team.pod(name).slots(slots);
            if has_timeout {
                // The timeout is the newest event.
                pod = pod.annotation("sluice.dev/timeout", "5s");
            }
            pod.create().await;
        }

        let template = self.team.pod("").ungated().template();
        let job = json!({"apiVersion": "batch/v1", "kind": "Job",
            "metadata": {"name": "whole", "labels": {"sluice.dev/managed": "true"},
                "annotations": {"sluice.dev/slots": matlab}},
            "spec": {"suspend": true, "podReplacementPolicy": "Failed", "template": template}});
        self.team.apply_json(job).await;
    }

    async fn create_run_of_an_edited_cron_job(&self) {
        let [previous, current] =
            ["matlab", "octave"].map(|name| self.team.pod("").slots(&self.shared(name)).template());
        for template in [&previous, &current] {
            let cron_job = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "report"},
                "spec": {"schedule": "0 3 * * *", "jobTemplate": {"spec": {"template": template}}}});
            self.team.apply_json(cron_job).await;
        }

        let job = json!({"metadata": {}, "spec": {"template": previous}});
        let cron_job = owner("batch/v1", "CronJob", "report");
        self.create_owned("batch/v1", "Job", "report-1", cron_job, job)
            .await;
        let job = owner("batch/v1", "Job", "report-1");
        self.create_owned("v1", "Pod", "report-run", job, previous)
            .await;
    }

    /// Waits for each request's events, and deletes those that the situations lack.
    async fn wait_for_events(&self) {
        for wait in &WAITS {
            let name = wait.subject.trim_start_matches("job/");
            self.team.wait_for_event(name, wait.reason).await;
        }
        for name in ["late", "only-timeout", "misspelt"] {
            self.team.wait_for_event(name, "SlotTimeout").await;
        }
        for name in ["silent", "only-timeout"] {
            self.team.run_kubectl(&format!(
                "delete events --field-selector=involvedObject.name={name},reason!=SlotTimeout"
            ));
        }
    }

    async fn create_owned(
        &self,
        version: &str,
        kind: &str,
        name: &str,
        owner: Value,
        mut object: Value,
    ) {
        object["apiVersion"] = version.into();
        object["kind"] = kind.into();
        object["metadata"]["name"] = name.into();
        object["metadata"]["ownerReferences"] = json!([owner]);
        self.team.apply_json(object).await;
    }

    /// Waits for a pod's grant, and writes the status that its kubelet would.
    async fn set_running(&self, pod: &str, state: Value) {
        self.team.wait_for_granted(pod).await;
        let container = json!({"name": "main", "image": "none", "imageID": "", "ready": false,
            "restartCount": 3, "state": state});
        let status = json!({"status": {"phase": "Running", "containerStatuses": [container]}});
        self.team
            .pods()
            .patch_status(pod, &PatchParams::default(), &Patch::Merge(status))
            .await
            .unwrap();
    }
}

fn owner(version: &str, kind: &str, name: &str) -> Value {
    json!({"apiVersion": version, "kind": kind, "name": name, "uid": name, "controller": true})
}
