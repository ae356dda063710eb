//! The Job-specific part of a request.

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
    /// The Job has stopped waiting and was resumed without pods, so that the Job controller fails
    /// it.
    pub failing: bool,
}
