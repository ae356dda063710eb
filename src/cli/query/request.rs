//! The CLI's view of a pod, claim or Job: the request as the ledger sees it, plus details for
//! display. [`pods`], [`claims`] and [`jobs`] parse the objects.

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt as _};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject};

use super::events::EventSummary;
use super::health::Health;
use super::workload::Workload;
use super::{claims, jobs, pods};
use crate::api::{SlotClaim, names};
use crate::apiserver;
use crate::cli::api_error;
use crate::cli::args::connection;
use crate::cli::args::kind::matches_kind;
use crate::cli::output::format;
use crate::ledger::{ClaimPhase, HolderKind, Lease, Name, PodPhase, RequestView, Uid};

/// The maximum number of concurrent reads.
pub(super) const READS_MAX: usize = 8;

/// A parsed pod, claim or Job.
#[derive(Clone, Debug)]
pub(in crate::cli) struct RequestInfo {
    pub(in crate::cli) view: RequestView,
    /// The display phase.
    pub(in crate::cli) phase: String,
    /// Whether the request sets a priority above its default. Only the controller knows whether
    /// that is allowed.
    pub(in crate::cli) raises_priority: bool,
    /// Whether the object requests slots, locks or rate limits.
    pub(in crate::cli) has_request: bool,
    /// The holder description of a claim.
    pub(in crate::cli) holder: Option<String>,
    /// The workload of a pod.
    pub(in crate::cli) workload: Option<Workload>,
    /// The owner of the pod or Job, for display.
    pub(in crate::cli) owner: Option<String>,
    /// The `pod-template-hash` of a Deployment's pod.
    pub(in crate::cli) template: Option<String>,
    /// The reason and message in the status of a claim, or of a failed pod or Job.
    pub(in crate::cli) reported: Option<EventSummary>,
    /// The scheduler's message, if the pod is unschedulable.
    pub(in crate::cli) unscheduled: Option<String>,
    /// The scheduling gates of other controllers.
    pub(in crate::cli) other_gates: Vec<String>,
    /// The description of an annotation whose key is probably misspelt.
    pub(in crate::cli) unknown_annotation: Option<String>,
    /// The pod's record of the pod rules that applied to it.
    pub(in crate::cli) rules: Option<String>,
    /// Whether the request is known to have been written after the pod was created. Only
    /// [`pods::read`] sets it.
    pub(in crate::cli) is_annotated_later: bool,
    /// Symptoms of a pod that is not doing its work.
    pub(in crate::cli) health: Health,
}

/// The namespace and name of each object to look up, by UID.
pub(in crate::cli) type ObjectKeys = BTreeMap<Uid, (Name, Name)>;

/// The lookup result for each holder: `None` if no object with that UID exists.
pub(in crate::cli) type HolderInfo = BTreeMap<Uid, Option<RequestInfo>>;

/// The reason why some objects were not read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(in crate::cli) enum ReadFailure {
    #[error("permission denied; ask a cluster administrator for permission to get them")]
    Forbidden,
    #[error("{0}")]
    Server(String),
    #[error("one command reads at most {0}")]
    TooMany(usize),
}

impl From<kube::Error> for ReadFailure {
    fn from(error: kube::Error) -> Self {
        if api_error::is_forbidden(&error) {
            Self::Forbidden
        } else {
            Self::Server(api_error::describe(&error))
        }
    }
}

/// Returns the keys of the holders of these leases.
pub(in crate::cli) fn keys<'a>(leases: impl Iterator<Item = &'a Lease>) -> ObjectKeys {
    let key = |it: &Lease| (it.uid.clone(), (it.namespace.clone(), it.name.clone()));
    leases.map(key).collect()
}

/// Returns the API handle for pods, claims or Jobs, in a namespace or cluster-wide.
pub(in crate::cli) fn api(
    client: &Client,
    kind: HolderKind,
    namespace: Option<&str>,
) -> Api<DynamicObject> {
    let resource = match kind {
        HolderKind::Pod => ApiResource::erase::<Pod>(&()),
        HolderKind::Claim => ApiResource::erase::<SlotClaim>(&()),
        HolderKind::Job => ApiResource::erase::<Job>(&()),
    };
    connection::api(client, &resource, namespace)
}

/// Parses an object as the controller does, except that a Job's PriorityClass is ignored.
pub(in crate::cli) fn read(
    kind: HolderKind,
    object: &DynamicObject,
) -> Result<RequestInfo, String> {
    match kind {
        HolderKind::Pod => pods::read(object, None),
        HolderKind::Claim => Ok(claims::read(object.clone(), None)),
        HolderKind::Job => jobs::read(object, &jobs::PriorityValues::new(), None),
    }
}

/// Looks up pods, claims or Jobs. Deleted objects map to `None`, and objects that cannot be read
/// are omitted.
pub(in crate::cli) async fn lookup(
    client: &Client,
    kind: HolderKind,
    keys: &ObjectKeys,
) -> HolderInfo {
    lookup_with_failure(client, kind, keys).await.0
}

/// Like [`lookup`], but also returns the reason why an object was omitted.
pub(in crate::cli) async fn lookup_with_failure(
    client: &Client,
    kind: HolderKind,
    keys: &ObjectKeys,
) -> (HolderInfo, Option<ReadFailure>) {
    let mut found = match kind {
        HolderKind::Pod => pods::listed(client, keys).await,
        HolderKind::Claim | HolderKind::Job => HolderInfo::new(),
    };
    let rest = keys.iter().filter(|it| !found.contains_key(it.0));
    // Clone the keys so that the future is `Send`.
    let rest = rest.map(|(uid, key)| (uid.clone(), key.clone()));
    let rest: Vec<(Uid, (Name, Name))> = rest.collect();
    let reads = rest.into_iter().map(|(uid, (namespace, name))| async move {
        let api = api(client, kind, Some(namespace.as_str()));
        let object = apiserver::get_opt(&api, name.as_str()).await?;
        let read = object.and_then(|it| read(kind, &it).ok());
        let read = read.filter(|it| it.view.uid == uid);
        Ok::<_, ReadFailure>((uid, read))
    });
    let read: Vec<_> = stream::iter(reads)
        .buffer_unordered(READS_MAX)
        .collect()
        .await;
    let failure = read.iter().find_map(|it| it.as_ref().err().cloned());
    found.extend(read.into_iter().flatten());
    (found, failure)
}

/// Returns the API `kind` of a holder.
pub(in crate::cli) fn kind(kind: HolderKind) -> &'static str {
    match kind {
        HolderKind::Pod => "Pod",
        HolderKind::Claim => "SlotClaim",
        HolderKind::Job => "Job",
    }
}

/// Returns the name of a request in command-line form: `a` for a pod, `claim/a` for a claim.
pub(in crate::cli) fn short(kind: HolderKind, name: &str) -> String {
    format::short(kind.word(), name)
}

/// Parses NAME or KIND/NAME. Returns `None` if the kind is unknown or the name is missing.
pub(in crate::cli) fn parse_name(text: &str) -> Option<(Option<HolderKind>, &str)> {
    let Some((kind, name)) = text.split_once('/') else {
        return (!text.is_empty()).then_some((None, text));
    };
    let kinds = [
        ("Pod", "", "po", HolderKind::Pod),
        ("SlotClaim", names::GROUP, "sclaim", HolderKind::Claim),
        ("Claim", names::GROUP, "claim", HolderKind::Claim),
        ("Job", "batch", "job", HolderKind::Job),
    ];
    let mut kinds = kinds.into_iter();
    let (.., kind) =
        kinds.find(|(name, group, short, _)| matches_kind(kind, name, group, short))?;
    (!name.is_empty() && !name.contains('/')).then_some((Some(kind), name))
}

/// Returns whether `phase` is terminal, so that the request no longer needs slots.
pub(in crate::cli) fn is_terminal(phase: &str) -> bool {
    matches!(
        phase,
        "Succeeded" | "Complete" | "Failed" | "Denied" | "TimedOut" | "Revoked" | "Released"
    )
}

/// Returns whether a request affects the queues: it is waiting, or it is a live holder, whose rank
/// determines which requests reserve slots.
pub(in crate::cli) fn affects_order(view: &RequestView) -> bool {
    let is_live = match &view.claim {
        Some(claim) => claim.phase == ClaimPhase::Granted && !claim.release,
        None => view.progress.phase == PodPhase::Live && !view.deleting,
    };
    !view.is_gate_open() || is_live
}
