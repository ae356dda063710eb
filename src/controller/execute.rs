//! Executes the ledger's effects as API requests and returns the responses to the reconciler as
//! commands.
//!
//! Each class of request has an [`InFlightLimiter`]. Retries and all other decisions are left to
//! the ledger. Dropping the executor cancels all in-flight requests, so a dropped controller sends
//! nothing further.

mod in_flight;

use futures::{StreamExt, TryStreamExt};
use tokio::sync::mpsc::Sender;
use tokio::task::JoinSet;
use tracing::{debug, trace, warn};

use self::in_flight::InFlightLimiter;
use super::config::{LISTS_IN_FLIGHT, PATCHES_IN_FLIGHT, READS_IN_FLIGHT, STATUS_WRITES_IN_FLIGHT};
use super::events::EventSender;
use super::kube_transport::SharedTransport;
use super::metrics::Metrics;
use super::translate;
use super::transport::{Address, Failure, Kind, Object, Subresource};
use super::watches::context::{ReconcilerMessage, Scope};
use crate::ledger::{
    ChildOutcome, ChildWrite, ClaimDeletion, Command, Effect, Found, HolderKind, JobPodList,
    Ledger, LimitConditions, LimitKey, Name, PatchOutcome, RequestPatch, RequestView, Stall,
    StatusWrite, Uid, WriteOutcome,
};

/// Spawns and owns the tasks that execute effects.
pub(super) struct Executor {
    runner: EffectRunner,
    scopes: Vec<Scope>,
    tasks: JoinSet<()>,
    patches: InFlightLimiter,
    statuses: InFlightLimiter,
    reads: InFlightLimiter,
}

/// Executes a single effect.
#[derive(Clone)]
struct EffectRunner {
    transport: SharedTransport,
    responses: Sender<ReconcilerMessage>,
    events: EventSender,
    metrics: Metrics,
}

impl Executor {
    pub(super) fn new(
        transport: SharedTransport,
        responses: Sender<ReconcilerMessage>,
        events: EventSender,
        metrics: Metrics,
        scopes: Vec<Scope>,
    ) -> Self {
        Self {
            runner: EffectRunner {
                transport,
                responses,
                events,
                metrics,
            },
            scopes,
            tasks: JoinSet::new(),
            patches: InFlightLimiter::new(PATCHES_IN_FLIGHT),
            statuses: InFlightLimiter::new(STATUS_WRITES_IN_FLIGHT),
            reads: InFlightLimiter::new(READS_IN_FLIGHT),
        }
    }

    /// Returns whether events are waiting to be sent.
    pub(super) fn has_event_backlog(&self) -> bool {
        self.runner.events.has_backlog()
    }

    /// Starts an effect, whose result is sent to the reconciler's queue.
    ///
    /// The ledger has at most one outstanding effect per limit and per request, which bounds the
    /// number of waiting tasks.
    pub(super) fn start(&mut self, effect: Effect, ledger: &Ledger) {
        trace!(?effect, "starting effect");
        while self.tasks.try_join_next().is_some() {}
        let permit = match &effect {
            Effect::Event(event) => {
                self.runner.events.enqueue(event, ledger);
                return;
            }
            Effect::Patch(patch) => self.patches.in_namespace(&patch.namespace),
            Effect::DeleteClaim(deletion) => self.patches.in_namespace(&deletion.namespace),
            Effect::WriteStatus(write) => self.statuses.in_namespace(&write.limit.namespace),
            Effect::WriteChild(write) => self.statuses.in_namespace(&write.limit().namespace),
            Effect::DescribeLimit(conditions) => {
                self.statuses.in_namespace(&conditions.limit.namespace)
            }
            Effect::ReadLimit(_)
            | Effect::ReadRequest { .. }
            | Effect::ReadHolderPod { .. }
            | Effect::ReadJobPods { .. }
            | Effect::DiagnoseJob { .. }
            | Effect::ListRequests { .. }
            | Effect::ReadNode(_) => self.reads.unscoped(),
        };

        let mut scopes = Vec::new();
        if matches!(effect, Effect::ListRequests { .. }) {
            scopes.clone_from(&self.scopes);
            scopes.retain(|scope| {
                scope
                    .namespace
                    .iter()
                    .all(|namespace| ledger.can_list(namespace))
            });
        }

        let runner = self.runner.clone();
        self.tasks.spawn(async move {
            let _permit = permit.acquire().await;
            let command = runner.execute(effect, &scopes).await;
            // The receiver is gone during shutdown.
            let _ = runner
                .responses
                .send(ReconcilerMessage::Command(command))
                .await;
        });
    }

    /// Waits for all started effects to complete. The caller must not start new ones.
    pub(super) async fn drain(&mut self) {
        while self.tasks.join_next().await.is_some() {}
    }
}

impl EffectRunner {
    async fn execute(&self, effect: Effect, scopes: &[Scope]) -> Command {
        match effect {
            Effect::WriteStatus(write) => self.write_status(*write).await,
            Effect::ReadLimit(limit) => self.read_limit(limit).await,
            Effect::Patch(patch) => self.patch_request(*patch).await,
            Effect::ReadRequest {
                uid,
                kind,
                namespace,
                name,
            } => {
                let at = Address::of_request(kind, &namespace, &name);
                let found = self.read_request(&at).await;
                Command::RequestRead { uid, found }
            }
            Effect::ReadHolderPod {
                uid,
                namespace,
                name,
                pod,
            } => self.read_holder_pod(uid, &namespace, &name, &pod).await,
            Effect::DiagnoseJob { job, namespace } => self.diagnose_job(job, &namespace).await,
            Effect::ReadJobPods {
                job,
                namespace,
                previous,
            } => self.read_job_pods(job, &namespace, &previous).await,
            Effect::DeleteClaim(deletion) => self.delete_claim(*deletion).await,
            Effect::ListRequests { ticket } => self.list_requests(ticket, scopes).await,
            Effect::ReadNode(node) => self.read_node(node).await,
            Effect::WriteChild(write) => self.write_child(*write).await,
            Effect::DescribeLimit(conditions) => self.write_conditions(*conditions).await,
            Effect::Event(_) => Command::Tick,
        }
    }

    async fn write_status(&self, write: StatusWrite) -> Command {
        let result = self.transport.replace_status(&write).await;
        self.metrics.record_write("status", &result);
        let outcome = match result {
            Ok(Object::Limit(object)) => WriteOutcome::Applied(object),
            Ok(_) => WriteOutcome::Unknown,
            Err(Failure::NotFound(_)) => WriteOutcome::NotFound,
            Err(Failure::Conflict(_)) => WriteOutcome::Conflict,
            Err(Failure::Invalid(message)) => {
                warn!(limit = %write.limit, error = %message, "status write failed API server validation");
                WriteOutcome::Invalid(message)
            }
            Err(Failure::Refused(message)) => {
                warn!(limit = %write.limit, error = %message, "status write was rejected");
                WriteOutcome::Refused(message)
            }
            Err(Failure::Busy(message)) => {
                warn!(limit = %write.limit, error = %message, "status write was throttled");
                WriteOutcome::Busy
            }
            Err(Failure::Unknown(message)) => {
                warn!(limit = %write.limit, error = %message, "status write got no response");
                WriteOutcome::Unknown
            }
        };
        Command::StatusWritten {
            limit: write.limit,
            batch: write.batch,
            outcome,
        }
    }

    /// Writes only the conditions of a limit. The ledger needs no response because the watch
    /// delivers the result.
    async fn write_conditions(&self, conditions: LimitConditions) -> Command {
        let at = Address::of_limit(&conditions.limit);
        let operations = translate::words_patch(&conditions);
        let result = self
            .transport
            .patch(&at, Subresource::Status, &operations)
            .await;
        self.metrics.record_write("conditions", &result);
        if let Err(failure) = result {
            debug!(limit = %conditions.limit, %failure, "failed to write limit conditions");
        }
        Command::Tick
    }

    async fn read_limit(&self, limit: LimitKey) -> Command {
        let found = match self.transport.get(&Address::of_limit(&limit)).await {
            Ok(Some(Object::Limit(object))) => Found::Present(object),
            Ok(None) => Found::Absent,
            Ok(Some(_)) | Err(_) => Found::Unknown,
        };
        Command::LimitRead { limit, found }
    }

    async fn patch_request(&self, patch: RequestPatch) -> Command {
        let kind = patch.kind();
        let at = Address::of_request(patch.kind, &patch.namespace, &patch.name);
        let (part, operations) = translate::request_patch(&patch);
        let result = self.transport.patch(&at, part, &operations).await;
        self.metrics
            .record_write(patch_metric_label(&patch), &result);
        let outcome = match result {
            Ok(Object::Request(view)) if view.uid == patch.uid => PatchOutcome::Applied(view),
            Ok(_) => PatchOutcome::Unknown,
            Err(Failure::NotFound(_)) => PatchOutcome::Gone,
            Err(
                Failure::Conflict(message) | Failure::Invalid(message) | Failure::Refused(message),
            ) => {
                debug!(request = %patch.name, ?kind, error = %message, "patch was rejected");
                PatchOutcome::Refused(message)
            }
            Err(Failure::Busy(message)) => {
                warn!(request = %patch.name, ?kind, error = %message, "patch was throttled");
                PatchOutcome::Busy
            }
            Err(Failure::Unknown(message)) => {
                warn!(request = %patch.name, ?kind, error = %message, "patch got no response");
                PatchOutcome::Unknown
            }
        };
        Command::RequestPatched {
            uid: patch.uid,
            patch: kind,
            outcome,
        }
    }

    async fn read_request(&self, at: &Address) -> Found<Box<RequestView>> {
        match self.transport.get(at).await {
            Ok(Some(Object::Request(view))) => Found::Present(view),
            Ok(None) => Found::Absent,
            Ok(Some(_)) | Err(_) => Found::Unknown,
        }
    }

    async fn read_holder_pod(&self, uid: Uid, namespace: &Name, name: &Name, pod: &Uid) -> Command {
        let at = Address::of_request(HolderKind::Pod, namespace, name);
        let (found, stall) = match self.read_request(&at).await {
            Found::Present(view) if view.uid == *pod => (
                Found::Present(view.end()),
                view.progress.stall.zip(Some(view.progress.stall_from)),
            ),
            Found::Present(_) | Found::Absent => (Found::Absent, None),
            Found::Unknown => (Found::Unknown, None),
        };
        Command::HolderPodRead { uid, found, stall }
    }

    async fn read_job_pods(&self, job: Uid, namespace: &Name, previous: &JobPodList) -> Command {
        let pods = self
            .transport
            .list_job_pods(namespace, &job, previous)
            .await
            .ok();
        Command::JobPodsRead { job, pods }
    }

    async fn diagnose_job(&self, job: Uid, namespace: &Name) -> Command {
        let stall = self
            .transport
            .list_job_pods(namespace, &job, &JobPodList::default())
            .await
            .ok()
            .and_then(|pods| Stall::of_pods(pods.versions.iter()));
        Command::JobDiagnosed { job, stall }
    }

    async fn delete_claim(&self, deletion: ClaimDeletion) -> Command {
        let result = self.transport.delete_claim(&deletion).await;
        self.metrics.record_write("delete", &result);
        let outcome = match result {
            Ok(()) | Err(Failure::NotFound(_)) => PatchOutcome::Gone,
            Err(
                Failure::Conflict(message) | Failure::Invalid(message) | Failure::Refused(message),
            ) => PatchOutcome::Refused(message),
            Err(Failure::Busy(_)) => PatchOutcome::Busy,
            Err(Failure::Unknown(_)) => PatchOutcome::Unknown,
        };
        Command::ClaimDeleted {
            uid: deletion.uid,
            outcome,
        }
    }

    /// Lists the requests in these scopes. The lists run concurrently because new limits
    /// grant nothing until they finish.
    async fn list_requests(&self, ticket: u64, scopes: &[Scope]) -> Command {
        let mut lists = Vec::new();
        for scope in scopes {
            for kind in [Kind::Pod, Kind::Claim, Kind::Job] {
                lists.push(self.forward_list(ticket, kind, scope));
            }
        }

        let listed: Result<(), Failure> = futures::stream::iter(lists)
            .buffered(LISTS_IN_FLIGHT)
            .try_collect()
            .await;
        if let Err(failure) = &listed {
            warn!(%failure, "failed to list pods, claims and Jobs");
        }

        Command::RequestsListed {
            ticket,
            listed: listed.is_ok().then(Vec::new),
        }
    }

    /// Sends each listed request to the ledger, which retains only those that it needs.
    async fn forward_list(&self, ticket: u64, kind: Kind, scope: &Scope) -> Result<(), Failure> {
        let mut objects = self.transport.stream_list(kind, scope.namespace.as_ref());
        while let Some(listed) = objects.next().await {
            // An open watch is not authorized again, so it would notice only minutes later.
            if matches!(listed, Err(Failure::Refused(_))) {
                scope.denied.notify_waiters();
            }
            if let Object::Request(view) = listed? {
                let command = Command::RequestListed { ticket, view };
                // The receiver is gone during shutdown.
                let _ = self
                    .responses
                    .send(ReconcilerMessage::Command(command))
                    .await;
            }
        }
        Ok(())
    }

    async fn read_node(&self, node: Name) -> Command {
        let at = Address {
            kind: Kind::Node,
            namespace: None,
            name: node.clone(),
        };
        let out_of_service = match self.transport.get(&at).await {
            Ok(Some(Object::Node { out_of_service })) => Some(out_of_service),
            Ok(None) => Some(true),
            Ok(Some(_)) | Err(_) => None,
        };
        Command::NodeRead {
            node,
            out_of_service,
        }
    }

    async fn write_child(&self, write: ChildWrite) -> Command {
        let limit = write.limit().clone();
        let result = self.transport.write_child(&write).await;
        self.metrics.record_write("child", &result);
        let outcome = match result {
            Ok(Some(Object::Limit(object))) => ChildOutcome::Written(object),
            Ok(None) => ChildOutcome::Deleted,
            Ok(Some(_)) => ChildOutcome::Doubtful("the response was not a limit".to_owned()),
            Err(Failure::Unknown(message) | Failure::Busy(message)) => {
                debug!(%limit, error = %message, "worker limit write got no response");
                ChildOutcome::Unknown
            }
            Err(failure) => {
                debug!(%limit, %failure, "failed to write worker limit");
                ChildOutcome::Doubtful(failure.to_string())
            }
        };
        Command::ChildWritten { limit, outcome }
    }
}

fn patch_metric_label(patch: &RequestPatch) -> &'static str {
    use crate::ledger::PatchKind;
    match patch.kind() {
        PatchKind::OpenGate => "reveal",
        PatchKind::RaiseAttempt => "bump",
        PatchKind::StripFinalizer => "finalizer",
        PatchKind::Label => "label",
        PatchKind::Fail => "fail",
        PatchKind::Revoke => "revoke",
        PatchKind::Finish => "finish",
        PatchKind::Recall => "recall",
        PatchKind::Explain => "explain",
    }
}
