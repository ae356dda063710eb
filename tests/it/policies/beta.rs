//! Tests the `v1beta1` mutating policies, which Kubernetes 1.34 and 1.35 can serve.
//!
//! No available test server can serve only that version: a newer server emulating 1.35 waits for
//! `v1` and never becomes ready. This server therefore serves both versions, and the test checks
//! that the policies are identical. Their behaviour is tested with `v1`.

use serde_json::json;

use super::cluster::{create_dry, patch_at, policy_cluster};
use crate::chart::helm::rendered;

const GROUP: &str = "admissionregistration.k8s.io";

#[tokio::test]
async fn v1beta1_policies_match_v1() {
    let admin = policy_cluster("beta").await.plane.client();
    let values = [r#"admission.policy="v1beta1""#];
    let objects = rendered("1.35.0", &values).await;
    let mut names = Vec::new();
    for mut object in objects {
        if object["apiVersion"] != format!("{GROUP}/v1beta1") {
            continue;
        }
        let name = object["metadata"]["name"].as_str().unwrap().to_owned();
        let resource = match object["kind"].as_str().unwrap() {
            "MutatingAdmissionPolicy" => "mutatingadmissionpolicies",
            _ => "mutatingadmissionpolicybindings",
        };
        object["metadata"]["name"] = "another".into();
        let beta = create_dry(&admin, "", &object).await.unwrap();
        let installed = format!("/apis/{GROUP}/v1/{resource}/{name}");
        let installed = patch_at(&admin, &installed, &json!({}), true).await;
        assert_eq!(beta.data["spec"], installed.unwrap().data["spec"], "{name}");
        names.push(name);
    }
    // Seven policies and their bindings.
    assert_eq!(names.len(), 14, "{names:?}");
}
