//! Condition types and reasons of limits and locks.
//!
//! Users and scripts match on these names, and `docs/api.md` lists them. The ledger does not depend
//! on this crate and has a copy of the names (`crates/core/src/messages/condition_names.rs`); a test
//! in the root package checks that they agree.
//!
//! A full limit is still `Ready`; only `Saturated` reports that all slots are in use. A tool that
//! waits for readiness therefore does not hang on a busy limit.

/// The type of the condition that records when `spec.mode` last changed.
///
/// Its reason is the mode, and it is true unless that is `Active`. An object that has always been
/// `Active` does not have it, and neither does a worker's limit. It is not a [`ConditionType`],
/// because programs match that enum exhaustively.
pub const INACTIVE: &str = "Inactive";

/// The type of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ConditionType {
    /// The object is serving requests, or is deliberately paused or disabled.
    Ready,
    /// All slots are in use.
    Saturated,
    /// More slots are held than the limit has.
    OverCommitted,
    /// Grants are suspended until a problem is resolved.
    Quarantined,
    /// The admission policies that gate pods and protect Sluice's annotations are missing, or the
    /// CRDs are outdated.
    Unguarded,
}

impl ConditionType {
    /// All condition types.
    pub const ALL: [Self; 5] = [
        Self::Ready,
        Self::Saturated,
        Self::OverCommitted,
        Self::Quarantined,
        Self::Unguarded,
    ];

    /// Returns the name used in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "Ready",
            Self::Saturated => "Saturated",
            Self::OverCommitted => "OverCommitted",
            Self::Quarantined => "Quarantined",
            Self::Unguarded => "Unguarded",
        }
    }
}

/// Defines [`ConditionReason`] from a table of reasons and descriptions, grouped by condition type
/// and status.
macro_rules! reasons {
    ($($condition:ident, $holds:literal: { $($reason:ident: $meaning:literal,)* })*) => {
        /// The reason for a condition's status.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum ConditionReason {
            $($(#[doc = $meaning] $reason,)*)*
        }

        impl ConditionReason {
            /// All reasons, grouped by condition type.
            pub const ALL: [Self; 24] = [$($(Self::$reason,)*)*];

            /// Returns the condition type, status, API name and description.
            fn explain(self) -> (ConditionType, bool, &'static str, &'static str) {
                match self {
                    $($(Self::$reason => {
                        (ConditionType::$condition, $holds, stringify!($reason), $meaning)
                    })*)*
                }
            }
        }
    };
}

reasons! {
    Ready, true: {
        Granting: "requests are granted as capacity allows",
        AboveCapacity: "more slots are in use than the limit has; grants resume when enough holders have finished",
        Paused: "`mode: Paused`",
        Disabled: "`mode: Disabled`",
        Family: "each worker has a separate limit; check those limits",
    }
    Ready, false: {
        Recounting: "the controller is counting the pods that are already running",
        TooManyHolders: "more holders were found than the status can list; grants resume when they fit",
        UnnamedHolders: "the limit has slot names, but some holders have none; grants resume \
             when those holders have finished",
        NamesMissing: "an older CustomResourceDefinition pruned `spec.slotNames`; apply the \
             manifest again, including `spec.pausedNames`",
        SpecInvalid: "the spec is invalid",
        Deleting: "the object is being deleted",
        Quarantined: "the object is quarantined; see the `Quarantined` condition for the cause",
    }
    Saturated, true: {
        Full: "no capacity is free",
    }
    Saturated, false: {
        RoomLeft: "some capacity is free",
        NotCounted: "the object does not count holders, because it is a family or is disabled",
    }
    OverCommitted, true: {
        HoldersKept: "more slots are in use than the limit has, because it was lowered or \
             running pods were found; no pod is evicted",
    }
    OverCommitted, false: {
        WithinCapacity: "usage is within capacity",
    }
    Quarantined, true: {
        SetAside: "an administrator quarantined the object or its family with \
             `sluice.dev/quarantine`; the message gives the reason and how to lift it",
        NotUnderstood: "the spec or status is invalid, or the status has a newer schema version \
             than the controller supports; see the message",
        WritesRefused: "the API server rejects the controller's requests; see the message for the cause",
    }
    Quarantined, false: {
        Trusted: "no problem found",
    }
    Unguarded, true: {
        PoliciesMissing: "an admission policy is not in force: pods may run without their \
             slots, and users who can patch pods or claims can change Sluice's state on them",
        CrdsOutdated: "the CustomResourceDefinitions are older than the controller; the message \
             lists the fields that the API server drops or rejects",
    }
    Unguarded, false: {
        PoliciesPresent: "the admission policies are in force",
    }
}

impl ConditionReason {
    /// Returns the name used in the API.
    pub fn as_str(self) -> &'static str {
        self.explain().2
    }

    /// Returns the type of the condition that this reason belongs to.
    pub fn condition(self) -> ConditionType {
        self.explain().0
    }

    /// Returns whether the condition's status is `True` with this reason.
    pub fn holds(self) -> bool {
        self.explain().1
    }

    /// Returns a human-readable description.
    pub fn meaning(self) -> &'static str {
        self.explain().3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn condition_names_match_their_variants() {
        for type_ in ConditionType::ALL {
            assert_eq!(type_.as_str(), format!("{type_:?}"));
            let mut reasons = ConditionReason::ALL.iter();
            assert!(reasons.any(|reason| reason.condition() == type_ && reason.holds()));
        }
    }
}
