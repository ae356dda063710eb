//! The observed state of a controller Deployment.
//!
//! Its labels and pod template state only what should run. After a failed upgrade the old replicas
//! remain ready, so the number of ready replicas does not reveal the failure either.

use std::collections::BTreeMap;
use std::fmt;

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ListParams};
use kube::core::Selector;
use kube::{Client, ResourceExt as _};

use super::controller_health::Release;
use crate::cli::output::format;

/// The maximum number of controller pods to read.
const PODS_MAX: u32 = 100;

/// The reason why some replicas may not run the current pod template.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum IncompleteRollout {
    /// Kubernetes has not processed the latest change of the Deployment.
    NotStarted,
    /// Replicas of an earlier template remain.
    InProgress { old_replicas: i32 },
    /// Such replicas remain after `progressDeadlineSeconds`.
    Stalled { old_replicas: i32 },
}

impl fmt::Display for IncompleteRollout {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (state, old_replicas) = match self {
            Self::NotStarted => {
                return write!(formatter, "its latest change is not rolled out yet");
            }
            Self::InProgress { old_replicas } => ("is incomplete", old_replicas),
            Self::Stalled { old_replicas } => ("has exceeded its progress deadline", old_replicas),
        };
        let old = format::counted(old_replicas, "old replica");
        write!(formatter, "its rollout {state}, with {old} remaining")
    }
}

impl Release {
    /// Returns `spec.replicas` of the Deployment.
    pub(crate) fn desired_replicas(&self) -> i32 {
        let spec = self.deployment.spec.as_ref();
        spec.and_then(|spec| spec.replicas).unwrap_or(1)
    }

    /// Returns the number of ready replicas, of any template.
    pub(crate) fn ready_replicas(&self) -> i32 {
        let status = self.deployment.status.as_ref();
        status.and_then(|status| status.ready_replicas).unwrap_or(0)
    }

    /// Returns the state of the rollout, unless every replica has the current template.
    pub(crate) fn incomplete_rollout(&self) -> Option<IncompleteRollout> {
        let status = self.deployment.status.as_ref()?;
        if status.observed_generation < self.deployment.metadata.generation {
            return Some(IncompleteRollout::NotStarted);
        }

        let updated = status.updated_replicas.unwrap_or(0);
        let old_replicas = status.replicas.unwrap_or(0).saturating_sub(updated);
        if old_replicas <= 0 {
            return None;
        }

        let mut conditions = status.conditions.iter().flatten();
        if conditions
            .any(|condition| condition.reason.as_deref() == Some("ProgressDeadlineExceeded"))
        {
            Some(IncompleteRollout::Stalled { old_replicas })
        } else {
            Some(IncompleteRollout::InProgress { old_replicas })
        }
    }

    /// Reads the controller's pods, and counts the ready ones by image.
    pub(crate) async fn ready_images(
        &self,
        client: &Client,
    ) -> kube::Result<BTreeMap<String, usize>> {
        let mut images = BTreeMap::new();
        // The API server rejects a Deployment without a valid selector.
        let spec = self.deployment.spec.as_ref();
        let Some(Ok(selector)) = spec.map(|spec| Selector::try_from(spec.selector.clone())) else {
            return Ok(images);
        };

        let namespace = self.deployment.namespace().unwrap_or_default();
        let replicas = ListParams::default()
            .labels_from(&selector)
            .fields("status.phase=Running")
            .limit(PODS_MAX);
        let pods = Api::<Pod>::namespaced(client.clone(), &namespace)
            .list(&replicas)
            .await?;

        for pod in pods.into_iter().filter(is_ready) {
            let image = pod
                .spec
                .and_then(|spec| spec.containers.into_iter().next()?.image);
            *images.entry(image.unwrap_or_default()).or_default() += 1;
        }
        Ok(images)
    }
}

fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod
        .status
        .iter()
        .flat_map(|status| &status.conditions)
        .flatten();
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}
