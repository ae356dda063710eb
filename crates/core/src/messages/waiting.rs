//! Why a request waits, in a sentence with the current numbers.

use super::Cause;
use super::cause::ASK_FOR_FEWER;
use crate::data::bounds::AHEAD_COUNTED_MAX;
use crate::data::{
    Amount, Decay, HolderKind, Lease, LimitKey, LimitKind, LimitState, Micros, Name, Outside, Span,
    Units,
};

/// The text after the number of requests that go first.
const AHEAD: &str = " ahead";
/// Most holders named in one sentence.
const HOLDERS_NAMED_MAX: usize = 3;

/// Requests that go before another one in the queue of a limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Ahead {
    pub(crate) requests: usize,
    /// How many of them are from namespaces that hold fewer slots, if that decides which request is next.
    pub(crate) hold_fewer: usize,
}

/// The facts about the limit for which a request waits.
#[derive(Debug)]
pub(crate) struct Crowd<'a> {
    pub(crate) kind: LimitKind,
    pub(crate) capacity: Units,
    pub(crate) decay: Option<Decay>,
    /// Units that were used and have not come back.
    pub(crate) used_up: Units,
    /// What is used outside Sluice, and the time now.
    pub(crate) outside: Option<(Outside, Micros)>,
    pub(crate) status: Option<&'a LimitState>,
    /// Units that are held or being granted, which the status does not show yet.
    pub(crate) taken: Units,
    /// Units that the request takes.
    pub(crate) asked: Units,
    /// Requests before it in the queue. `None`: it is in no queue, or not all of them are known.
    pub(crate) ahead: Option<Ahead>,
    /// The request for which room is reserved, in words.
    pub(crate) reserver: Option<String>,
    /// Units that its namespace holds, if that decides which request is next.
    pub(crate) own: Option<Units>,
    /// Holders are named only to requests of their own namespace.
    pub(crate) namespace: &'a Name,
}

/// An explanation of why a request is waiting.
#[derive(Debug)]
pub(crate) struct WaitMessage {
    /// The complete message.
    pub(crate) text: String,
    /// The start of the message without the usage figures, if it has any.
    pub(crate) summary: Option<String>,
    /// The number of requests ahead in the queue, if the message states it.
    pub(crate) ahead: Option<u32>,
}

impl From<String> for WaitMessage {
    fn from(text: String) -> Self {
        Self {
            text,
            summary: None,
            ahead: None,
        }
    }
}

/// Why a request waits. For a limit that is full or reserved for others, this includes the numbers.
pub(crate) fn explain(cause: &Cause, crowd: &Crowd<'_>) -> WaitMessage {
    let (summary, usage) = numbers(cause, crowd);
    let mut text = format!("{summary}{usage}");
    let is_used_outside = crowd.outside.is_some_and(|(outside, _)| outside.units > 0);
    let mut separator = if is_used_outside { "; " } else { ", " };
    if let Some(own) = crowd.own {
        text.push_str(&format!(", {own} by this namespace"));
        separator = "; ";
    }
    if let Some(Ahead {
        requests,
        hold_fewer,
    }) = crowd.ahead
    {
        let more = if requests == AHEAD_COUNTED_MAX {
            " or more"
        } else {
            ""
        };
        text.push_str(&format!("{separator}{requests}{more}{AHEAD}"));
        if hold_fewer > 0 {
            text.push_str(&format!(
                ", {hold_fewer} of them from namespaces that hold fewer"
            ));
        }
    }
    let holders = crowd
        .status
        .map_or_else(Vec::new, |status| holders_in(status, crowd.namespace));
    if !holders.is_empty() {
        text.push_str(&format!(
            "; held in this namespace by {}",
            holders.join(", ")
        ));
    }
    WaitMessage {
        text,
        summary: Some(summary),
        ahead: crowd.ahead.and_then(|it| u32::try_from(it.requests).ok()),
    }
}

/// A request asks for more slots than a limit has.
pub(crate) fn too_large(limit: &LimitKey, asked: Units, capacity: Units) -> String {
    let plural = if asked == 1 { "" } else { "s" };
    format!("it asks for {asked} slot{plural} of {limit}, which has {capacity}; {ASK_FOR_FEWER}")
}

/// There is a lock of the name that was asked for as a limit, or the other way round.
pub(crate) fn other_kind(there: &LimitKey) -> String {
    let (asked, right) = match there.kind {
        LimitKind::Limit => ("locks", "slots"),
        LimitKind::Lock => ("slots", "locks"),
    };
    let kind = there.kind.word();
    format!("there is a {kind} of that name: ask for it under {right}, not under {asked}")
}

/// Another limit or lock has nearly the name that was asked for.
pub(crate) fn misspelt(there: &LimitKey) -> String {
    format!("{} does: correct the name if that is meant", there.text())
}

/// Another namespace has a limit or lock of this name, which the request may use. A second one would have a count of its own.
pub(crate) fn in_namespace(there: &LimitKey) -> String {
    let (namespace, name) = (&there.namespace, there.text());
    format!("{there} does, and serves this namespace: write {namespace}/{name} to use it")
}

/// Reads back how many requests go first from a sentence of this module. `None`: it does not say that.
pub fn ahead_in(message: &str) -> Option<u32> {
    let parts = message.split(['.', ',', ';']);
    let mut numbers = parts.filter_map(|part| part.strip_suffix(AHEAD));
    numbers.find_map(|number| number.split_whitespace().next()?.parse().ok())
}

/// How much of the limit is taken.
fn numbers(cause: &Cause, crowd: &Crowd<'_>) -> (String, String) {
    // Grants that are under way count, or a limit with free slots in its status would have no room.
    let held = crowd.status.map_or(0, LimitState::units).max(crowd.taken);
    let lacks = if let Cause::NoRoom(limit) = cause {
        Some(limit)
    } else {
        None
    };
    match (crowd.kind, crowd.decay, lacks) {
        (LimitKind::Lock, ..) => {
            let holders = crowd.status.map_or(0, |status| status.entries().count());
            let plural = if holders == 1 { "" } else { "s" };
            let usage = format!("; it has {holders} holder{plural}");
            (reserved(cause, crowd), usage)
        }
        (LimitKind::Limit, None, lacks) => {
            let outside = crowd.outside.filter(|(outside, _)| outside.units > 0);
            let used = held.saturating_add(outside.map_or(0, |(outside, _)| outside.units));
            let said = match lacks {
                Some(limit) if used >= crowd.capacity => format!("{limit} is full"),
                Some(limit) => format!("{limit} has no room for {} more", crowd.asked),
                None => reserved(cause, crowd),
            };
            let outside = outside.map(|(outside, now)| format!(", {}", outside.describe(now)));
            let usage = format!(
                "; {held} of {} slots are held{}",
                crowd.capacity,
                outside.unwrap_or_default()
            );
            (said, usage)
        }
        (LimitKind::Limit, Some(decay), lacks) => {
            let (said, separator) = match lacks {
                Some(limit) => (format!("{limit} has no room for {} more", crowd.asked), ':'),
                None => (reserved(cause, crowd), ';'),
            };
            let usage = format!(
                "{separator} {} of {} used, {} come back {}",
                held.saturating_add(crowd.used_up),
                crowd.capacity,
                decay.slots,
                every(decay.period)
            );
            (said, usage)
        }
    }
}

/// The sentence about a cause. For a reservation, it says for whom that is.
fn reserved(cause: &Cause, crowd: &Crowd<'_>) -> String {
    match (cause, &crowd.reserver) {
        (Cause::Reserved(limit), Some(reserver)) => {
            format!("room in {limit} is reserved for {reserver}")
        }
        (_, _) => cause.sentence(),
    }
}

/// The timeout of a request has passed. For a claim, `why` says what it waits for.
pub(crate) fn timed_out(
    kind: HolderKind,
    waited: Span,
    gives_up: bool,
    why: Option<String>,
) -> String {
    let waited = waited.0 / 1000;
    match kind {
        HolderKind::Claim => {
            let why = why.map_or_else(String::new, |why| format!("; {why}"));
            format!("nothing was granted within {waited} s (spec.timeoutSeconds){why}")
        }
        HolderKind::Pod | HolderKind::Job => {
            let word = if kind == HolderKind::Job {
                "Job"
            } else {
                "pod"
            };
            let after = if gives_up { "fails" } else { "keeps waiting" };
            format!("no slots within {waited} s (sluice.dev/timeout); the {word} {after}")
        }
    }
}

/// A period in words.
fn every(period: Span) -> String {
    match period.0 / 1000 {
        0 | 1 => "each second".to_owned(),
        60 => "each minute".to_owned(),
        3600 => "each hour".to_owned(),
        seconds => format!("every {seconds} s"),
    }
}

fn holders_in(status: &LimitState, namespace: &Name) -> Vec<String> {
    let same: Vec<&Lease> = status
        .entries()
        .filter(|lease| lease.namespace == *namespace)
        .filter(|lease| !lease.amount.is_rate())
        .collect();
    let named = same.iter().take(HOLDERS_NAMED_MAX);
    let mut names: Vec<String> = named
        .map(|lease| match lease.amount {
            Amount::Slots(1) | Amount::Exclusive => named_as_asked_for(lease),
            Amount::Slots(slots) | Amount::Rate(slots) => {
                format!("{} ({slots})", named_as_asked_for(lease))
            }
            Amount::Shared => format!("{} (shared)", named_as_asked_for(lease)),
        })
        .collect();
    if same.len() > HOLDERS_NAMED_MAX {
        let more = same.len().saturating_sub(HOLDERS_NAMED_MAX);
        names.push(format!("{more} more"));
    }
    names
}

/// Its name as `sluice why` takes it: a name alone is that of a pod or claim.
fn named_as_asked_for(lease: &Lease) -> String {
    match lease.kind {
        HolderKind::Job => format!("job/{}", lease.name),
        HolderKind::Pod | HolderKind::Claim => lease.name.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parser in SDKs that predate `status.ahead`. They are deployed, so it must not change.
    fn released_parser(message: &str) -> Option<u32> {
        message
            .split(['.', ',', ';'])
            .filter_map(|part| part.strip_suffix(" ahead"))
            .find_map(|part| part.split_whitespace().next()?.parse().ok())
    }

    #[test]
    fn released_sdks_find_the_fragments_that_they_search_for() {
        let limit = LimitKey::new(LimitKind::Limit, "a".into(), "gpu".into());
        assert!(Cause::NotFound(limit).sentence().contains("; create it"));
        let cause = Some("cause".to_owned());
        let message = timed_out(HolderKind::Claim, Span::seconds(2), true, cause);
        assert!(message.ends_with("(spec.timeoutSeconds); cause"));
    }

    #[test]
    fn the_place_in_the_queue_can_be_read_back() {
        let limit = crate::data::LimitKey::new(LimitKind::Limit, "a".into(), "gpu".into());
        for ahead in [None, Some(0), Some(12), Some(AHEAD_COUNTED_MAX)] {
            let crowd = Crowd {
                kind: LimitKind::Limit,
                capacity: 3,
                decay: None,
                used_up: 0,
                outside: None,
                status: None,
                taken: 0,
                asked: 1,
                reserver: None,
                ahead: ahead.map(|requests| Ahead {
                    requests,
                    hold_fewer: requests / 2,
                }),
                own: ahead.filter(|it| *it > 0).map(|_| 1),
                namespace: &"a".into(),
            };
            let message = explain(&Cause::NoRoom(limit.clone()), &crowd);
            let expected = ahead.and_then(|ahead| u32::try_from(ahead).ok());
            assert_eq!(message.ahead, expected);
            let why = message.text;
            let late = timed_out(HolderKind::Claim, Span::seconds(2), true, Some(why.clone()));
            for text in [why, late] {
                assert_eq!(ahead_in(&text), expected, "{text}");
                assert_eq!(released_parser(&text), expected, "{text}");
            }
        }
    }
}
