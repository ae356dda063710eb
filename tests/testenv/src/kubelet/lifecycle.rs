//! The lifecycle of one pod on a fake node, from binding to deletion.

use jiff::Timestamp;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::report::{self, Cause, Ended, Stage, TERMINATED_BY_SIGNAL};
use super::view::{Identity, Observed};
use super::writer::Writer;

/// Why a stage of a pod has ended.
enum End {
    /// The stage has lasted for as long as the annotations say.
    Finished { exit_code: i32 },
    /// The pod has been active for longer than its `activeDeadlineSeconds`.
    Late,
    /// The pod was deleted.
    Deleted,
    /// The pod was deleted before any container started.
    DeletedBeforeStart,
    /// Another component has already written that the pod ended. Its status stays.
    Declared,
}

/// Does what a kubelet does to a pod, until it has ended or is gone from the API.
///
/// `pod_state` closes when the pod is gone. `answers` is false while the node is cut off from the API server: the pod goes
/// on running, and reports wait.
pub(super) async fn live(
    pod: Identity,
    pod_state: watch::Receiver<Observed>,
    answers: watch::Receiver<bool>,
    writer: Writer,
) {
    let gone = gone(pod_state.clone());
    tokio::select! {
        () = gone => {}
        () = run(&pod, pod_state, answers, &writer) => {}
    }
}

async fn run(
    pod: &Identity,
    mut state: watch::Receiver<Observed>,
    mut answers: watch::Receiver<bool>,
    writer: &Writer,
) {
    connected(&mut answers).await;
    let observed = state.borrow_and_update().clone();
    if observed.terminal {
        return;
    }
    let started = Timestamp::now();
    let (stage, end) = match &observed.refuse {
        Some(reason) => {
            writer
                .report(pod, &report::refused(pod, reason, started))
                .await;
            // The kubelet says nothing about the containers of a refused pod until the pod is deleted.
            if state.wait_for(|it| it.deleting).await.is_err() {
                return;
            }
            (pod.first_stage(), End::Deleted)
        }
        None => stages(pod, &mut state, writer, started).await,
    };
    let (exit_code, cause) = match end {
        End::Declared => return,
        End::Finished { exit_code } => (exit_code, Cause::Exited),
        End::Late => (TERMINATED_BY_SIGNAL, Cause::Deadline),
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
    connected(&mut answers).await;
    if state.borrow().terminal && observed.refuse.is_none() {
        return;
    }
    writer.report(pod, &report::ended(pod, &ended)).await;
    if state.borrow().deleting {
        writer.delete(pod).await;
    }
}

/// Goes through the stages of a pod. Returns the stage in which the pod ended, and why.
async fn stages(
    pod: &Identity,
    state: &mut watch::Receiver<Observed>,
    writer: &Writer,
    started: Timestamp,
) -> (Stage, End) {
    let begun = Instant::now();
    let observed = state.borrow().clone();
    if observed.deleting {
        return (pod.first_stage(), End::DeletedBeforeStart);
    }
    let initializes = !observed.init_for.is_zero() || observed.init_exit_code != 0;
    if initializes && pod.first_stage() == Stage::Init {
        writer
            .report(pod, &report::initializing(pod, started))
            .await;
        match end(pod, state, writer, Stage::Init, begun, begun).await {
            End::Finished { exit_code: 0 } => {}
            end => return (Stage::Init, end),
        }
    }
    writer.report(pod, &report::running(pod, started)).await;
    let end = end(pod, state, writer, Stage::Main, begun, Instant::now()).await;
    (Stage::Main, end)
}

/// Waits for the end of a stage. The pod's annotations may change meanwhile, and ephemeral containers may be added.
async fn end(
    pod: &Identity,
    state: &mut watch::Receiver<Observed>,
    writer: &Writer,
    stage: Stage,
    pod_begun: Instant,
    begun: Instant,
) -> End {
    let mut debugged = false;
    loop {
        let observed = state.borrow_and_update().clone();
        if observed.terminal {
            return End::Declared;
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
                return End::Declared;
            },
            () = at(lasts.map(|time| begun + time)) => return End::Finished { exit_code },
            () = at(pod.deadline.map(|time| pod_begun + time)) => return End::Late,
        }
    }
}

/// Waits until this time, or without an end.
async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// Waits until the node reaches the API server. If the node never comes back, this waits without an end.
async fn connected(answers: &mut watch::Receiver<bool>) {
    if answers.wait_for(|answers| *answers).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Waits until the pod is gone from the API.
async fn gone(mut state: watch::Receiver<Observed>) {
    while state.changed().await.is_ok() {}
}
