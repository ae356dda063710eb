//! Checks that the Kubernetes type checker reports no warnings for the policies, since
//! `kubectl describe` would display them to every user.

use k8s_openapi::api::admissionregistration::v1::ValidatingAdmissionPolicy;
use kube::Api;
use kube::api::ListParams;

use super::plane::world;
use crate::chart::helm::eventually;

#[tokio::test]
async fn the_type_checker_has_no_warnings_about_the_policies() {
    let admin = world("types").await.plane.client();
    let policies: Api<ValidatingAdmissionPolicy> = Api::all(admin);
    eventually("checked policies without warnings", async || {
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
