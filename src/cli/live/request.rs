//! The view of one pod, claim or Job, based on the explanation of `sluice why`.
//!
//! For a request that is only waiting for capacity, the view adds a short summary and the current
//! holders.

use serde::Serialize;

use super::live_snapshot::LiveSnapshot;
use super::rates::unavailable;
use super::request_row::{self, RequestRow};
use crate::api::key::quoted;
use crate::api::worker;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::report::explain::{self, Explanation, State};
use crate::ledger::{LimitKey, LimitKind, Reason};

/// The details of one pod, claim or Job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct RequestDetail {
    /// The full explanation, as printed by `sluice why`.
    #[serde(flatten)]
    pub(crate) answer: Explanation,
    /// The state, as a predicate to follow the name: `has been waiting for 40m`.
    pub(crate) how: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<String>,
    /// A summary of the message in short sentences. Empty unless the request lacks only capacity.
    pub(crate) brief: Vec<String>,
    /// The lines of the message that the summary omits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) advice: Option<String>,
    /// The holders of the slots that the request is waiting for.
    pub(crate) holders: Vec<RequestRow>,
}

impl RequestDetail {
    /// Returns a headline such as `Pod render/frames-1 has been waiting for 40m`.
    pub(crate) fn headline(&self) -> String {
        let answer = &self.answer;
        format!(
            "{} {}/{} {}",
            answer.kind, answer.namespace, answer.name, self.how
        )
    }
}

pub(super) fn request_detail(snapshot: &LiveSnapshot, request: &RequestInfo) -> RequestDetail {
    let mut answer = explain::explain(request, &snapshot.cluster);
    let (how, _) = explain::describe_state(&answer, snapshot.cluster.now, request);
    let (mut brief, holders) = shortfall(snapshot, request, answer.reason()).unwrap_or_default();

    let advice = if answer.state == State::Waiting {
        snapshot.advice.get(&request.view.uid)
    } else {
        None
    };
    if let Some(advice) = advice {
        advice.add_to(&mut answer);
        // A queue position would suggest that the wait ends without a change.
        if advice.is_rollout_stuck {
            brief.clear();
        }
    }

    let mut omitted = Vec::new();
    if brief.is_empty() {
        omitted = answer.message_lines();
    } else {
        omitted.extend(snapshot.cluster.overtaking_rule(&request.view.uid));
        omitted.extend(request.unknown_annotation.clone());
        omitted.extend(
            advice
                .iter()
                .flat_map(|advice| advice.diagnosis.lines(None)),
        );
    }

    RequestDetail {
        how,
        owner: request.owner.clone().or_else(|| request.holder.clone()),
        brief,
        advice: (!omitted.is_empty()).then(|| omitted.join("\n")),
        holders,
        answer,
    }
}

/// Returns a summary of the capacity that a request is waiting for, and its current holders.
/// Returns `None` for other wait reasons and for rate limits.
fn shortfall(
    snapshot: &LiveSnapshot,
    request: &RequestInfo,
    reason: Reason,
) -> Option<(Vec<String>, Vec<RequestRow>)> {
    let uid = &request.view.uid;
    let status = snapshot.cluster.computed_wait(uid)?;
    if status.reason() != reason || !reason.is_capacity() {
        return None;
    }

    let key = status.limit?;
    let limit = snapshot.cluster.limits.get(&key)?;
    let spec = limit.spec.read().filter(|spec| spec.decay.is_none())?;
    let (_, amount) = snapshot
        .cluster
        .demand(uid)
        .into_iter()
        .find(|(limit, _)| *limit == key)?;

    let name = snapshot
        .cluster
        .lock_names
        .get(&key)
        .map_or_else(|| worker::with_names(&key.text()), |name| quoted(&name));
    let name = if key.namespace == request.view.namespace {
        name
    } else {
        format!("{}/{name}", key.namespace)
    };

    let mut brief = vec![match (key.kind, amount.slots()) {
        (LimitKind::Lock, _) => format!("waiting for lock {name}"),
        (LimitKind::Limit, 1) => format!("waiting for 1 slot of {name}"),
        (LimitKind::Limit, slots) => format!("waiting for {slots} slots of {name}"),
    }];
    if key.kind == LimitKind::Limit {
        brief.push(format!(
            "{} of {} in use",
            unavailable(limit),
            spec.capacity
        ));
    }
    if reason == Reason::SlotsReserved {
        brief.push(status.brief);
    }
    brief.extend(queue_position(snapshot, &key, request));

    Some((brief, request_row::holders(snapshot, limit)))
}

/// Describes the request's queue position, if the whole queue is visible.
fn queue_position(
    snapshot: &LiveSnapshot,
    limit: &LimitKey,
    request: &RequestInfo,
) -> Option<String> {
    let position = snapshot.cluster.position(&request.view.uid, limit)?;
    Some(match position.saturating_sub(1) {
        0 => "next in the queue".to_owned(),
        1 => "1 request is ahead in the queue".to_owned(),
        others => format!("{others} requests are ahead in the queue"),
    })
}
