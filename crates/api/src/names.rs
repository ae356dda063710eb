//! Names of the annotations, labels, gate and finalizer that Sluice reads or writes.
//!
//! They are all defined here, so that searching for a string from a manifest leads to this file.
//! The values are parsed in [`super::request`].

/// The API group of Sluice's kinds.
pub const GROUP: &str = "sluice.dev";
/// The API version that this crate implements.
pub const VERSION: &str = "v1alpha1";
/// The `apiVersion` of Sluice's kinds.
pub const API_VERSION: &str = "sluice.dev/v1alpha1";
/// The prefix of Sluice's annotations, labels, gate and finalizer.
pub const PREFIX: &str = "sluice.dev/";

// === written by users, on pods ===

/// Annotation: the limits that a pod needs and the number of slots of each, such as
/// `gpu=1, licences/matlab=2`.
pub const SLOTS: &str = "sluice.dev/slots";
/// Annotation: the locks that a pod needs, such as `deploy-db, schema:shared`.
pub const LOCKS: &str = "sluice.dev/locks";
/// Annotation: the maximum time to wait, such as `10m`.
pub const TIMEOUT: &str = "sluice.dev/timeout";
/// Annotation: the action on timeout, `Wait` (default) or `Fail`.
pub const ON_TIMEOUT: &str = "sluice.dev/on-timeout";
/// Annotation: the queue priority, overriding the value of the pod's PriorityClass.
pub const PRIORITY: &str = "sluice.dev/priority";
/// Annotation: the action if a limit or lock does not exist, `Wait` (default) or `Ignore`.
pub const IF_MISSING: &str = "sluice.dev/if-missing";
/// Annotation: a group name. Among requests in a namespace with the same name, only the newest
/// keeps waiting.
pub const ONLY_LATEST: &str = "sluice.dev/only-latest";
/// Label: the worker of a family. This is the default `spec.perWorker.podLabel`.
pub const WORKER: &str = "sluice.dev/worker";
/// Annotation: the limits with `decay` that a pod consumes slots of once, such as `api=3`.
pub const RATE_LIMITS: &str = "sluice.dev/rate-limits";
/// Annotation: reserved for multi-pod requests; not used yet.
pub const REQUEST_GROUP: &str = "sluice.dev/group";

// === written at admission, on pods ===

/// The scheduling gate that blocks a pod until its leases are durable.
pub const GATE: &str = "sluice.dev/slots";
/// Label: selects the pods that the controller watches. Its value is [`MANAGED_VALUE`].
pub const MANAGED: &str = "sluice.dev/managed";
/// The only value of the [`MANAGED`] label.
pub const MANAGED_VALUE: &str = "true";
/// Annotation: the entries that pod rules requested for the pod, such as `tenants=shared/batch`.
pub const RULES: &str = "sluice.dev/rules";

// === written by the controller, on pods ===

/// Annotation: the attempt number (0 if absent), or [`TIMED_OUT`].
pub const ATTEMPT: &str = "sluice.dev/attempt";
/// The final value of [`ATTEMPT`] for a request that timed out.
pub const TIMED_OUT: &str = "timed-out";
/// Annotation: the grant record as JSON. Once the gate is open, it replaces the request.
pub const GRANTED: &str = "sluice.dev/granted";
/// Annotation: the fencing tokens of limits for the downward API, such as `gpu=42`.
pub const TOKENS: &str = "sluice.dev/tokens";
/// Annotation: the fencing tokens of locks for the downward API, such as `deploy-db=7`.
pub const LOCK_TOKENS: &str = "sluice.dev/lock-tokens";
/// Prefix of the annotations with a pod's slot names for the downward API. The first segment of the
/// limit's key follows it, as in `sluice.dev/slot-names.gpu: 2,3`. Admission removes these
/// annotations from a copy of the pod.
pub const SLOT_NAMES_PREFIX: &str = "sluice.dev/slot-names.";
/// Finalizer of pods that hold slots of a limit with `releasePolicy: Confirmed`.
pub const FINALIZER: &str = "sluice.dev/confirm-end";
/// Annotation on a pod with [`FINALIZER`]: the component that confirms its termination, even if no
/// controller is running.
pub const CONFIRMED_BY: &str = "sluice.dev/confirmed-by";
/// Value of [`CONFIRMED_BY`]: the API server removes the finalizer when the kubelet reports
/// termination.
pub const KUBELET: &str = "kubelet";

// === on limits and locks ===

/// Annotation set by administrators: comma-separated UIDs of holders to release without confirming
/// their termination.
pub const RELEASE: &str = "sluice.dev/release";
/// Annotation set by administrators: the reason for quarantining a limit or lock. The controller grants
/// nothing until it is removed, and then recounts the running holders.
pub const QUARANTINE: &str = "sluice.dev/quarantine";
/// Annotation set on a limit by `sluice report`: the number of slots used outside Sluice and the
/// time of the count, such as `18 2026-12-23T19:30:00Z`.
pub const OUTSIDE: &str = "sluice.dev/outside";
/// Annotation set on a lock by the client that creates it on demand: the name whose hash is the
/// lock's key.
pub const LOCK_NAME: &str = "sluice.dev/name";
/// Annotation set on a worker's limit by the controller: the generation of the family that it was
/// created from.
pub const PARENT_GENERATION: &str = "sluice.dev/parent-generation";

/// Annotation set on a worker's limit by the controller: the number of slots that the family
/// assigns to the worker. If `spec.slots` differs, a user has changed it.
pub const PARENT_SLOTS: &str = "sluice.dev/parent-slots";
/// Annotation set on a worker's limit by the controller: whether the family has an override for it.
pub const PARENT_OVERRIDE: &str = "sluice.dev/parent-override";
/// Annotation set on a worker's limit by the controller: the number of slots that a user has set.
pub const MANUAL_SLOTS: &str = "sluice.dev/manual-slots";

// === on claims ===

/// Label: the ID of the session that created or took over a claim. A process watches its claims by
/// this label.
pub const SESSION: &str = "sluice.dev/session";
/// Label: the UID of the pod that a claim is bound to. A restarted container finds its previous
/// claims by this label.
pub const POD_UID: &str = "sluice.dev/pod-uid";
/// Annotation: the kernel's host name of the process that created or took over a claim.
pub const HOST: &str = "sluice.dev/host";
/// Annotation: the comma-separated IP addresses of that host, without loopback and link-local ones.
pub const ADDRESSES: &str = "sluice.dev/addresses";

// === on events ===

/// Annotation on the event of a waiting pod: the old pods of its own workload that block it, as JSON.
pub const OLD_PODS: &str = "sluice.dev/old-pods";

// === defined by other projects ===

/// Label of the Jobs that Kueue suspends and resumes.
pub const KUEUE_QUEUE: &str = "kueue.x-k8s.io/queue-name";

// === identity and authorization ===

/// Field manager of every write.
pub const FIELD_MANAGER: &str = "sluice";
/// Reporting controller of every event.
pub const REPORTER: &str = "sluice.dev/controller";
/// The RBAC verb on `concurrencylimits` that allows a user to remove the gate manually.
pub const BYPASS_VERB: &str = "bypass";

/// Annotations that make up a pod's request. Users can set them, and edit them while the pod is
/// gated.
pub const REQUEST_ANNOTATIONS: [&str; 8] = [
    SLOTS,
    LOCKS,
    RATE_LIMITS,
    TIMEOUT,
    ON_TIMEOUT,
    PRIORITY,
    IF_MISSING,
    ONLY_LATEST,
];

/// Annotations that request slots or locks. A pod with any of them is gated.
pub const ASKING_ANNOTATIONS: [&str; 3] = [SLOTS, LOCKS, RATE_LIMITS];

/// Annotations that determine what is granted. Editing one on a waiting pod or Job raises its
/// attempt.
pub const GRANT_INPUT_ANNOTATIONS: [&str; 4] = [SLOTS, LOCKS, RATE_LIMITS, IF_MISSING];

/// Annotations that the controller writes on a pod. Admission removes them from a copy of the pod.
pub const CONTROLLER_ANNOTATIONS: [&str; 5] = [GRANTED, TOKENS, LOCK_TOKENS, ATTEMPT, CONFIRMED_BY];

/// Annotations that the controller writes on a Job. Admission removes them from a copy of the Job.
pub const JOB_CONTROLLER_ANNOTATIONS: [&str; 2] = [GRANTED, ATTEMPT];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_is_prefixed_and_valid() {
        let names = [
            WORKER,
            REQUEST_GROUP,
            GATE,
            MANAGED,
            RULES,
            ATTEMPT,
            GRANTED,
            TOKENS,
            LOCK_TOKENS,
            FINALIZER,
            CONFIRMED_BY,
            RELEASE,
            QUARANTINE,
            LOCK_NAME,
            SESSION,
            POD_UID,
            HOST,
            ADDRESSES,
            PARENT_GENERATION,
            PARENT_SLOTS,
            PARENT_OVERRIDE,
            MANUAL_SLOTS,
            REPORTER,
        ];
        for name in names.into_iter().chain(REQUEST_ANNOTATIONS) {
            let rest = name.strip_prefix(PREFIX).unwrap();
            assert!((1..=63).contains(&rest.len()), "{name}");
            assert!(
                rest.bytes().all(|b| b.is_ascii_lowercase() || b == b'-'),
                "{name}"
            );
        }
        assert_eq!(API_VERSION, format!("{GROUP}/{VERSION}"));
    }
}
