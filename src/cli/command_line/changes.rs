//! The suggested commands that change the cluster.
//!
//! Hold a new one against the invariant on advice in ARCHITECTURE.md, and add a test that follows
//! it. `tests/it/cli/why/advice.rs` has most of those.

use std::fmt::Display;

use serde_json::json;

use super::CommandLine;
use crate::ledger::{HolderKind, Lease, LimitKey, LimitKind};

/// Creates a missing limit or lock. The limit is a family if the key looks like a worker's, or if
/// the request `has_worker`.
pub(crate) fn create(missing: &LimitKey, has_worker: bool) -> CommandLine {
    let mut command = CommandLine::sluice("create");
    if missing.kind == LimitKind::Lock {
        return command.target(missing);
    }

    let family = missing.intended_family();
    command = command
        .arg(family.as_ref().unwrap_or(missing).short())
        .option("--slots", "N");
    if family.is_some() || has_worker {
        command = command.arg("--per-worker");
    }
    command.namespace(&missing.namespace)
}

/// Creates a first limit.
pub(crate) fn create_example(namespace: Option<&str>) -> CommandLine {
    CommandLine::sluice("create matlab --slots 3").namespace(namespace.unwrap_or_default())
}

/// Sets the slots of a limit.
pub(crate) fn set_slots(limit: &LimitKey, slots: impl Display) -> CommandLine {
    CommandLine::sluice("set slots")
        .arg(limit.short())
        .arg(slots)
        .namespace(&limit.namespace)
}

/// Sets the slot names of a limit, which are a placeholder.
pub(crate) fn set_names(limit: &LimitKey) -> CommandLine {
    CommandLine::sluice("set names")
        .arg(limit.short())
        .arg("NAMES")
        .namespace(&limit.namespace)
}

/// Lets a worker follow the size of its family again.
pub(crate) fn remove_override(family: &LimitKey, worker: &str) -> CommandLine {
    let patch = json!({"spec": {"perWorker": {"overrides": {worker: null}}}});
    CommandLine::kubectl("patch")
        .arg(format_args!("climit/{}", family.name))
        .namespace(&family.namespace)
        .arg("--type=merge")
        .option("-p", patch)
}

/// Pauses a limit or lock.
pub(crate) fn pause(target: &LimitKey) -> CommandLine {
    CommandLine::sluice("pause").target(target)
}

/// Pauses a slot name, which is a placeholder.
pub(crate) fn pause_name(limit: &LimitKey) -> CommandLine {
    pause(limit)
        .option("--name", "NAME")
        .option("--reason", "WHY")
}

/// Sets a paused or disabled limit or lock to `Active`.
pub(crate) fn resume(target: &LimitKey) -> CommandLine {
    CommandLine::sluice("resume").target(target)
}

/// Resumes a slot name of a limit, or of one of its workers.
pub(crate) fn resume_name(limit: &LimitKey, worker: Option<&str>, name: &str) -> CommandLine {
    let worker = worker.map_or_else(String::new, |worker| format!(":{worker}"));
    CommandLine::sluice("resume")
        .arg(format_args!("{}{worker}", limit.short()))
        .option("--name", name)
        .namespace(&limit.namespace)
}

/// Ends a quarantine that an administrator imposed.
pub(crate) fn end_quarantine(target: &LimitKey) -> CommandLine {
    CommandLine::sluice("quarantine")
        .target(target)
        .arg("--end")
}

/// Releases the user's own claim.
pub(crate) fn release_claim(name: &str, namespace: &str) -> CommandLine {
    CommandLine::sluice("release")
        .arg(format_args!("claim/{name}"))
        .namespace(namespace)
}

/// Releases a holder that may still be running.
pub(crate) fn force_release(limit: &LimitKey, lease: &Lease, reason: &str) -> CommandLine {
    // A StatefulSet reuses pod names, so a name could select the successor by the time the
    // command runs.
    CommandLine::sluice("release")
        .target(limit)
        .option("--holder", &lease.uid)
        .arg("--force")
        .option("--reason", reason)
}

/// Starts the waiting pods of comma-separated namespaces without slots.
pub(crate) fn ungate(namespaces: &str) -> CommandLine {
    CommandLine::sluice("ungate-all").option("--namespaces", namespaces)
}

/// Deletes the gating admission objects of the release `sluice`, and starts all waiting pods.
pub(crate) fn remove_bindings() -> CommandLine {
    let names = "sluice-gate,sluice-job-gate,sluice-request,sluice-job-request";
    CommandLine::sluice("ungate-all").option("--remove-admission-binding", names)
}

/// Deletes a pod or Job.
pub(crate) fn delete(kind: HolderKind, name: &str, namespace: &str) -> CommandLine {
    CommandLine::kubectl("delete")
        .arg(kind.word())
        .arg(name)
        .namespace(namespace)
}

/// Deletes a limit or lock, whose resource is `resource`.
pub(crate) fn delete_limit(resource: &str, target: &LimitKey) -> CommandLine {
    CommandLine::kubectl("delete")
        .arg(resource)
        .arg(&target.name)
        .namespace(&target.namespace)
}

/// Starts a controller that is scaled to zero, with the chart's default number of replicas.
pub(crate) fn start_controller(name: &str, namespace: &str) -> CommandLine {
    CommandLine::kubectl("scale")
        .arg(format_args!("deployment/{name}"))
        .arg("--replicas=2")
        .namespace(namespace)
}

/// Deletes a webhook configuration that no controller serves.
pub(crate) fn delete_webhook(name: &str) -> CommandLine {
    CommandLine::kubectl("delete mutatingwebhookconfiguration").arg(name)
}

/// Resumes a suspended Job that Sluice does not start.
pub(crate) fn resume_job(name: &str, namespace: &str) -> CommandLine {
    CommandLine::kubectl("patch job")
        .arg(name)
        .namespace(namespace)
        .option("-p", json!({"spec": {"suspend": false}}))
}

/// Makes Flux reapply a HelmRelease, even if it is unchanged.
pub(crate) fn flux_reconcile(name: &str, namespace: &str) -> CommandLine {
    CommandLine::new("flux", "reconcile helmrelease")
        .arg(name)
        .namespace(namespace)
        .arg("--force")
}

/// Reapplies a Helm release with its current values.
pub(crate) fn helm_upgrade(release: &str, namespace: &str) -> CommandLine {
    CommandLine::new("helm", "upgrade")
        .arg(release)
        .arg("CHART")
        .namespace(namespace)
        .arg("--reset-then-reuse-values")
}
