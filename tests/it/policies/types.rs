//! Checks that the Kubernetes type checker reports no warnings for the policies, since
//! `kubectl describe` would display them to every user.

use k8s_openapi::api::admissionregistration::v1::ValidatingAdmissionPolicy;
use kube::Api;
use kube::api::ListParams;

use super::cluster::policy_cluster;
use crate::chart::helm::wait_for;

#[tokio::test]
async fn policies_have_no_type_check_warnings() {
    let admin = policy_cluster("types").await.plane.client();
    let policies: Api<ValidatingAdmissionPolicy> = Api::all(admin);
    wait_for("checked policies without warnings", async || {
        let listed = policies.list(&ListParams::default()).await;
        let listed = listed.map_err(|error| error.to_string())?.items;
        assert!(listed.len() > 10, "{} policies", listed.len());
        for policy in listed {
            let name = policy.metadata.name.unwrap();
            let status = policy.status.unwrap_or_default();
            if status.observed_generation != policy.metadata.generation {
                return Err(format!("{name} is not checked yet"));
            }
            let warnings = status.type_checking.unwrap().expression_warnings;
            let warnings = warnings.unwrap_or_default();
            assert!(warnings.is_empty(), "{name}: {warnings:?}");
        }
        Ok(())
    })
    .await;
}
