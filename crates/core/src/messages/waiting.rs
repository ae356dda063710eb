//! Formats the message of a waiting request, with current usage figures.
//!
//! SDKs that predate `status.ahead` parse these messages. They depend on the fragments `N ahead`,
//! `; create it` and `(spec.timeoutSeconds); `, which the tests below pin.

use super::Cause;
use super::cause::ASK_FOR_FEWER;
use crate::data::bounds::AHEAD_COUNTED_MAX;
use crate::data::{
    Amount, Decay, HolderKind, Lease, LimitKey, LimitKind, LimitState, Micros, Name, Outside, Span,
    Units,
};

/// The suffix that follows the queue position.
const AHEAD: &str = " ahead";
/// The maximum number of holders listed in one message.
const HOLDERS_NAMED_MAX: usize = 3;

/// The requests ahead of another in a limit's queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Ahead {
    pub(crate) requests: usize,
    /// How many of them come from namespaces that hold fewer slots, if fair sharing decides the
    /// order.
    pub(crate) hold_fewer: usize,
}

/// The state of the limit that blocks a request.
#[derive(Debug)]
pub(crate) struct Crowd<'a> {
    pub(crate) kind: LimitKind,
    pub(crate) capacity: Units,
    pub(crate) decay: Option<Decay>,
    /// Units that were consumed and have not refilled yet.
    pub(crate) used_up: Units,
    /// External usage, and the current time.
    pub(crate) outside: Option<(Outside, Micros)>,
    pub(crate) status: Option<&'a LimitState>,
    /// Units that are held or being granted, including those not yet in the status.
    pub(crate) taken: Units,
    /// The requested units.
    pub(crate) asked: Units,
    /// The requests ahead, or `None` if the request is not queued or the queue is only partly
    /// known.
    pub(crate) ahead: Option<Ahead>,
    /// A description of the request for which capacity is reserved.
    pub(crate) reserver: Option<String>,
    /// Units held by the request's namespace, if fair sharing decides the order.
    pub(crate) own: Option<Units>,
    /// The request's namespace. Holders in other namespaces are never named.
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

/// Explains a wait for a limit that is full or reserved, including usage and queue position.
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
                ", {hold_fewer} of them from namespaces that hold fewer slots"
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

/// Returns the message for a request that is larger than the limit.
pub(crate) fn too_large(limit: &LimitKey, asked: Units, capacity: Units) -> String {
    let plural = if asked == 1 { "" } else { "s" };
    format!("requested {asked} slot{plural} of {limit}, which has {capacity}; {ASK_FOR_FEWER}")
}

/// Returns the hint for a lock that was requested as a limit, or vice versa.
pub(crate) fn other_kind(there: &LimitKey) -> String {
    let (asked, right) = match there.kind {
        LimitKind::Limit => ("locks", "slots"),
        LimitKind::Lock => ("slots", "locks"),
    };
    let kind = there.kind.word();
    format!("a {kind} with that name exists: request it under {right}, not under {asked}")
}

/// Returns the hint for a name that closely resembles an existing limit or lock.
pub(crate) fn misspelt(there: &LimitKey) -> String {
    format!("did you mean {}?", there.text())
}

/// Returns the hint for a limit or lock of the same name in another namespace that the request may
/// use. Creating a second one would count its holders separately.
pub(crate) fn in_namespace(there: &LimitKey) -> String {
    let (namespace, name) = (&there.namespace, there.text());
    format!("{there} exists and serves this namespace: write {namespace}/{name} to use it")
}

/// Parses the queue position from a controller's message, or returns `None` if it has none.
///
/// This is only a fallback for controllers that do not write `status.ahead`.
pub fn ahead_in(message: &str) -> Option<u32> {
    let parts = message.split(['.', ',', ';']);
    let mut numbers = parts.filter_map(|part| part.strip_suffix(AHEAD));
    numbers.find_map(|number| number.split_whitespace().next()?.parse().ok())
}

/// Returns the summary of the message and the usage figures that follow it.
fn numbers(cause: &Cause, crowd: &Crowd<'_>) -> (String, String) {
    // Include grants in progress. Otherwise the message would report free slots for a full limit.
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
                Some(limit) => {
                    format!("{limit} has insufficient capacity for {} more", crowd.asked)
                }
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
                Some(limit) => (
                    format!("{limit} has insufficient capacity for {} more", crowd.asked),
                    ':',
                ),
                None => (reserved(cause, crowd), ';'),
            };
            let usage = format!(
                "{separator} {} of {} used, refilling {} {}",
                held.saturating_add(crowd.used_up),
                crowd.capacity,
                decay.slots,
                every(decay.period)
            );
            (said, usage)
        }
    }
}

/// Returns the message for a cause, naming the beneficiary of a reservation.
fn reserved(cause: &Cause, crowd: &Crowd<'_>) -> String {
    match (cause, &crowd.reserver) {
        (Cause::Reserved(limit), Some(reserver)) => {
            format!("capacity in {limit} is reserved for {reserver}")
        }
        (_, _) => cause.sentence(),
    }
}

/// Returns the message for a request that timed out. For a claim, `why` is the cause of the wait.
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
            format!("not granted within {waited} s (spec.timeoutSeconds){why}")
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

/// Formats a refill period.
fn every(period: Span) -> String {
    match period.0 / 1000 {
        0 | 1 => "per second".to_owned(),
        60 => "per minute".to_owned(),
        3600 => "per hour".to_owned(),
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

/// Returns the holder's name as `sluice why` accepts it: a bare name is a pod or claim.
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
