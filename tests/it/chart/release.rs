//! Tests the lifecycle of a release on a real control plane.
//!
//! Existing workloads are unaffected, an identical upgrade is a no-op, users get their roles, and
//! grants use a dedicated FlowSchema. [`super::uninstall`] covers the uninstall.

use http::Request;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::flowcontrol::v1::FlowSchema;
use kube::api::{Api, DynamicObject, Patch, PatchParams, PostParams};
use kube::client::Body;
use serde_json::json;

use super::helm::{NAMESPACE, RELEASE, wait_for};
use super::helm_cluster::{HelmCluster, api};

impl HelmCluster {
    /// Creates a workload that the policies would deny, and a pod that runs without a gate.
    async fn create_preexisting_workloads(&self) {
        let labels = json!({"app": "old"});
        let spec = json!({"containers": [{"name": "main", "image": "none"}]});
        let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "old"},
            "spec": {"replicas": 0, "selector": {"matchLabels": labels}, "template": {
                "metadata": {"labels": labels, "annotations": {"sluice.dev/slots": "GPU"}}, "spec": spec}}});
        let pod = json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "old", "annotations": {"sluice.dev/slots": "GPU"}, "finalizers": ["example.com/a"]},
            "spec": spec});
        for (kind, object) in [
            (("apps", "v1", "Deployment"), deployment),
            (("", "v1", "Pod"), pod),
        ] {
            let object: DynamicObject = serde_json::from_value(object).unwrap();
            let api = api(self.plane.client(), kind, Some(&self.team));
            api.create(&PostParams::default(), &object).await.unwrap();
        }
        self.wait_for_running("old").await;
    }

    async fn preexisting_workloads_are_unaffected(&self) {
        self.kubectl("scale deployment/old --replicas=1");
        self.kubectl("scale deployment/old --replicas=0");
        self.kubectl("label deployment/old a=b");
        self.kubectl("label pod/old a=b");
        // The controller finds such pods and labels them.
        let controller = self.controller().await;
        let pods: Api<Pod> = Api::namespaced(controller, &self.team);
        let label = Patch::Merge(json!({"metadata": {"labels": {"sluice.dev/managed": "true"}}}));
        pods.patch("old", &PatchParams::default(), &label)
            .await
            .unwrap();
        let finalizers = r#"{"metadata":{"finalizers":null}}"#;
        self.kubectl(&format!("patch pod/old --type=merge -p '{finalizers}'"));
        self.kubectl("delete pod/old deployment/old --timeout=60s");
    }

    async fn identical_upgrade_changes_nothing(&self) {
        let before = self.release_objects().await;
        assert!(before.len() > 25, "{before:?}");
        self.helm.upgrade(&[]).await.unwrap();
        assert_eq!(before, self.release_objects().await);
        // An upgrade with a different value changes only the affected objects.
        self.helm
            .upgrade(&["controller.maxPriority=5"])
            .await
            .unwrap();
        let after = self.release_objects().await;
        let changed: Vec<&String> = after.iter().filter(|line| !before.contains(line)).collect();
        // The warnings about a priority contain the maximum.
        let expected = [
            "Deployment sluice 2",
            "ValidatingAdmissionPolicy sluice-edit-hint 2",
            "ValidatingAdmissionPolicy sluice-hint 2",
            "ValidatingAdmissionPolicy sluice-job-hint 2",
            "ValidatingAdmissionPolicy sluice-limit-hint 2",
        ];
        assert_eq!(changed, expected);
    }

    async fn user_roles_are_aggregated(&self) {
        let can = async |user: &str, verb: &str, what: &str| {
            let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "metadata": {},
                "spec": {"user": user, "resourceAttributes": {"group": "sluice.dev", "namespace": self.team,
                    "verb": verb, "resource": what.split('/').next(), "subresource": what.split('/').nth(1)}}});
            let kind = ("authorization.k8s.io", "v1", "SubjectAccessReview");
            let review: DynamicObject = serde_json::from_value(review).unwrap();
            let response = api(self.plane.client(), kind, None)
                .create(&PostParams::default(), &review)
                .await
                .unwrap();
            response.data["status"]["allowed"] == true
        };
        for role in ["view", "edit", "admin"] {
            let user = format!("--clusterrole={role} --user={role}");
            self.kubectl(&format!("create rolebinding {role} {user}"));
            wait_for("the role binding to take effect", async || {
                let reads = can(role, "get", "locks").await;
                reads
                    .then_some(())
                    .ok_or(format!("{role} cannot read locks"))
            })
            .await;
        }
        wait_for("the admin role to be aggregated", async || {
            let creates =
                can("admin", "create", "locks").await && can("admin", "create", "slotclaims").await;
            creates
                .then_some(())
                .ok_or("admin cannot create locks and claims".to_owned())
        })
        .await;
        for what in ["concurrencylimits", "locks"] {
            for verb in [
                "get", "list", "watch", "create", "update", "patch", "delete",
            ] {
                let reads = ["get", "list", "watch"].contains(&verb);
                assert_eq!(can("view", verb, what).await, reads, "view {verb} {what}");
                assert_eq!(can("edit", verb, what).await, reads, "edit {verb} {what}");
                assert!(can("admin", verb, what).await, "admin {verb} {what}");
            }
            let status = format!("{what}/status");
            for role in ["view", "edit", "admin"] {
                assert!(
                    !can(role, "update", &status).await && !can(role, "patch", &status).await,
                    "{role} {status}"
                );
                assert!(!can(role, "bypass", what).await, "{role} bypass {what}");
            }
        }
        for role in ["view", "edit", "admin"] {
            assert!(can(role, "list", "slotclaims").await, "{role} lists claims");
            for verb in ["create", "patch", "delete"] {
                let writes = can(role, verb, "slotclaims").await;
                assert_eq!(writes, role == "admin", "{role} {verb} slotclaims");
            }
            assert!(!can(role, "patch", "slotclaims/status").await, "{role}");
        }
        assert!(can("admin", "update", "concurrencylimits/scale").await);
    }

    /// A response header identifies the FlowSchema that matched the request.
    async fn grants_use_a_dedicated_flow_schema(&self) {
        let schemas: Api<FlowSchema> = Api::all(self.plane.client());
        let ours = schemas.get(RELEASE).await.unwrap().metadata.uid.unwrap();
        let controller = self.controller().await;
        let flow_schema = async |method: &str, path: &str| {
            let request = Request::builder().method(method).uri(path);
            let request = request.header("content-type", "application/merge-patch+json");
            let response = controller
                .send(request.body(Body::from(b"{}".to_vec())).unwrap())
                .await
                .unwrap();
            let flow_schema = response
                .headers()
                .get("x-kubernetes-pf-flowschema-uid")
                .unwrap();
            flow_schema.to_str().unwrap().to_owned()
        };
        let pod = format!("/api/v1/namespaces/{}/pods/first", self.team);
        wait_for("the FlowSchema to take effect", async || {
            let is_ours = flow_schema("GET", &pod).await == ours;
            is_ours
                .then_some(())
                .ok_or("another FlowSchema matched".to_owned())
        })
        .await;
        let limits = "/apis/sluice.dev/v1alpha1";
        for (method, path) in [
            ("PATCH", pod.clone()),
            ("PATCH", format!("{pod}/status")),
            ("GET", "/api/v1/pods?limit=1".to_owned()),
            ("GET", format!("{limits}/locks?limit=1")),
            (
                "PATCH",
                format!(
                    "{limits}/namespaces/{}/concurrencylimits/gpu/status",
                    self.team
                ),
            ),
            ("GET", format!("{limits}/slotclaims?limit=1")),
            (
                "PATCH",
                format!("{limits}/namespaces/{}/slotclaims/none/status", self.team),
            ),
        ] {
            assert_eq!(flow_schema(method, &path).await, ours, "{method} {path}");
        }
        let election = schemas.get("sluice-leader-election").await.unwrap();
        let lease = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/{RELEASE}");
        assert_eq!(
            Some(flow_schema("GET", &lease).await),
            election.metadata.uid
        );
        let events = format!(
            "/apis/events.k8s.io/v1/namespaces/{}/events/none",
            self.team
        );
        assert_ne!(
            flow_schema("PATCH", &events).await,
            ours,
            "events must not use the release's FlowSchema"
        );
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn install_upgrade_uninstall_and_reinstall() {
        let cluster = HelmCluster::start().await;
        cluster.create_preexisting_workloads().await;
        let notes = cluster.helm.install(&[]).await.unwrap();
        assert!(
            notes.contains("serves all namespaces") && !notes.contains("WARNING"),
            "{notes}"
        );
        cluster.wait_for_controller_pods().await;
        cluster.create_first_waiting_pod().await;
        cluster.preexisting_workloads_are_unaffected().await;
        cluster.identical_upgrade_changes_nothing().await;
        cluster.user_roles_are_aggregated().await;
        cluster.grants_use_a_dedicated_flow_schema().await;
        cluster.uninstall_fails_with_too_many_waiting_pods().await;
        cluster.uninstall_ungates_every_pod().await;
        cluster.only_data_and_claimer_role_remain().await;
        cluster.reinstall_for_one_namespace().await;
        cluster.everything_can_be_deleted().await;
    }
}
