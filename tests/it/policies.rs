//! Tests the chart's admission policies on a real API server: how they mutate pods, and which
//! requests they allow and deny.
//!
//! The policies are cluster-wide, so all tests share one control plane. [`cluster`] installs the
//! release and provides a client for each identity: `dev` and `eve`, who have every permission
//! except `bypass`; an `operator`, who also has `bypass`; the controller's account; and a kubelet.
//! [`claims`] covers `SlotClaim`s. The annotation cases come from `tests/data/cases/annotations.yaml`,
//! which the parser tests also use.
//!
//! On clusters without mutating policies, a webhook replaces them. The gating and mutation cases
//! therefore run on the newest server, on an older one with the webhook ([`replicas`]), and with
//! both mechanisms, as after the upgrade that adds the policies.
//! [`older`] covers webhook failures, and [`beta`] covers clusters that serve the policies as
//! `v1beta1`.

/// Generates three tests for each case: on the cluster with policies, on the cluster with the webhook, and on one with both.
macro_rules! by_policy_and_webhook {
    ($($case:ident,)*) => {$(
        mod $case {
            #[tokio::test]
            async fn by_policy() {
                super::$case(crate::policies::cluster::policy_cluster("policy").await).await;
            }

            #[tokio::test]
            async fn by_webhook() {
                super::$case(crate::policies::cluster::webhook_cluster("webhook").await).await;
            }

            mod long {
                #[tokio::test]
                async fn by_both() {
                    let cluster = crate::policies::cluster::cluster_with_both("both").await;
                    super::super::$case(cluster).await;
                }
            }
        }
    )*};
}

mod attempt;
mod beta;
mod builtin_controllers;
mod claims;
mod cluster;
mod creation;
mod edit_hint;
mod examples;
mod grammar;
mod guard;
mod hint;
mod jobs;
mod least_privilege;
mod manifests;
mod mistakes;
mod older;
mod placement;
mod pod_groups;
mod pod_rules;
mod reapply;
mod replicas;
mod roles;
mod rollout_hint;
mod termination;
mod tools;
mod types;
mod unrelated;
mod worker_label;
