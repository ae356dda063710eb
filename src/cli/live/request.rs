//! The view of one pod, claim or Job: the answer of `sluice why`. If the request only lacks room, the same in short
//! sentences, with those who hold the slots as rows. Pure; tested by `views_tests.rs`.

use serde::Serialize;

use super::picture::Picture;
use super::rates::taken;
use super::request_row::{self, RequestRow};
use crate::cli::look::explain::{self, Answer};
use crate::cli::look::request::RequestRead;
use crate::ledger::{LimitKey, LimitKind, lacks_room};

/// One pod, claim or Job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(in crate::cli) struct Why {
    /// The whole answer, as `sluice why` gives it.
    #[serde(flatten)]
    pub(in crate::cli) answer: Answer,
    /// The state, written to follow the name: `has waited for 40m`.
    pub(in crate::cli) how: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) owner: Option<String>,
    /// What the message says, in short sentences. Empty if the message is to be shown as it is.
    pub(in crate::cli) brief: Vec<String>,
    /// The end of the message, if the sentences leave it out: what the user can do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) advice: Option<String>,
    /// Who holds the slots that it waits for.
    pub(in crate::cli) holders: Vec<RequestRow>,
}

impl Why {
    /// `Pod render/frames-1 has waited for 40m`.
    pub(in crate::cli) fn headline(&self) -> String {
        let answer = &self.answer;
        format!(
            "{} {}/{} {}",
            answer.kind, answer.namespace, answer.name, self.how
        )
    }
}

pub(super) fn why(picture: &Picture, read: &RequestRead) -> Why {
    let mut answer = explain::answer(read, &picture.snapshot);
    let (how, _) = explain::how(&answer, picture.snapshot.now, read);
    let lacking = lacking(picture, read, &answer.reason);
    let (brief, holders) = lacking.unwrap_or_default();
    let advice = picture.advice.get(&read.view.uid);
    let advice = advice.filter(|_| answer.state == "Waiting");
    answer.message.push_str(advice.map_or("", String::as_str));
    Why {
        how,
        owner: read.owner.clone().or_else(|| read.holder.clone()),
        brief,
        advice: advice.map(|it| it.trim_start_matches("; ").to_owned()),
        holders,
        answer,
    }
}

/// What a request lacks in short sentences, and who holds that. `None` if it waits for another reason, or if slots come
/// back with time.
fn lacking(
    picture: &Picture,
    read: &RequestRead,
    reason: &str,
) -> Option<(Vec<String>, Vec<RequestRow>)> {
    let (ledger, uid) = (&picture.snapshot.ledger, &read.view.uid);
    let told = ledger.told(uid, |limit| !picture.snapshot.is_partly_read(limit))?;
    let key = told
        .limit
        .filter(|_| told.reason == reason && lacks_room(reason))?;
    let limit = picture.snapshot.limits.get(&key)?;
    let spec = limit.spec.read().filter(|spec| spec.decay.is_none())?;
    let (_, amount) = ledger.demand(uid).into_iter().find(|it| it.0 == key)?;
    let name = match key.namespace == read.view.namespace {
        true => key.text(),
        false => format!("{}/{}", key.namespace, key.text()),
    };
    let mut brief = vec![match (key.kind, amount.units()) {
        (LimitKind::Lock, _) => format!("it waits for lock {name}"),
        (LimitKind::Limit, 1) => format!("it waits for a slot of {name}"),
        (LimitKind::Limit, slots) => format!("it waits for {slots} slots of {name}"),
    }];
    if key.kind == LimitKind::Limit {
        brief.push(format!("{} of {} are taken", taken(limit), spec.capacity));
    }
    if reason == "SlotsReserved" {
        brief.push(told.brief);
    }
    brief.extend(place(picture, &key, read));
    Some((brief, request_row::holders(picture, limit)))
}

/// How many requests go first, if all of them are known.
fn place(picture: &Picture, limit: &LimitKey, read: &RequestRead) -> Option<String> {
    let waiters = picture.snapshot.ledger.waiters(limit);
    let own = waiters.iter().find(|it| it.uid == read.view.uid)?;
    let position = own
        .position
        .filter(|_| !picture.snapshot.is_partly_read(limit))?;
    Some(match position.saturating_sub(1) {
        0 => "it is next".to_owned(),
        1 => "1 other goes first".to_owned(),
        others => format!("{others} others go first"),
    })
}
