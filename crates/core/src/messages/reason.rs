//! Machine-readable reasons and phases of a request.
//!
//! The names of both are part of the API: they appear in events, claim statuses, metrics and JSON
//! output. Code compares the enums and never the names or the accompanying messages.

use std::fmt;

/// Defines [`Reason`] so that each variant's name is also its name in the API.
macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Why a request is waiting or was not granted. `docs/troubleshooting.md` explains each reason.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        #[non_exhaustive]
        pub enum Reason {
            $($(#[$doc])* $name,)*
            /// A reason that this version does not know, or none.
            Unknown,
        }

        impl Reason {
            /// Every reason except [`Reason::Unknown`].
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Returns the name of the reason in the API.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                    Self::Unknown => "Unknown",
                }
            }
        }
    };
}

reasons! {
    /// The request is new, or its previous attempt is being cleaned up.
    Pending,
    /// The limit has too few free slots, or the lock is held.
    WaitingForSlots,
    /// The free slots are reserved for a request that is older or has a higher priority.
    SlotsReserved,
    /// The limit does not exist.
    LimitNotFound,
    /// The request is larger than the limit, or than the limit's share per namespace.
    ExceedsLimit,
    /// The request needs a rate limit, but the limit has no `spec.decay`.
    NoDecay,
    /// The limit is paused.
    LimitPaused,
    /// A client has suspended the rate limit with a back-off.
    BackingOff,
    /// The request needs more slots than the limit has unpaused names.
    NamesPaused,
    /// The limit has slot names, but a holder has none, so any name may be in use.
    UnnamedHolders,
    /// The limit has lost its slot names in a rollback.
    NamesMissing,
    /// The namespace already holds its share of the limit.
    NamespaceFull,
    /// The limit does not allow requests from this namespace.
    NamespaceNotAllowed,
    /// The limit requires proof of termination, has slot names or is a startup limit, so it cannot
    /// serve a whole Job.
    PodsOnly,
    /// The limit is being deleted.
    LimitDeleting,
    /// The limit is new, and its recount has not finished.
    LimitNotCounted,
    /// The limit is quarantined.
    LimitQuarantined,
    /// The limit's status cannot store another lease.
    LeasesFull,
    /// The request names a per-worker limit but no valid worker.
    WorkerUnknown,
    /// The family has reached its maximum number of workers.
    TooManyWorkers,
    /// The worker's limit is being created or updated.
    LimitPending,
    /// The API server rejected the creation of the worker's limit.
    LimitNotCreated,
    /// Another object has the name of the worker's limit.
    NameTaken,
    /// The memory quota for waiting requests is exhausted.
    TooManyRequests,
    /// The pod has other scheduling gates.
    OtherGates,
    /// The request is invalid.
    BadAnnotation,
    /// The request is being deleted.
    Deleting,
    /// The API server rejects a write that the grant needs.
    RevealRefused,
    /// The API server rejects the patch that cancels a grant.
    AbortRefused,
    /// The request timed out.
    SlotTimeout,
    /// A newer request with the same `only-latest` name replaced this one.
    Superseded,
    /// The controller suspended the request after a reconcile loop.
    ControllerError,
    /// No controller is responding. Reported only by the CLI.
    NoController,
    /// No controller serves the namespace. Reported only by the CLI.
    NamespaceNotServed,
    /// The user does not have permission to read the limit. Reported only by the CLI.
    LimitNotReadable,
    /// The holder is gone, but its termination is not confirmed. Reported only by the CLI.
    AwaitingProof,
}

impl Reason {
    /// Parses the name of a reason. Returns [`Reason::Unknown`] for any other string, because a
    /// newer controller may report reasons that this version does not have.
    pub fn parse(name: &str) -> Self {
        Self::ALL
            .iter()
            .find(|reason| reason.as_str() == name)
            .copied()
            .unwrap_or(Self::Unknown)
    }

    /// Returns whether the request is waiting only for capacity to become available.
    pub const fn is_capacity(self) -> bool {
        matches!(self, Self::WaitingForSlots | Self::SlotsReserved)
    }

    /// Returns whether a user or administrator must act before a request that a controller
    /// reports with this reason can be granted.
    pub const fn needs_attention(self) -> bool {
        matches!(
            self,
            Self::LimitNotFound
                | Self::ExceedsLimit
                | Self::NoDecay
                | Self::NamesMissing
                | Self::NamespaceNotAllowed
                | Self::PodsOnly
                | Self::LimitQuarantined
                | Self::LeasesFull
                | Self::WorkerUnknown
                | Self::TooManyWorkers
                | Self::NameTaken
                | Self::BadAnnotation
        ) || self.is_controller_only()
    }

    /// Returns whether only a controller can know this reason, because it cannot be derived from
    /// the limits and requests on the API server.
    pub const fn is_controller_only(self) -> bool {
        matches!(
            self,
            Self::RevealRefused
                | Self::AbortRefused
                | Self::LimitNotCreated
                | Self::TooManyRequests
                | Self::ControllerError
        )
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// The phase of a request: [`RequestState`](crate::RequestState) without the cause.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RequestPhase {
    /// The request is waiting.
    Waiting,
    /// A grant is in progress.
    Granting,
    /// A grant is being cancelled.
    Aborting,
    /// The request holds its slots and locks.
    Held,
}

impl RequestPhase {
    /// Returns the name of the phase in the CLI's output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "Waiting",
            Self::Granting => "Granting",
            Self::Aborting => "Aborting",
            Self::Held => "Held",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_is_parsed_from_its_name() {
        for reason in Reason::ALL {
            assert_eq!(Reason::parse(reason.as_str()), *reason);
        }
        assert_eq!(Reason::SlotTimeout.as_str(), "SlotTimeout");
    }

    #[test]
    fn reason_of_a_newer_controller_is_unknown() {
        for name in ["", "slottimeout", "InventedLater"] {
            assert_eq!(Reason::parse(name), Reason::Unknown);
        }
    }
}
