//! The CLI's view of a pod, claim or Job: the request as the ledger sees it, plus details for
//! display.

use std::collections::BTreeMap;

use kube::api::DynamicObject;

use super::workload::Workload;
use crate::api::names;
use crate::cli::args::kind::matches_kind;
use crate::cli::output::format;
use crate::cli::output::table::printable;
use crate::client::convert;
use crate::controller::translate::PodWire;
use crate::ledger::{
    BlockingPods, ClaimPhase, HolderKind, Lease, LimitKey, Micros, Name, PodPhase, Reason,
    RequestView, Uid,
};

/// Container waiting reasons that are part of a normal start.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];

/// What an event or a status reports about a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Statement {
    pub(crate) reason: Reason,
    /// The reason as it was written. A kubelet or a newer controller has further ones.
    pub(crate) reason_name: String,
    pub(crate) message: String,
    /// The time of the event. A status has none, and is not renewed.
    pub(crate) time: Option<Micros>,
    /// The limit or lock that the message blames. Earlier controllers name none.
    pub(crate) limit: Option<LimitKey>,
    /// The old pods of the request's own workload that the message blames.
    pub(crate) old_pods: Option<BlockingPods>,
}

impl Statement {
    /// Creates a statement that has only a reason and a message, and escapes both.
    pub(crate) fn new(reason: &str, message: &str) -> Self {
        Self {
            reason: Reason::parse(reason),
            reason_name: printable(reason),
            message: printable(message),
            time: None,
            limit: None,
            old_pods: None,
        }
    }

    /// Returns a suffix such as ` (from an event 5s ago)`, which is empty for a status.
    pub(crate) fn age(&self, now: Micros) -> String {
        self.time.map_or_else(String::new, |time| {
            format!(" (from an event {} ago)", format::age(now, time))
        })
    }
}

/// The latest events of a pod or Job. A timeout is retained separately, so that it hides no cause.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct LatestEvents {
    timeout: Option<Statement>,
    other: Option<Statement>,
}

impl LatestEvents {
    /// Records an event, unless a newer one of its kind is known.
    pub(crate) fn record(&mut self, event: Statement) {
        let latest = match event.reason {
            Reason::SlotTimeout => &mut self.timeout,
            _ => &mut self.other,
        };
        if latest.as_ref().is_none_or(|known| known.time <= event.time) {
            *latest = Some(event);
        }
    }

    /// Returns the event that explains a request which is still waiting.
    pub(crate) fn of_wait(&self) -> Option<&Statement> {
        self.other.as_ref().or(self.timeout.as_ref())
    }

    pub(crate) fn newest(&self) -> Option<&Statement> {
        self.other
            .iter()
            .chain(&self.timeout)
            .max_by_key(|event| event.time)
    }
}

#[cfg(test)]
impl From<Statement> for LatestEvents {
    fn from(event: Statement) -> Self {
        let mut events = Self::default();
        events.record(event);
        events
    }
}

/// A parsed pod, claim or Job.
#[derive(Clone, Debug)]
pub(crate) struct RequestInfo {
    pub(crate) view: RequestView,
    /// The display phase.
    pub(crate) phase: String,
    /// The requested priority, if it exceeds the default. A snapshot applies it to `view`, up to the
    /// controller's maximum.
    pub(crate) raised_priority: Option<i32>,
    /// Whether the object requests slots, locks or rate limits.
    pub(crate) has_request: bool,
    /// The holder description of a claim.
    pub(crate) holder: Option<String>,
    /// The workload of a pod.
    pub(crate) workload: Option<Workload>,
    /// The owner of the pod or Job, for display.
    pub(crate) owner: Option<String>,
    /// The `pod-template-hash` of a Deployment's pod.
    pub(crate) template: Option<String>,
    /// The reason and message in the status of a claim, or of a failed pod or Job.
    pub(crate) reported: Option<Statement>,
    /// The scheduler's message, if the pod is unschedulable.
    pub(crate) unscheduled: Option<String>,
    /// The scheduling gates of other controllers.
    pub(crate) other_gates: Vec<String>,
    /// The description of an annotation whose key is probably misspelt.
    pub(crate) unknown_annotation: Option<String>,
    /// The pod's record of the pod rules that applied to it.
    pub(crate) rules: Option<String>,
    /// Whether the request is known to have been written after the pod was created. Only
    /// `pods::read` sets it.
    pub(crate) is_annotated_later: bool,
    /// Symptoms of a pod that is not doing its work.
    pub(crate) health: Health,
}

impl RequestInfo {
    /// Returns whether the request's gate is closed, and it has not finished.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.view.is_gate_open() && !is_terminal(&self.phase)
    }

    /// Iterates over the limits and locks that the request names or was granted.
    pub(crate) fn limit_keys(&self) -> impl Iterator<Item = &LimitKey> {
        let granted = self.view.granted.iter();
        let leases = granted.flat_map(|granted| granted.leases.iter());
        self.named_keys().chain(leases.map(|lease| &lease.limit))
    }

    /// Iterates over the limits and locks that the request names.
    pub(crate) fn named_keys(&self) -> impl Iterator<Item = &LimitKey> {
        let mentions = match &self.view.parsed {
            Ok(wants) => wants.mentions.iter(),
            Err(_) => [].iter(),
        };
        mentions.map(|mention| &mention.limit)
    }
}

/// The details of a pod or claim that the controller does not read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    /// The reason why a container cannot start, such as `CrashLoopBackOff`.
    pub(super) waiting_reason: Option<String>,
    /// The name of the pod's scheduling group.
    pub(super) scheduling_group: Option<String>,
    /// When the claim was last renewed, by the API server's clock.
    pub(crate) renewed_at: Option<Micros>,
}

impl Health {
    /// Extracts the health of a pod.
    pub(crate) fn of(pod: &PodWire) -> Self {
        let mut reasons = pod.waiting_reasons();
        Self {
            waiting_reason: reasons
                .find(|reason| !STARTING.contains(reason))
                .map(printable),
            scheduling_group: pod.scheduling_group().map(printable),
            renewed_at: None,
        }
    }

    /// Extracts the health of a claim. A renewal has no timestamp, but the API server records when
    /// its field manager last wrote.
    pub(crate) fn of_claim(claim: &DynamicObject) -> Self {
        let renewals = claim
            .metadata
            .managed_fields
            .iter()
            .flatten()
            .filter(|manager| {
                manager
                    .fields_v1
                    .as_ref()
                    .is_some_and(|fields| !fields.0["f:spec"]["f:renew"].is_null())
            });
        let latest = renewals
            .filter_map(|manager| manager.time.as_ref())
            .map(|time| time.0)
            .max();

        Self {
            waiting_reason: None,
            scheduling_group: None,
            renewed_at: latest.and_then(convert::micros),
        }
    }
}

/// The namespace and name of each object to look up, by UID.
pub(crate) type ObjectKeys = BTreeMap<Uid, (Name, Name)>;

/// The lookup result for each holder: `None` if no object with that UID exists.
pub(crate) type HolderInfo = BTreeMap<Uid, Option<RequestInfo>>;

/// Returns the keys of the holders of these leases.
pub(crate) fn keys<'a>(leases: impl Iterator<Item = &'a Lease>) -> ObjectKeys {
    let key = |lease: &Lease| {
        (
            lease.uid.clone(),
            (lease.namespace.clone(), lease.name.clone()),
        )
    };
    leases.map(key).collect()
}

/// Returns the API `kind` of a holder.
pub(crate) fn kind(kind: HolderKind) -> &'static str {
    match kind {
        HolderKind::Pod => "Pod",
        HolderKind::Claim => "SlotClaim",
        HolderKind::Job => "Job",
    }
}

/// Returns the name of a request in command-line form: `a` for a pod, `claim/a` for a claim.
pub(crate) fn short(kind: HolderKind, name: &str) -> String {
    format::short(kind.word(), name)
}

/// Parses NAME or KIND/NAME. Returns `None` if the kind is unknown or the name is missing.
pub(crate) fn parse_name(text: &str) -> Option<(Option<HolderKind>, &str)> {
    let Some((kind, name)) = text.split_once('/') else {
        return (!text.is_empty()).then_some((None, text));
    };

    let kinds = [
        ("Pod", "", "po", HolderKind::Pod),
        ("SlotClaim", names::GROUP, "sclaim", HolderKind::Claim),
        ("Claim", names::GROUP, "claim", HolderKind::Claim),
        ("Job", "batch", "job", HolderKind::Job),
    ];
    let (.., kind) = kinds
        .into_iter()
        .find(|(name, group, short, _)| matches_kind(kind, name, group, short))?;
    (!name.is_empty() && !name.contains('/')).then_some((Some(kind), name))
}

/// Returns whether `phase` is terminal, so that the request no longer needs slots.
pub(crate) fn is_terminal(phase: &str) -> bool {
    matches!(
        phase,
        "Succeeded" | "Complete" | "Failed" | "Denied" | "TimedOut" | "Revoked" | "Released"
    )
}

/// Returns whether a request affects the queues: it is waiting, or it is a live holder, whose rank
/// determines which requests reserve slots.
pub(crate) fn affects_order(view: &RequestView) -> bool {
    let is_live = match &view.claim {
        Some(claim) => claim.phase == ClaimPhase::Granted && !claim.release,
        None => view.progress.phase == PodPhase::Live && !view.deleting,
    };
    !view.is_gate_open() || is_live
}
