//! Names the holders that a request is waiting for, with their descriptions, problems and end times.
//!
//! Only holders in the request's own namespace are named. Tested in `ledger/tests/wait_events.rs`.

use std::collections::BTreeMap;

use super::text::{duration, quoted, timestamp};
use crate::data::bounds::{DESCRIPTION_BYTES_MAX, HOLDERS_LISTED_MAX};
use crate::data::{
    Amount, HolderKind, Lease, LimitKey, LimitState, Micros, Name, RequestView, SlotCount, Stall,
    Tick, Uid,
};

/// The facts about a holder that its lease does not record.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct HolderDetails {
    description: Option<Name>,
    notice: Option<HolderNotice>,
    deleted_pod: Option<DeletedPod>,
}

/// A pod that was deleted, and may still be running in its grace period.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DeletedPod {
    /// `None` if only another controller has observed the pod.
    pub(crate) name: Option<Name>,
    /// When the last limit releases the holder.
    pub(crate) released_at: Tick,
}

/// A fact that tells a waiting user when, or whether, a holder will release its slots. The most
/// urgent sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum HolderNotice {
    /// The holder makes no progress.
    Stuck(Stall),
    /// The holder has ended, and retains its slots for a [`DeletedPod`].
    GracePeriod,
    /// The hold ends at this time.
    HoldEnds(Micros),
}

/// The holders of one limit that a message may name.
#[derive(Debug, Default)]
pub(crate) struct Holders<'a> {
    /// The holders that are named, with the details of each.
    listed: Vec<(&'a Lease, Option<&'a HolderDetails>)>,
    /// The number of other holders in the namespace.
    more: usize,
    totals: HolderTotals,
    now: Tick,
}

/// The sums over all holders of a limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HolderTotals {
    pub(super) count: usize,
    pub(super) slots: SlotCount,
    /// Whether a holder is a claim or a Job.
    pub(super) has_other_than_pods: bool,
}

impl HolderDetails {
    /// Returns the details of a request, or `None` if it has none.
    pub(crate) fn of(
        view: &RequestView,
        stall: Option<Stall>,
        deleted_pod: Option<DeletedPod>,
        now: Micros,
    ) -> Option<Self> {
        let claim = view.claim.as_ref();
        // Until its holder confirms the grant, a hold has an end time in the past.
        let hold_end = claim
            .and_then(|claim| claim.hold_end(now))
            .filter(|end| *end > now);
        let stuck = stall.map(HolderNotice::Stuck);
        let grace = deleted_pod.as_ref().map(|_| HolderNotice::GracePeriod);

        let details = Self {
            description: claim.and_then(|claim| claim.description.clone()),
            notice: stuck.or(grace).or(hold_end.map(HolderNotice::HoldEnds)),
            deleted_pod,
        };
        (details != Self::default()).then_some(details)
    }
}

impl<'a> Holders<'a> {
    /// Selects the holders in `namespace` to name. Those with a notice come first.
    pub(crate) fn select(
        status: &'a LimitState,
        namespace: &Name,
        details: &'a BTreeMap<Uid, HolderDetails>,
        now: Tick,
    ) -> Self {
        let leases = status
            .entries()
            .filter(|lease| lease.namespace == *namespace && !lease.amount.is_rate());
        let urgency = |(_, details): &(&Lease, Option<&HolderDetails>)| {
            let notice = details.and_then(|details| details.notice);
            (notice.is_none(), notice)
        };

        let mut listed = Vec::new();
        let mut more = 0_usize;
        for holder in leases.map(|lease| (lease, details.get(&lease.uid))) {
            let position = listed.partition_point(|other| urgency(other) <= urgency(&holder));
            listed.insert(position, holder);
            if listed.len() > HOLDERS_LISTED_MAX {
                listed.pop();
                more = more.saturating_add(1);
            }
        }

        let totals = HolderTotals {
            count: status.entries().count(),
            slots: status.slots(),
            has_other_than_pods: status.entries().any(|lease| lease.kind != HolderKind::Pod),
        };
        Self {
            listed,
            more,
            totals,
            now,
        }
    }

    /// Returns the sums over the holders of all namespaces.
    pub(crate) fn totals(&self) -> HolderTotals {
        self.totals
    }

    /// Returns the notices that the message states.
    pub(crate) fn notices(&self) -> Vec<HolderNotice> {
        self.listed
            .iter()
            .filter_map(|(_, details)| *details)
            .filter_map(|details| details.notice)
            .collect()
    }

    /// Returns the end of a waiting message, which is empty if there is no holder to name.
    pub(crate) fn suffix(&self, limit: Option<&LimitKey>) -> String {
        let Some((first, details)) = self.listed.first() else {
            return String::new();
        };

        // One pointer is enough, and the length of an event is limited.
        let remedy = match (details.and_then(|details| details.notice), limit) {
            (Some(HolderNotice::Stuck(stall)), Some(limit)) => {
                format!("; {} is stuck: {}", first.name, stall.remedy(limit))
            }
            _ => String::new(),
        };

        let mut names: Vec<String> = self
            .listed
            .iter()
            .map(|(lease, details)| holder(lease, *details, self.now))
            .collect();
        if self.more > 0 {
            names.push(format!("{} more", self.more));
        }
        format!("; held in this namespace by {}{remedy}", names.join(", "))
    }
}

/// Formats a holder: its description, or else its name as `sluice why` accepts it, followed by its
/// amount and notice.
fn holder(lease: &Lease, details: Option<&HolderDetails>, now: Tick) -> String {
    let name = match (
        details.and_then(|details| details.description.as_ref()),
        lease.kind,
    ) {
        (Some(description), _) => quoted_description(description),
        (None, HolderKind::Job) => format!("job/{}", lease.name),
        (None, HolderKind::Pod | HolderKind::Claim) => lease.name.to_string(),
    };

    let amount = match lease.amount {
        Amount::Slots(1) | Amount::Exclusive => None,
        Amount::Slots(slots) | Amount::Rate(slots) => Some(slots.to_string()),
        Amount::Shared => Some("shared".to_owned()),
    };
    let notice = details
        .and_then(|details| details.notice)
        .and_then(|notice| match notice {
            HolderNotice::Stuck(stall) => Some(match lease.describe_expiry() {
                Some(expiry) if stall == Stall::ClaimDeleted => {
                    format!("stuck: {}, {expiry}", stall.describe())
                }
                _ => format!("stuck: {}", stall.describe()),
            }),
            HolderNotice::GracePeriod => {
                Some(deleted_pod(lease, details?.deleted_pod.as_ref()?, now))
            }
            HolderNotice::HoldEnds(at) => Some(format!("hold ends at {}", timestamp(at))),
        });

    let remarks: Vec<String> = amount.into_iter().chain(notice).collect();
    if remarks.is_empty() {
        name
    } else {
        format!("{name} ({})", remarks.join(", "))
    }
}

/// Formats the notice about a deleted pod. It remains true as the event ages.
fn deleted_pod(lease: &Lease, pod: &DeletedPod, now: Tick) -> String {
    let subject = match (lease.kind, &pod.name) {
        (HolderKind::Job, Some(name)) => format!("its pod {name} was deleted"),
        (HolderKind::Job, None) => "a pod was deleted".to_owned(),
        (HolderKind::Pod | HolderKind::Claim, _) => "deleted".to_owned(),
    };
    let remaining = duration(pod.released_at.since(now).rounded_up());
    format!("{subject}, but may run until its grace period ends; released within {remaining}")
}

/// Quotes a description. Backticks are replaced, because in a message they mark a command to run.
fn quoted_description(description: &Name) -> String {
    quoted(description.as_str(), DESCRIPTION_BYTES_MAX).replace('`', "'")
}

/// Names a request for users in its namespace, such as `pod large` or `claim "nightly export"`.
pub(crate) fn request_name(view: &RequestView) -> String {
    let kind = view.kind().word();
    match view
        .claim
        .as_ref()
        .and_then(|claim| claim.description.as_ref())
    {
        Some(text) => format!("{kind} {}", quoted_description(text)),
        // A generated name already states the kind.
        None if view.name.as_str().starts_with(&format!("{kind}-")) => view.name.to_string(),
        None => format!("{kind} {}", view.name),
    }
}
