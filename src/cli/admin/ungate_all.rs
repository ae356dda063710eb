//! `sluice ungate-all`: starts every waiting pod and Job and removes Sluice's finalizer. Without a
//! controller, these objects would wait indefinitely.
//!
//! The command first deletes the given admission bindings, which would otherwise add the gate to
//! new pods or require it. It then loops until no pod has the gate or finalizer and no Job is
//! waiting. Nothing is granted: pods and Jobs started this way hold no slots.

pub(super) mod bindings;
mod jobs;
mod pods;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::api::Api;
use kube::{Client, Resource};
use tokio::time::Instant;

use crate::cli::api_error;
use crate::cli::args::{Connection, Namespace, ObjectName, namespaces_exist};
use crate::cli::error::CliError;
use crate::cli::exit;
use crate::cli::output;
use crate::cli::output::format::counted;

/// Maximum number of passes over all pods. A gate that survives them all is protected by a policy.
const ROUNDS_MAX: u32 = 60;
/// Maximum number of failed objects to report individually. The final error gives the total.
const REPORTED_MAX: usize = 20;
/// Maximum number of concurrent patches. At three seconds per write, 1,000 pods fit into the
/// uninstall hook's default deadline.
const PATCHES_MAX: usize = 16;
/// Delay between passes.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// How long API servers may keep applying a policy after its binding is deleted; each server
/// refreshes once per second. A pod gated during this window would wait indefinitely.
const POLICY_LAG: Duration = Duration::from_secs(3);

/// What a pod lacks if it starts without a grant.
pub(super) const NO_SLOT_NAMES: &str = "a pod that starts this way gets no slot name, so its annotation sluice.dev/slot-names.LIMIT \
    is missing, and a limit with named slots grants nothing until that pod has finished";

/// Arguments of `sluice ungate-all`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice ungate-all --namespaces team-a,team-b
  # After an uninstall that ran no cleanup, as with Argo CD
  sluice ungate-all

A pod that starts this way gets no slot name.")]
pub(crate) struct Arguments {
    /// Comma-separated admission policy bindings or webhook configurations to delete first, so that
    /// new pods neither get nor need the gate.
    #[arg(long, value_delimiter = ',')]
    remove_admission_binding: Vec<ObjectName>,
    /// Comma-separated namespaces to process. Defaults to all.
    #[arg(long, value_delimiter = ',')]
    namespaces: Vec<Namespace>,
    /// Maximum number of waiting pods to start, since they all start at once. If more are waiting,
    /// change nothing and exit with code 123.
    #[arg(long, value_name = "PODS")]
    at_most: Option<usize>,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let (client, _clock) = arguments.connection.open().await?;
    // The uninstall hook passes `--at-most` and the release's namespaces, which may be deleted.
    if let Some(at_most) = arguments.at_most {
        let pods = apis(&client, &arguments.namespaces);
        let jobs = apis(&client, &arguments.namespaces);
        ensure_at_most(at_most, &pods, &jobs).await?;
    } else {
        namespaces_exist(&client, &arguments.namespaces).await?;
    }

    let bindings = &arguments.remove_admission_binding;
    start_all(&client, bindings, &arguments.namespaces, Finalizers::Remove).await
}

/// What happens to Sluice's finalizer on the pods of `Confirmed` limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Finalizers {
    Remove,
    /// A controller will need the proof of termination again.
    Retain,
}

/// Deletes these admission bindings, then starts all waiting pods and Jobs in these namespaces, or
/// in all if there are none.
pub(super) async fn start_all(
    client: &Client,
    bindings: &[ObjectName],
    namespaces: &[Namespace],
    finalizers: Finalizers,
) -> Result<(), CliError> {
    let pods = apis(client, namespaces);
    let jobs = apis(client, namespaces);
    bindings::remove(client, bindings).await?;
    // An uninstall may have deleted the bindings just before this command.
    let policies_may_act_until = Instant::now() + POLICY_LAG;

    let mut ungated = 0_usize;
    let mut resumed = 0_usize;
    let mut failed = BTreeMap::new();
    let mut reported = BTreeSet::new();
    let mut has_warned = false;
    for _ in 0..ROUNDS_MAX {
        failed.clear();
        let waiting = jobs::waiting(&jobs).await?;
        let resume = async |job: &jobs::WaitingJob| {
            let object = format!("job {}/{}", job.namespace, job.name);
            (object, jobs::resume(client, job).await)
        };
        resumed += patch_all(waiting.jobs.iter().map(&resume), &mut failed).await;

        let gated = pods::gated(&pods, finalizers).await?;
        if !has_warned && gated.iter().any(|pod| pod.would_start) {
            output::print_notes(&[NO_SLOT_NAMES.to_owned()]);
            has_warned = true;
        }
        let ungate = async |pod: &pods::GatedPod| {
            let object = format!("pod {}/{}", pod.namespace, pod.name);
            (object, pods::ungate(client, pod).await)
        };
        ungated += patch_all(gated.iter().map(&ungate), &mut failed).await;

        let policies_may_act = Instant::now() < policies_may_act_until;
        let is_done = failed.is_empty() && !policies_may_act;
        if is_done
            && pods::gated(&pods, finalizers).await?.is_empty()
            && jobs::waiting(&jobs).await?.jobs.is_empty()
        {
            for denial in &waiting.denials {
                output::print_stderr(format_args!(
                    "waiting Jobs stay suspended until a user who can list and patch them runs \
                     the command: {denial}"
                ));
            }
            return print_totals(ungated, resumed, finalizers);
        }

        for line in new_failures(&failed, &mut reported) {
            output::print_stderr(line);
        }
        tokio::time::sleep(ROUND_INTERVAL).await;
    }

    Err(CliError::Unfinished(format!(
        "Sluice's gate or finalizer is still on {}; see the errors above. Run the command \
         again, or remove them manually as a user with the bypass verb on \
         concurrencylimits.sluice.dev",
        counted(failed.len(), "object")
    )))
}

/// Sends patches concurrently, and returns how many succeeded. Each patch yields the name of its
/// object, under which a failure is recorded in `failed`.
async fn patch_all(
    patches: impl Iterator<Item = impl Future<Output = (String, kube::Result<()>)>>,
    failed: &mut BTreeMap<String, String>,
) -> usize {
    let mut results = stream::iter(patches).buffer_unordered(PATCHES_MAX);
    let mut succeeded = 0;
    while let Some((object, result)) = results.next().await {
        match result {
            Ok(()) => succeeded += 1,
            Err(error) => {
                failed.insert(object, api_error::describe(&error));
            }
        }
    }
    succeeded
}

fn print_totals(
    ungated_pods: usize,
    resumed_jobs: usize,
    finalizers: Finalizers,
) -> Result<(), CliError> {
    let ungated = counted(ungated_pods, "pod");
    output::print_line(&match finalizers {
        Finalizers::Remove => format!("removed Sluice's gate and finalizer from {ungated}"),
        Finalizers::Retain => format!("removed Sluice's gate from {ungated}"),
    })?;
    if resumed_jobs > 0 {
        output::print_line(&format!("resumed {}", counted(resumed_jobs, "Job")))?;
    }
    Ok(())
}

/// Returns a line for each failed object that is not yet in `reported`, up to [`REPORTED_MAX`]
/// objects in total.
fn new_failures(failed: &BTreeMap<String, String>, reported: &mut BTreeSet<String>) -> Vec<String> {
    let mut lines = Vec::new();
    for (object, reason) in failed {
        if reported.len() < REPORTED_MAX && reported.insert(object.clone()) {
            lines.push(format!("failed to update {object}: {reason}"));
        }
    }
    lines
}

/// Returns one `Api` per namespace, or a cluster-wide one if `namespaces` is empty.
fn apis<K>(client: &Client, namespaces: &[Namespace]) -> Vec<Api<K>>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
{
    match namespaces {
        [] => vec![Api::all(client.clone())],
        some => some
            .iter()
            .map(|namespace| Api::namespaced(client.clone(), namespace))
            .collect(),
    }
}

async fn ensure_at_most(
    at_most: usize,
    pods: &[Api<Pod>],
    jobs: &[Api<Job>],
) -> Result<(), CliError> {
    let jobs = jobs::waiting(jobs).await?.jobs;
    let of_jobs: usize = jobs.iter().map(|job| job.parallelism).sum();
    let gated = pods::gated(pods, Finalizers::Retain).await?;
    let waiting = of_jobs + gated.iter().filter(|pod| pod.would_start).count();
    if waiting <= at_most {
        return Ok(());
    }

    Err(CliError::Ended {
        code: exit::REFUSED,
        message: format!(
            "too many waiting pods ({waiting}): at most {at_most} may start without slots, so nothing was changed. To \
             start them all, beyond their limits, run `sluice ungate-all` and retry. To leave them waiting, run \
             `helm uninstall` with --no-hooks. To keep Sluice after a failed uninstall, roll back to the current revision"
        ),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use http::Method;
    use serde_json::{Value, json};

    use super::*;
    use crate::api::names;
    use crate::mock_api_server::{mock_client, slow_mock_client};

    /// Returns a mock server that lists the pods in `remaining` with Sluice's finalizer. A patch
    /// takes three seconds, and removes its pod from that set.
    fn slow_server(remaining: Arc<Mutex<BTreeSet<String>>>) -> Client {
        let pod = |name: &String| {
            json!({"metadata": {"namespace": "team", "name": name, "uid": name,
                "resourceVersion": "1", "finalizers": [names::FINALIZER]}})
        };
        slow_mock_client(move |request| {
            let remaining = Arc::clone(&remaining);
            let is_patch = request.method() == Method::PATCH;
            let name = request.uri().path().rsplit('/').next().unwrap().to_owned();
            async move {
                let body = if is_patch {
                    tokio::time::sleep(Duration::from_secs(3)).await;
                    remaining.lock().unwrap().remove(&name);
                    pod(&name)
                } else if name == "pods" {
                    let items: Vec<Value> = remaining.lock().unwrap().iter().map(pod).collect();
                    json!({"metadata": {}, "items": items})
                } else {
                    json!({"metadata": {}, "items": []})
                };
                (200, body.to_string())
            }
        })
    }

    /// As after `kubectl delete application`, which the manual follows with this command.
    #[tokio::test(start_paused = true)]
    async fn pod_that_arrives_while_deleted_policies_still_act_is_included() {
        let remaining = Arc::new(Mutex::new(BTreeSet::new()));
        let client = slow_server(Arc::clone(&remaining));
        let arrive = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            remaining.lock().unwrap().insert("late".to_owned());
        };

        let (started, ()) = tokio::join!(start_all(&client, &[], &[], Finalizers::Remove), arrive);
        started.unwrap();
        assert!(remaining.lock().unwrap().is_empty());
    }

    /// `cleanup.maxWaitingPods` does not bound the running pods that have the finalizer.
    #[tokio::test(start_paused = true)]
    async fn thousand_slow_patches_fit_into_the_deadline_of_the_uninstall_hook() {
        let names = (0..1_000).map(|number| format!("pod-{number}"));
        let remaining = Arc::new(Mutex::new(names.collect()));
        let client = slow_server(Arc::clone(&remaining));

        let hook = start_all(&client, &[], &[], Finalizers::Remove);
        let finished = tokio::time::timeout(Duration::from_secs(270), hook).await;
        finished.unwrap().unwrap();
        assert!(remaining.lock().unwrap().is_empty());
    }

    #[tokio::test]
    async fn only_pods_that_would_start_block_an_uninstall() {
        let deleted = json!("2026-01-01T00:00:00Z");
        for (phase, deleted, blocks) in [
            ("Pending", Value::Null, true),
            ("Pending", deleted, false),
            ("Failed", Value::Null, false),
        ] {
            let pod = json!({"metadata": {"name": "a", "deletionTimestamp": deleted},
                "spec": {"schedulingGates": [{"name": names::GATE}]}, "status": {"phase": phase}});
            let client = mock_client(move |_| (200, json!({"metadata": {}, "items": [pod]})));

            let result = ensure_at_most(0, &apis(&client, &[]), &[]).await;
            assert_eq!(result.is_err(), blocks, "{phase} {deleted}: {result:?}");
        }
    }

    #[test]
    fn failure_reports_are_deduplicated_and_capped() {
        let failures = |names: std::ops::Range<usize>, reason: &str| {
            let names = names.map(|number| format!("pod ns/p{number:03}"));
            names.map(|it| (it, reason.to_owned())).collect()
        };
        let mut reported = BTreeSet::new();
        let first = new_failures(&failures(0..2, "refused"), &mut reported);
        assert_eq!(
            first,
            [
                "failed to update pod ns/p000: refused",
                "failed to update pod ns/p001: refused",
            ]
        );
        assert_eq!(
            new_failures(&failures(0..2, "refused again"), &mut reported),
            [""; 0]
        );
        let others = new_failures(&failures(0..100, "refused"), &mut reported);
        assert_eq!(others.len(), REPORTED_MAX - 2);
        assert_eq!(
            new_failures(&failures(0..100, "refused"), &mut reported),
            [""; 0]
        );
    }
}
