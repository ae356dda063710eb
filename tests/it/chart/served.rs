//! End-to-end test of a running release.
//!
//! The controller must perform all its functions with only the release's ServiceAccount, and no
//! request may be denied. The release is then upgraded while pods are holding and waiting, and
//! uninstalled while users keep creating pods.

use std::convert::Infallible;
use std::ops::Deref;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams};
use serde_json::json;
use sluice::api::names;

use super::audit::Rights;
use super::helm::RELEASE;
use super::rbac;
use super::scenarios;
use super::site::{MANY_START, Site};
use super::stage::{api, asking};
use crate::cli::check::findings;
use crate::support::tools::run_to_exit;
use crate::support::{Fixture, PodFacts as _, TestNamespace};

/// Namespaces of a site: one for each story, and one for what comes after.
const NAMESPACES: usize = scenarios::NAMESPACES + 1;
/// The account of the uninstall hook.
const CLEANUP: &str = "sluice-cleanup";
/// How often a user creates a pod during an uninstall.
const BETWEEN_COMERS: Duration = Duration::from_millis(50);

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn cluster_wide() {
    let mut site = Site::cluster_wide(NAMESPACES, &[MANY_START]).await;
    scenarios::all(&site.fixture, &site.audit).await;
    site.people_hold_and_wait().await;
    let people = site.people().namespace().to_owned();
    site.looking_changes_nothing(&people, "third").await;
    site.a_check_finds_all_well_or_says_what_is_not().await;
    site.a_missing_guard_is_told().await;
    site.an_upgrade_loses_nothing().await;
    site.fixture.quiescent().await;
    site.rights_are_all_used(&[
        &rbac::SERVED,
        &rbac::EVERYWHERE,
        &rbac::CLUSTER_SCOPED,
        &rbac::TURNS,
    ]);
    site.an_uninstall_leaves_nobody_waiting().await;
}

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn in_listed_namespaces() {
    let mut site = Site::for_namespaces(NAMESPACES, past_admission).await;
    site.a_pod_that_came_past_admission_counts().await;
    scenarios::all(&site.fixture, &site.audit).await;
    site.people_hold_and_wait().await;
    site.fixture.quiescent().await;
    site.rights_are_all_used(&[&rbac::SERVED, &rbac::CLUSTER_SCOPED, &rbac::TURNS]);
    site.an_uninstall_leaves_nobody_waiting().await;
}

/// Before the install a pod takes a slot that is not counted.
async fn past_admission(fixture: &Fixture) {
    let space = fixture.nth_namespace(scenarios::NAMESPACES);
    space.limit_with("old", json!({"slots": 1})).await;
    space.pod("old").ungated().slots("old").create().await;
    space.running("old").await;
}

impl Site {
    /// The namespace for what comes after the stories.
    fn people(&self) -> &<Fixture as Deref>::Target {
        self.fixture.nth_namespace(scenarios::NAMESPACES)
    }

    async fn a_pod_that_came_past_admission_counts(&self) {
        let people = self.people();
        people.holders("old", ["old"]).await;
        people
            .pod_is("old", "labelled", |it| {
                it.labels().contains_key(names::MANAGED)
            })
            .await;
    }

    /// `first` and `second` hold, `third` and `fourth` wait; `licensed` holds what only proof frees.
    async fn people_hold_and_wait(&self) {
        let people = self.people();
        people.limit("gpu", 2).await;
        let confirmed = json!({"slots": 1, "releasePolicy": "Confirmed"});
        people.limit_with("licence", confirmed).await;
        for (name, slots) in [
            ("first", "gpu"),
            ("second", "gpu"),
            ("third", "gpu"),
            ("fourth", "gpu"),
            ("licensed", "licence"),
            ("unlicensed", "licence"),
        ] {
            let pod = people.pod(name).ungated().slots(slots).create().await;
            assert!(pod.is_gated(), "{name}: {:?}", pod.spec);
            if ["first", "second", "licensed"].contains(&name) {
                people.granted(name).await;
            }
        }
    }

    /// `sluice check` on a release that works, and with a limit in quarantine.
    async fn a_check_finds_all_well_or_says_what_is_not(&self) {
        let (passed, results) = findings(&self.fixture, "check");
        let checks = [
            "server",
            "crds",
            "admission",
            "guards",
            "controller",
            "leader",
            "rights",
            "limits",
            "pods",
        ];
        assert_eq!(results, checks.map(|it| format!("{it} ok")), "{results:?}");
        assert!(passed);
        let people = self.people();
        let namespace = people.namespace();
        people.sluice("quarantine climit/gpu");
        people
            .limit_is("gpu", "in quarantine", |it| {
                it.holds("Quarantined").is_some()
            })
            .await;
        let (passed, results) = findings(&self.fixture, "check");
        assert!(
            results.contains(&"limits failed".to_owned()) && !passed,
            "{results:?}"
        );
        let shown = self.fixture.sluice_command("check").output().unwrap();
        let shown = String::from_utf8(shown.stdout).unwrap();
        let named = format!("quarantined and not granting: {namespace}/gpu");
        assert!(shown.contains(&named), "{shown}");
        people.sluice("quarantine climit/gpu --end");
        people
            .limit_is("gpu", "trusted", |it| it.holds("Quarantined").is_none())
            .await;
    }

    /// A person softens a policy, or removes a binding: every limit says so within seconds, and which. The upgrade puts the
    /// last one back.
    async fn a_missing_guard_is_told(&self) {
        let present = ["False", "PoliciesPresent"];
        self.unguarded(present, "in force").await;
        let api = |kind| {
            let kind = ("admissionregistration.k8s.io", "v1", kind);
            api(self.fixture.client(), kind, None)
        };
        let validating = api("ValidatingAdmissionPolicyBinding");
        for (actions, expected) in [
            (["Audit"], ["True", "PoliciesMissing"]),
            (["Deny"], present),
        ] {
            let change = Patch::Merge(json!({"spec": {"validationActions": actions}}));
            let params = PatchParams::default();
            let changed = validating.patch("sluice-request", &params, &change);
            changed.await.unwrap();
            self.unguarded(expected, "").await;
        }
        for (bindings, name) in [
            (api("MutatingAdmissionPolicyBinding"), "sluice-gate"),
            (validating, "sluice-guard"),
        ] {
            let mut binding = bindings.get(name).await.unwrap();
            let deleted = bindings.delete(name, &DeleteParams::default()).await;
            deleted.unwrap();
            self.unguarded(["True", "PoliciesMissing"], name).await;
            if name == "sluice-guard" {
                break;
            }
            binding.metadata.resource_version = None;
            binding.metadata.uid = None;
            let created = bindings.create(&PostParams::default(), &binding).await;
            created.unwrap();
            self.unguarded(present, "").await;
        }
    }

    async fn unguarded(&self, expected: [&str; 2], says: &str) {
        self.people()
            .limit_is("gpu", &format!("Unguarded={expected:?}"), |it| {
                it.has_condition("Unguarded", expected, says)
            })
            .await;
    }

    /// While the controller is away a holder ends, another is deleted whose end needs proof, a waiting pod is deleted, and one
    /// comes that may go first by the new value. All other holders keep their slots.
    async fn an_upgrade_loses_nothing(&mut self) {
        let before = self.people().limit_now("gpu").await;
        let people = self.people();
        let proof = json!({"releasePolicy": "Confirmed"});
        people.lock_with("database", proof).await;
        for name in ["primary", "standby"] {
            people.pod(name).ungated().locks("database").create().await;
        }
        people.running("primary").await;
        let values = ["controller.maxPriority=5", MANY_START];
        self.upgrade(&values, async |fixture| {
            let people = fixture.nth_namespace(scenarios::NAMESPACES);
            a_tenant_sees_that_no_controller_runs(people);
            people.end("first").await;
            people.succeeded("first").await;
            people.delete("third").await;
            people.gone("third").await;
            // Its end has to be confirmed, and its kubelet does that.
            people.delete("primary").await;
            people.gone("primary").await;
            let urgent = people.pod("urgent").ungated().slots("gpu");
            let urgent = urgent.annotation(names::PRIORITY, "5").create().await;
            assert!(urgent.is_gated(), "{:?}", urgent.spec);
        })
        .await;
        let people = self.people();
        people.granted("urgent").await;
        people.granted("standby").await;
        people.holders("gpu", ["second", "urgent"]).await;
        people.is_gated("fourth").await;
        people.is_gated("unlicensed").await;
        let after = people.limit_now("gpu").await;
        assert_eq!(after.lease("second"), before.lease("second"));
        self.unguarded(["False", "PoliciesPresent"], "").await;
        self.people().end("second").await;
        self.people().granted("fourth").await;
        let fifth = self.people().pod("fifth").ungated().slots("gpu");
        fifth.create().await;
    }

    /// The controller has made use of every right that it has, and was refused nothing.
    fn rights_are_all_used(&self, granted: &[&[&str]]) {
        self.audit.nothing_was_forbidden_to(RELEASE);
        let (mut used, granted) = (self.audit.used_by(RELEASE), plain(granted));
        let seldom = plain(&[&rbac::SELDOM]);
        used.extend(seldom.intersection(&granted).cloned());
        assert_eq!(used, granted);
    }

    /// People go on creating pods during the uninstall. In the end none is gated or kept from going.
    async fn an_uninstall_leaves_nobody_waiting(&mut self) {
        let queued = json!({"apiVersion": "batch/v1", "kind": "Job",
            "metadata": {"name": "queued", "annotations": {(names::SLOTS): "licence"}},
            "spec": {"template": self.people().pod("unused").ungated().template()}});
        self.people().apply_json(queued).await;
        let before = self.fixture.history().await.revision();
        let crowd = people_keep_coming(self.people().pods());
        let printed = tokio::select! {
            printed = self.uninstall(true) => printed.unwrap(),
            never = crowd => match never {},
        };
        assert!(printed.contains("gate and finalizer from"), "{printed}");

        for index in 0..NAMESPACES {
            let space = self.fixture.nth_namespace(index);
            for pod in space.all_pods().await {
                let place = format!("{}/{}", space.namespace(), pod.name_any());
                assert!(!pod.is_gated(), "{place} waits without an end");
                // Kubernetes has one of its own on pods of Jobs.
                let finalizers = pod.metadata.finalizers.unwrap_or_default();
                let is_free = finalizers.iter().all(|it| it != names::FINALIZER);
                assert!(is_free, "{place} cannot go");
            }
        }
        let people = self.people();
        let queued = people.kubectl("get job/queued -o jsonpath={.spec.suspend}");
        assert_eq!(queued, "false");
        people.delete("licensed").await;
        people.gone("licensed").await;
        people.running("unlicensed").await;
        self.prove(before).await;

        let did = self.audit.of(CLEANUP);
        self.audit.nothing_was_forbidden_to(CLEANUP);
        // It counts who waits before it changes anything.
        let changed = did.iter().find(|it| it.verb != "list").unwrap();
        let (verb, name) = (changed.verb.as_str(), changed.name.as_str());
        assert_eq!((verb, name), ("delete", "sluice-gate"), "{did:?}");
        let granted: [&[&str]; 2] = [&rbac::CLEANUP, &rbac::CLEANUP_CLUSTER_SCOPED];
        assert_eq!(self.audit.used_by(CLEANUP), plain(&granted));
    }
}

/// With no more than Kubernetes' own role `view` in a namespace.
fn a_tenant_sees_that_no_controller_runs(people: &TestNamespace) {
    people.kubectl("create rolebinding tenant --clusterrole=view --user=tenant");
    let tenant = people.plane().kubeconfig_as("tenant", &[]).unwrap();
    let mut why = people.sluice_here("why fourth");
    let (code, told, said) = run_to_exit(why.env("KUBECONFIG", tenant));
    assert_eq!(code, Some(0), "{said}");
    assert!(told.contains("nothing has been granted since"), "{told}");
}

/// Creates pods continuously. None may be denied.
async fn people_keep_coming(pods: Api<Pod>) -> Infallible {
    for count in 0_u64.. {
        let pod = asking(&format!("crowd-{count}"), "gpu");
        if let Err(error) = pods.create(&PostParams::default(), &pod).await {
            panic!("crowd-{count}: {error}");
        }
        tokio::time::sleep(BETWEEN_COMERS).await;
    }
    unreachable!("more pods than numbers")
}

/// Rights as the audit log names them: without names of objects.
fn plain(lists: &[&[&str]]) -> Rights {
    let rights = rbac::set(lists).into_iter();
    rights
        .map(|right| match right.split_once('[') {
            Some((resource, names)) => format!("{resource}{}", names.split_once(']').unwrap().1),
            None => right,
        })
        .collect()
}
