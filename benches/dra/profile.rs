//! CPU time per process, to show where the time of a handover is spent.

use sluice_testenv::Component;

use super::Result;
use super::cluster::{BenchCluster, cpu_seconds};
use super::limiter::Limiter;

/// The processes that are measured, in the order of [`sample`].
pub(super) const PROCESSES: [&str; 6] = [
    "API server",
    "etcd",
    "scheduler",
    "controller manager",
    "Sluice's controller",
    "fake kubelets and watches",
];

/// Returns the CPU time that each process has used so far, in seconds.
pub(super) fn sample(
    cluster: &BenchCluster,
    limiter: &Limiter<'_>,
) -> Result<[f64; PROCESSES.len()]> {
    let of = |component: Component| {
        let process = cluster.plane.process_id(component);
        cpu_seconds(process.ok_or_else(|| format!("{component} has exited"))?)
    };
    Ok([
        of(Component::ApiServer)?,
        of(Component::Etcd)?,
        of(Component::Scheduler)?,
        of(Component::ControllerManager)?,
        limiter.controller_cpu_seconds()?,
        cpu_seconds(std::process::id())?,
    ])
}
