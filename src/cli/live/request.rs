//! The view of one pod, claim or Job, based on the explanation of `sluice why`.
//!
//! For a request that is only waiting for capacity, the view starts with a short summary and adds the
//! current holders.

use serde::Serialize;

use super::limit_row::{LiveLimitRow, limit_row};
use super::live_snapshot::LiveSnapshot;
use super::request_row::{self, RequestRow};
use crate::cli::output::format;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::report::explain::{self, Explanation};
use crate::ledger::LimitKind;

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
    /// The lines of the message.
    pub(crate) lines: Vec<String>,
    /// The output of `sluice why`, by line.
    pub(crate) text: Vec<String>,
    /// The row of each limit and lock in `answer.limits`, in the same order.
    pub(crate) requested: Vec<LiveLimitRow>,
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
    let cluster = &snapshot.cluster;
    let mut answer = explain::explain(request, cluster);
    let (mut brief, holders) = shortfall(snapshot, request, &answer).unwrap_or_default();

    if let Some((state, advice)) = snapshot.advice.get(&request.view.uid)
        && *state == answer.state
    {
        advice.add_to(&mut answer);
        // A queue position would suggest that the wait ends without a change.
        if advice.is_rollout_stuck {
            brief.clear();
        }
    }

    let (how, _) = explain::describe_state(&answer, cluster.now, request);
    let text = anstream::adapter::strip_str(&explain::text(&answer, cluster, request)).to_string();
    RequestDetail {
        how,
        owner: request.owner.clone().or_else(|| request.holder.clone()),
        brief,
        lines: answer.message_lines(),
        text: text.lines().map(str::to_owned).collect(),
        requested: answer
            .limits
            .iter()
            .map(|detail| limit_row(snapshot, &detail.limit, None))
            .collect(),
        holders,
        answer,
    }
}

/// Returns a summary of the capacity that a request is waiting for, and its current holders.
/// Returns `None` for other wait reasons, for rate limits and for limits that were not read.
fn shortfall(
    snapshot: &LiveSnapshot,
    request: &RequestInfo,
    answer: &Explanation,
) -> Option<(Vec<String>, Vec<RequestRow>)> {
    if !answer.code.is_capacity() {
        return None;
    }
    let key = snapshot.cluster.wait(&request.view.uid).limit?;
    let limit = snapshot.cluster.limits.get(&key)?;
    let detail = answer.limits.iter().find(|detail| detail.limit == key)?;
    let row = limit_row(snapshot, &key, None);
    if row.rate.is_some() {
        return None;
    }

    let name = if key.namespace == request.view.namespace {
        row.label
    } else {
        format!("{}/{}", key.namespace, row.label)
    };
    let mut brief = vec![match key.kind {
        LimitKind::Lock => format!("waiting for lock {name}"),
        LimitKind::Limit => format!(
            "waiting for {} of {name}",
            format::counted(detail.slots?, "slot")
        ),
    }];
    if let (Some(in_use), Some(slots)) = (row.in_use, row.slots) {
        brief.push(format!("{in_use} of {slots} in use"));
    }
    brief.extend(
        detail
            .position
            .map(|position| match position.saturating_sub(1) {
                0 => "next in the queue".to_owned(),
                1 => "1 request is ahead in the queue".to_owned(),
                others => format!("{others} requests are ahead in the queue"),
            }),
    );

    Some((brief, request_row::holders(snapshot, limit)))
}
