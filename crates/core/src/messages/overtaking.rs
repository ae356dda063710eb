//! Describes which later requests can overtake a waiting one.

use std::fmt;

use super::text::timestamp;
use crate::data::{LimitKey, Micros};

/// The period in which later requests can be granted before a waiting one. Requests that precede it
/// in the queue, such as those of higher priority, do not overtake it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Overtaking {
    /// The limit or lock in which the request can be overtaken.
    pub limit: LimitKey,
    /// The requests that can overtake it.
    pub by: Overtakers,
    /// When its reservation starts, on the API server's clock, or `None` if there is no fixed time.
    pub until: Option<Micros>,
}

/// The requests that can overtake a waiting one, from the narrowest group to the widest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Overtakers {
    /// Smaller requests of equal priority, until `reserveAfterSeconds` has elapsed.
    SamePriority,
    /// Requests from other namespaces, because the namespace's share blocks the request.
    OtherNamespaces,
    /// Any request that fits, because another limit or the pods of long-running workloads block the request.
    AnyPriority,
}

impl Overtakers {
    /// Returns the name in the CLI's JSON output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::SamePriority => "SamePriority",
            Self::OtherNamespaces => "OtherNamespaces",
            Self::AnyPriority => "AnyPriority",
        }
    }
}

impl fmt::Display for Overtaking {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.by {
            Overtakers::SamePriority => {
                formatter.write_str("smaller requests of the same priority can start before it")
            }
            Overtakers::OtherNamespaces => formatter.write_str(
                "while its namespace has no free slots, other namespaces can start before it",
            ),
            Overtakers::AnyPriority => {
                write!(
                    formatter,
                    "it does not reserve {}, so later requests can start before it",
                    self.limit
                )
            }
        }?;
        match self.until {
            Some(until) => write!(formatter, " until {}", timestamp(until)),
            None => Ok(()),
        }
    }
}

/// The reservation rule that applies to a waiting request.
#[derive(Debug)]
pub(crate) enum Protection {
    /// It reserves later, or only against some requests.
    Partial(Overtaking),
    /// It reserves nothing, because it cannot fit beside the pods of long-running workloads.
    BesideLongRunning(Overtaking),
    /// It reserves nothing in a limit until only overtakers block it.
    NotOvertaken(Overtaking),
    /// It reserves in all its limits, because only overtakers block it.
    AfterOvertaking,
}

impl Protection {
    /// Returns which requests can overtake the waiting one, if any.
    pub(crate) fn overtaking(self) -> Option<Overtaking> {
        match self {
            Self::Partial(overtaking)
            | Self::BesideLongRunning(overtaking)
            | Self::NotOvertaken(overtaking) => Some(overtaking),
            Self::AfterOvertaking => None,
        }
    }
}

impl fmt::Display for Protection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partial(overtaking) | Self::NotOvertaken(overtaking) => overtaking.fmt(formatter),
            Self::BesideLongRunning(_) => formatter.write_str(
                "while long-running workloads hold its slots, later requests can start before it",
            ),
            Self::AfterOvertaking => formatter.write_str(
                "later requests started before it, so all its limits now reserve slots for it",
            ),
        }
    }
}
