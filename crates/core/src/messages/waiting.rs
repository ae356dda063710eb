//! Formats the message of a waiting request, with current usage figures.

use super::Cause;
use super::cause::REQUEST_FEWER;
use super::holders::HolderTotals;
use super::text::duration;
use crate::data::bounds::AHEAD_COUNTED_MAX;
use crate::data::{
    Decay, ExternalUsage, HolderKind, LimitKey, LimitKind, Micros, Name, SlotCount, Span,
};

/// The requests ahead of another in a limit's queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Ahead {
    pub(crate) requests: usize,
    /// How many of them come from namespaces that hold fewer slots per weight, if fair sharing
    /// decides the order.
    pub(crate) hold_fewer: usize,
}

/// The state of the limit that blocks a request.
#[derive(Debug)]
pub(crate) struct WaitContext {
    pub(crate) kind: LimitKind,
    pub(crate) capacity: SlotCount,
    pub(crate) decay: Option<Decay>,
    /// The timeout, if this is a startup limit.
    pub(crate) startup_timeout: Option<Span>,
    /// Slots that were consumed and have not refilled yet.
    pub(crate) consumed: SlotCount,
    /// External usage, and the current time.
    pub(crate) external_usage: Option<(ExternalUsage, Micros)>,
    /// The holders in the limit's status.
    pub(crate) holders: HolderTotals,
    /// Slots that are held or being granted, including those not yet in the status.
    pub(crate) taken: SlotCount,
    /// Slots that are not held, but unavailable because their names are paused.
    pub(crate) paused: SlotCount,
    /// The requested slots.
    pub(crate) requested: SlotCount,
    /// The requests ahead, or `None` if the request is not queued or the queue is only partly
    /// known.
    pub(crate) ahead: Option<Ahead>,
    /// A description of the request for which capacity is reserved.
    pub(crate) reserver: Option<String>,
    /// Slots held by the request's namespace, if fair sharing decides the order.
    pub(crate) own: Option<SlotCount>,
    /// The weight of the request's namespace, if any namespace has one.
    pub(crate) weight: Option<u64>,
}

/// An explanation of why a request is waiting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WaitMessage {
    /// The complete message.
    pub(crate) text: String,
    /// The start of the message without the usage figures, if it has any.
    pub(crate) summary: Option<String>,
    /// The number of requests ahead in the queue, if the message states it.
    pub(crate) ahead: Option<u32>,
    /// The limit or lock that the message blames.
    pub(crate) limit: Option<LimitKey>,
    /// If that limit or lock is missing, whether the other kind has its key. `None` if the message
    /// suggests a different key.
    pub(crate) other_kind_exists: Option<bool>,
}

impl From<String> for WaitMessage {
    fn from(text: String) -> Self {
        Self {
            text,
            summary: None,
            ahead: None,
            limit: None,
            other_kind_exists: None,
        }
    }
}

/// Explains a wait for a limit that is full or reserved, including usage and queue position.
pub(crate) fn explain(cause: &Cause, context: &WaitContext) -> WaitMessage {
    let (summary, usage) = summary_and_usage(cause, context);
    let mut text = format!("{summary}{usage}");

    let is_used_externally = context
        .external_usage
        .is_some_and(|(usage, _)| usage.slots > 0);
    let mut separator = if is_used_externally { "; " } else { ", " };
    if let Some(own) = context.own {
        text.push_str(&format!(", {own} by this namespace"));
        text.extend(context.weight.map(|weight| format!(" (weight {weight})")));
        separator = "; ";
    }

    if let Some(Ahead {
        requests,
        hold_fewer,
    }) = context.ahead
    {
        let more = if requests == AHEAD_COUNTED_MAX {
            " or more"
        } else {
            ""
        };
        text.push_str(&format!("{separator}{requests}{more} ahead"));
        if hold_fewer > 0 {
            text.push_str(&format!(
                ", {hold_fewer} of them from namespaces that hold fewer slots"
            ));
            text.extend(context.weight.map(|_| " per weight"));
        }
    }

    if let Some(timeout) = context.startup_timeout {
        let timeout = duration(timeout);
        text.push_str(&format!(
            "; a pod releases its slots when it is Ready, or after {timeout}"
        ));
    }

    WaitMessage {
        text,
        summary: Some(summary),
        ahead: context
            .ahead
            .and_then(|ahead| u32::try_from(ahead.requests).ok()),
        limit: cause.limit().cloned(),
        other_kind_exists: None,
    }
}

/// Returns the message for a request that is larger than the limit.
pub(crate) fn too_large(limit: &LimitKey, requested: SlotCount, capacity: SlotCount) -> String {
    let plural = if requested == 1 { "" } else { "s" };
    let advice = match capacity {
        0 => "it is drained, and grants nothing until its slots are raised",
        _ => REQUEST_FEWER,
    };
    format!("requested {requested} slot{plural} of {limit}, which has {capacity}; {advice}")
}

/// Returns the sentence for a cause that is due to a namespace's own `maxSlots`, if it is.
pub(crate) fn own_maximum(cause: &Cause, namespace: &Name, max: SlotCount) -> Option<String> {
    let field = format!("spec.namespaceShares.{namespace}.maxSlots ({max})");
    if let Cause::NamespaceFull(limit) = cause {
        Some(format!(
            "this namespace has reached its share of {limit}; see its {field}"
        ))
    } else if let Cause::ExceedsShare(limit) = cause {
        Some(format!(
            "requested more slots of {limit} than this namespace may hold; request fewer, or raise {field}"
        ))
    } else {
        None
    }
}

/// Returns the hint for a lock that was requested as a limit, or vice versa.
pub(crate) fn other_kind(existing: &LimitKey) -> String {
    let (right, wrong) = match existing.kind {
        LimitKind::Limit => ("slots", "locks"),
        LimitKind::Lock => ("locks", "slots"),
    };
    let fact = other_kind_exists(existing);
    format!("{fact}: request it under {right}, not under {wrong}")
}

/// Returns the fact in that hint, without advice.
pub fn other_kind_exists(existing: &LimitKey) -> String {
    format!("a {} with that name exists", existing.kind.word())
}

/// Returns the hint for a name that closely resembles an existing limit or lock.
pub(crate) fn misspelt(existing: &LimitKey, namespace: &Name) -> String {
    format!("did you mean {}?", as_requested_from(existing, namespace))
}

/// Returns the name with which a request in `namespace` refers to a limit or lock.
fn as_requested_from(limit: &LimitKey, namespace: &Name) -> String {
    if limit.namespace == *namespace {
        limit.text()
    } else {
        format!("{}/{}", limit.namespace, limit.text())
    }
}

/// Returns the hint for a worker's key whose first part names a plain limit. `namespace` is that of
/// the request.
pub(crate) fn not_per_worker(existing: &LimitKey, namespace: &Name) -> String {
    let name = as_requested_from(existing, namespace);
    format!("{existing} is not per worker: request {name}")
}

/// Returns the hint for a limit or lock of the same name in another namespace that the request may
/// use. Creating a second one would count its holders separately.
pub(crate) fn in_namespace(existing: &LimitKey, requester: &Name) -> String {
    let namespace = &existing.namespace;
    let name = existing.text();
    // The namespace of an embedded ledger exists in no cluster, so it must not be advised.
    if namespace == requester {
        let kind = existing.kind.word();
        return format!("{name}, without a namespace, is another {kind} that exists");
    }
    format!("{existing} exists and serves this namespace: write {namespace}/{name} to use it")
}

/// Returns the summary of the message and the usage figures that follow it.
fn summary_and_usage(cause: &Cause, context: &WaitContext) -> (String, String) {
    // Include grants in progress. Otherwise the message would report free slots for a full limit.
    let held = context.holders.slots.max(context.taken);
    let exhausted = if let Cause::NoRoom(limit) = cause {
        Some(limit)
    } else {
        None
    };

    match (context.kind, context.decay, exhausted) {
        (LimitKind::Lock, ..) => {
            let holders = context.holders.count;
            let plural = if holders == 1 { "" } else { "s" };
            let usage = format!("; it has {holders} holder{plural}");
            (reserved(cause, context), usage)
        }
        (LimitKind::Limit, None, exhausted) => {
            let external_usage = context.external_usage.filter(|(usage, _)| usage.slots > 0);
            let used = held
                .saturating_add(external_usage.map_or(0, |(usage, _)| usage.slots))
                .saturating_add(context.paused);
            let summary = match exhausted {
                Some(limit) if used >= context.capacity => format!("{limit} is full"),
                Some(limit) => insufficient_capacity(limit, context.requested),
                None => reserved(cause, context),
            };

            let external_usage =
                external_usage.map(|(usage, now)| format!(", {}", usage.describe(now)));
            let are_starting =
                context.startup_timeout.is_some() && !context.holders.has_other_than_pods;
            let by = if are_starting {
                " by starting pods"
            } else {
                ""
            };
            let usage = format!(
                "; {held} of {} slots are held{by}{}",
                context.capacity,
                external_usage.unwrap_or_default()
            );
            (summary, usage)
        }
        (LimitKind::Limit, Some(decay), exhausted) => {
            let (summary, separator) = match exhausted {
                Some(limit) => (insufficient_capacity(limit, context.requested), ':'),
                None => (reserved(cause, context), ';'),
            };

            let usage = format!(
                "{separator} {} of {} used, refilling {} {}",
                held.saturating_add(context.consumed),
                context.capacity,
                decay.slots,
                format_period(decay.period)
            );
            (summary, usage)
        }
    }
}

fn insufficient_capacity(limit: &LimitKey, requested: SlotCount) -> String {
    format!("{limit} has insufficient capacity for {requested} more")
}

/// Returns the message for a cause, naming the beneficiary of a reservation.
fn reserved(cause: &Cause, context: &WaitContext) -> String {
    match (cause, &context.reserver) {
        (Cause::Reserved(limit), Some(reserver)) => {
            format!("capacity in {limit} is reserved for {reserver}")
        }
        (_, _) => cause.sentence(),
    }
}

/// Returns the message for a request that timed out. `why` is the cause of the wait.
pub(crate) fn timed_out(
    kind: HolderKind,
    timeout: Span,
    gives_up: bool,
    why: Option<String>,
) -> String {
    let timeout = match timeout.0 % 1000 {
        0 => format!("{} s", timeout.0 / 1000),
        _ => format!("{} ms", timeout.0),
    };
    match kind {
        HolderKind::Claim => {
            // The claim's phase states the timeout, and its client repeats this message.
            why.unwrap_or_else(|| format!("not granted within {timeout} (spec.timeoutSeconds)"))
        }
        HolderKind::Pod | HolderKind::Job => {
            let word = if kind == HolderKind::Job {
                "Job"
            } else {
                "pod"
            };
            let after = if gives_up { "fails" } else { "keeps waiting" };
            let why = why.map_or_else(String::new, |why| format!(": {why}"));
            format!("no slots within {timeout} (sluice.dev/timeout); the {word} {after}{why}")
        }
    }
}

/// Formats a refill period.
fn format_period(period: Span) -> String {
    match period.0 / 1000 {
        0 | 1 => "per second".to_owned(),
        60 => "per minute".to_owned(),
        3600 => "per hour".to_owned(),
        seconds => format!("every {seconds} s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_for_a_claim_refers_to_no_pod() {
        let limit = LimitKey::new(LimitKind::Limit, "a".into(), "gpu".into());
        let no_worker = Cause::WorkerUnknown(limit.clone(), "team".into(), "is missing".into());
        for (cause, for_pods) in [
            (Cause::NotFound(limit.clone()), "sluice.dev/if-missing"),
            (Cause::NoDecay(limit), "sluice.dev/slots"),
            (no_worker, "the pod's label team"),
        ] {
            assert!(cause.sentence_for(HolderKind::Pod).contains(for_pods));
            let message = cause.sentence_for(HolderKind::Claim);
            assert!(message.starts_with("limit a/gpu "), "{message}");
            assert!(!message.contains(for_pods), "{message}");
        }
    }

    #[test]
    fn queue_position_is_the_one_that_the_message_states() {
        let limit = crate::data::LimitKey::new(LimitKind::Limit, "a".into(), "gpu".into());
        for ahead in [None, Some(0), Some(12), Some(AHEAD_COUNTED_MAX)] {
            let context = WaitContext {
                kind: LimitKind::Limit,
                capacity: 3,
                decay: None,
                startup_timeout: None,
                consumed: 0,
                external_usage: None,
                holders: HolderTotals::default(),
                taken: 0,
                paused: 0,
                requested: 1,
                reserver: None,
                ahead: ahead.map(|requests| Ahead {
                    requests,
                    hold_fewer: requests / 2,
                }),
                own: ahead.filter(|it| *it > 0).map(|_| 1),
                weight: None,
            };
            let message = explain(&Cause::NoRoom(limit.clone()), &context);
            let expected = ahead.and_then(|ahead| u32::try_from(ahead).ok());
            assert_eq!(message.ahead, expected);
            let stated = ahead.map_or(" ahead".to_owned(), |ahead| match ahead {
                AHEAD_COUNTED_MAX => format!(" {ahead} or more ahead"),
                _ => format!(" {ahead} ahead"),
            });
            assert_eq!(
                message.text.contains(&stated),
                ahead.is_some(),
                "{message:?}"
            );
        }
    }
}
