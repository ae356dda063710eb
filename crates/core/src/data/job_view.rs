//! The Job-specific part of a request, and lists of a Job's pods.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{RequestView, Uid, Version};

/// The fields of a request that only a whole Job has.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct JobView {
    /// The value of `spec.suspend`. While it is set, no pods are created and running pods are
    /// stopped.
    pub suspended: bool,
    /// The Job is active but has never had a pod.
    pub lacks_pods: bool,
    /// Whether one of its pods is terminating or not ready.
    pub is_unready: bool,
    /// The number of its pods that are being deleted.
    pub terminating: u32,
    /// The Job has stopped waiting and was resumed without pods, so that the Job controller fails
    /// it.
    pub failing: bool,
    /// The fields that bound the number of its pods.
    pub size: JobSize,
}

/// The fields of a Job's spec that bound the number of its pods. A field is `None` if it is absent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct JobSize {
    /// The value of `spec.parallelism`.
    pub parallelism: Option<u32>,
    /// The value of `spec.completions`.
    pub completions: Option<u32>,
}

impl JobSize {
    /// Returns the highest number of pods that run in parallel.
    pub fn parallel_pods(self) -> u32 {
        let parallelism = self.parallelism.unwrap_or(1);
        parallelism.min(self.completions.unwrap_or(parallelism))
    }
}

/// The summary of a consistent list of a Job's pods.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JobPodList {
    /// The version of the list.
    pub version: Version,
    /// The pods that may be running.
    pub live: BTreeSet<Uid>,
}

/// A list of a Job's pods, and the fate of the live pods of the previous list.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JobPods {
    /// The summary, which the next [`super::Effect::ReadJobPods`] repeats.
    pub list: Arc<JobPodList>,
    /// The pods that are live in either list. One that was removed in between appears with each of
    /// its last versions, oldest first, as far as the server still has them.
    pub versions: Vec<RequestView>,
}
