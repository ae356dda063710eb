//! The lifecycle of one pod on a fake node, from binding to deletion.

use jiff::Timestamp;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::report::{self, Cause, Ended, Stage, TERMINATED_BY_SIGNAL};
use super::view::{Identity, Observed};
use super::writer::Writer;

/// The reason that a pod left a stage.
enum End {
    /// The stage has run for the duration in the pod's annotations.
    Finished { exit_code: i32 },
    /// The pod has been active for longer than its `activeDeadlineSeconds`.
    DeadlineExceeded,
    /// The pod was deleted.
    Deleted,
    /// The pod was deleted before any container started.
    DeletedBeforeStart,
    /// Another component has already set a terminal phase, which is left unchanged.
    AlreadyTerminal,
}

/// Acts as the kubelet for a pod, until the pod terminates or is removed from the API.
///
/// `pod_state` closes when the pod is removed. `online` is false while the node is disconnected from the API server: the pod
/// keeps running, and reports are delayed.
pub(super) async fn simulate(
    pod: Identity,
    pod_state: watch::Receiver<Observed>,
    online: watch::Receiver<bool>,
    writer: Writer,
) {
    let gone = gone(pod_state.clone());
    tokio::select! {
        () = gone => {}
        () = run(&pod, pod_state, online, &writer) => {}
    }
}

async fn run(
    pod: &Identity,
    mut state: watch::Receiver<Observed>,
    mut online: watch::Receiver<bool>,
    writer: &Writer,
) {
    connected(&mut online).await;
    let observed = state.borrow_and_update().clone();
    if observed.terminal {
        return;
    }
    let started = Timestamp::now();
    let (stage, end) = match &observed.refuse {
        Some(reason) => {
            writer
                .report(pod, &report::rejected(pod, reason, started))
                .await;
            // The kubelet reports no container statuses for a rejected pod until the pod is deleted.
            if state.wait_for(|it| it.deleting).await.is_err() {
                return;
            }
            (pod.first_stage(), End::Deleted)
        }
        None => stages(pod, &mut state, writer, started).await,
    };
    let (exit_code, cause) = match end {
        End::AlreadyTerminal => return,
        End::Finished { exit_code } => (exit_code, Cause::Exited),
        End::DeadlineExceeded => (TERMINATED_BY_SIGNAL, Cause::Deadline),
        End::Deleted | End::DeletedBeforeStart => {
            let stop_after = state.borrow().stop_after;
            sleep(stop_after).await;
            let cause = match end {
                End::DeletedBeforeStart => Cause::DeletedBeforeStart,
                _ => Cause::Deleted,
            };
            (TERMINATED_BY_SIGNAL, cause)
        }
    };
    let ended = Ended {
        stage,
        exit_code,
        cause,
        generation: state.borrow().generation,
        started,
        now: Timestamp::now(),
    };
    connected(&mut online).await;
    if state.borrow().terminal && observed.refuse.is_none() {
        return;
    }
    writer.report(pod, &report::ended(pod, &ended)).await;
    if state.borrow().deleting {
        writer.delete(pod).await;
    }
}

/// Runs a pod through its stages. Returns the stage in which it terminated, and why.
async fn stages(
    pod: &Identity,
    state: &mut watch::Receiver<Observed>,
    writer: &Writer,
    started: Timestamp,
) -> (Stage, End) {
    let start = Instant::now();
    let observed = state.borrow().clone();
    if observed.deleting {
        return (pod.first_stage(), End::DeletedBeforeStart);
    }
    let initializes = !observed.init_for.is_zero() || observed.init_exit_code != 0;
    if initializes && pod.first_stage() == Stage::Init {
        writer
            .report(pod, &report::initializing(pod, started))
            .await;
        match end(pod, state, writer, Stage::Init, start, start).await {
            End::Finished { exit_code: 0 } => {}
            end => return (Stage::Init, end),
        }
    }
    writer.report(pod, &report::running(pod, started)).await;
    let end = end(pod, state, writer, Stage::Main, start, Instant::now()).await;
    (Stage::Main, end)
}

/// Waits for the end of a stage. The pod's annotations may change meanwhile, and ephemeral containers may be added.
async fn end(
    pod: &Identity,
    state: &mut watch::Receiver<Observed>,
    writer: &Writer,
    stage: Stage,
    pod_start: Instant,
    start: Instant,
) -> End {
    let mut debugged = false;
    loop {
        let observed = state.borrow_and_update().clone();
        if observed.terminal {
            return End::AlreadyTerminal;
        }
        if observed.deleting {
            return End::Deleted;
        }
        if !debugged && !observed.ephemeral_containers.is_empty() {
            debugged = true;
            let status = report::without_image(pod, &observed.ephemeral_containers);
            writer.report(pod, &status).await;
        }
        let (lasts, exit_code) = match stage {
            Stage::Init => (Some(observed.init_for), observed.init_exit_code),
            Stage::Main => (observed.run_for, observed.exit_code),
        };
        tokio::select! {
            biased;
            changed = state.changed() => if changed.is_err() {
                return End::AlreadyTerminal;
            },
            () = at(lasts.map(|time| start + time)) => return End::Finished { exit_code },
            () = at(pod.deadline.map(|time| pod_start + time)) => return End::DeadlineExceeded,
        }
    }
}

/// Waits until this time, or indefinitely for `None`.
async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// Waits until the node is connected to the API server, indefinitely if it never reconnects.
async fn connected(online: &mut watch::Receiver<bool>) {
    if online.wait_for(|online| *online).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Waits until the pod is gone from the API.
async fn gone(mut state: watch::Receiver<Observed>) {
    while state.changed().await.is_ok() {}
}
