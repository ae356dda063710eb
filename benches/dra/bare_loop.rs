//! The upper bound for any limiter that uses scheduling gates: a loop that removes the next gate whenever a pod finishes.
//!
//! It records no leases and would not survive a restart. Sluice's policies do not apply to its pods.

use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{Patch, PatchParams};
use kube::runtime::{WatchStreamExt as _, watcher};
use serde_json::json;
use tokio::task::JoinSet;

use super::Result;

/// The scheduling gate of the loop's pods.
pub(super) const GATE: &str = "example.com/bare-loop";

/// Removes the gates of `names` in order, so that `slots` pods run at a time. Dropping the result stops the loop.
pub(super) fn start(pods: Api<Pod>, names: Vec<String>, slots: usize) -> JoinSet<()> {
    let mut task = JoinSet::new();
    task.spawn(async move {
        if let Err(error) = run(&pods, names, slots).await {
            eprintln!("dra: the bare loop failed: {error}");
        }
    });
    task
}

async fn run(pods: &Api<Pod>, names: Vec<String>, slots: usize) -> Result<()> {
    // Nothing updates a finished pod, so each one produces one event.
    let config = watcher::Config::default().fields("status.phase=Succeeded");
    let finished = watcher(pods.clone(), config).applied_objects();
    let initial = stream::repeat_with(|| Ok(())).take(slots);
    let free_slots = initial.chain(finished.map_ok(drop));
    let patch = &Patch::Merge(json!({"spec": {"schedulingGates": null}}));
    let patches = free_slots.zip(stream::iter(names));
    let patches = patches.map(|(slot, name)| async move {
        slot?;
        pods.patch(&name, &PatchParams::default(), patch).await?;
        Ok(())
    });
    patches
        .buffer_unordered(slots)
        .try_for_each(|()| future::ok(()))
        .await
}
