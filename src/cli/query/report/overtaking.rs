//! Output fields for a waiting request that later requests can overtake.

use schemars::JsonSchema;
use serde::Serialize;

use crate::cli::output::format::Time;
use crate::cli::output::local_time;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::{Micros, Overtakers, Overtaking, Reason, Uid, Waiter};

/// Which later requests can be granted before a waiting request, and until when.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Overtakable {
    /// Later requests that can be granted first: `SamePriority`, `AnyPriority` or
    /// `OtherNamespaces`. Absent if the request cannot be overtaken.
    #[serde(rename = "overtakableBy", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    by: Option<By>,
    /// Time at which the request stops being overtaken. Absent if there is no fixed end.
    #[serde(rename = "overtakableUntil", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    until: Option<Time>,
}

/// [`Overtakers`], serialized by name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct By(Overtakers);

impl Serialize for By {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.as_str())
    }
}

impl Overtakable {
    /// Queries the ledger about a request that is reported as waiting for `reason`.
    pub(crate) fn of(snapshot: &Snapshot, uid: &Uid, reason: Reason) -> Self {
        Self::new(snapshot.overtaking(uid), reason)
    }

    /// Like [`Self::of`], but only for the limit whose queue is displayed.
    pub(crate) fn in_queue(snapshot: &Snapshot, waiter: &Waiter, reason: Reason) -> Self {
        Self::new(snapshot.overtaking_in(&waiter.uid, &waiter.limit), reason)
    }

    fn new(overtaking: Option<Overtaking>, reason: Reason) -> Self {
        if !is_blocked_by_holders(reason) {
            return Self::default();
        }

        overtaking.map_or_else(Self::default, |overtaking| Self {
            by: Some(By(overtaking.by)),
            until: overtaking.until.map(Time),
        })
    }

    /// Returns a table cell such as `by same priority until 18:04:30 CET`, or `None` if the request
    /// cannot be overtaken.
    pub(crate) fn cell(self, now: Micros) -> Option<String> {
        let by = match self.by?.0 {
            Overtakers::SamePriority => "by same priority",
            Overtakers::AnyPriority => "by any priority",
            Overtakers::OtherNamespaces => "by other namespaces",
        };
        Some(match self.until {
            Some(until) => format!("{by} until {}", local_time::format(until.0, now)),
            None => format!("{by} while blocked"),
        })
    }
}

/// Returns whether a request with this reason is granted once enough holders release their slots.
pub(crate) fn is_blocked_by_holders(reason: Reason) -> bool {
    reason.is_capacity() || reason == Reason::NamespaceFull
}
