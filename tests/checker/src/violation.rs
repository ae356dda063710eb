//! Invariants and their violations.

use std::fmt;

use super::version::ObjectRef;

/// A property that every revision of a history must satisfy. Tests and messages refer to it by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Invariant {
    /// 1: the holders fit, or nothing was granted.
    Capacity,
    /// 2: a holder has at most one lease of a limit or lock.
    OneLease,
    /// 3: a gate opens only when every lease of its request is durable.
    OpenGate,
    /// 4: a live holder retains its leases, even across incarnations of the limit.
    Release,
    /// 5: tokens only increase.
    Token,
    /// 6: a holder gets the record of its grant once, and the record never changes.
    OpenGateOnce,
    /// 7: the pods that may run at the same time fit and have disjoint slot names, by their own records.
    Physical,
    /// 8: attempts never decrease, and nothing is granted before the recount.
    Recount,
    /// 9: each write names the write that it was computed from.
    BatchChain,
    /// 10: at quiescence, no terminated holder is counted, and no grantable request is waiting.
    Quiescence,
    /// 11: epochs never decrease, and each has one leader.
    Epoch,
    /// 12: claim phases only advance, and no claim is revoked while its holder may still renew it.
    ClaimLife,
    /// 13: the holders that consider their lease valid never exceed the slots.
    HolderInterval,
    /// 14: a limit with decay never exceeds its rate, and each used slot is refilled once.
    Rate,
    /// 15: a limit grants nothing to a namespace that it does not serve.
    Isolation,
    /// 16: each named slot is granted with a free name, and a holder's lease and record have the same names.
    Names,
    /// 17: a limit grants nothing to a lower priority while a request is waiting for that limit alone.
    Priority,
    /// 18: a startup limit never adopts a pod.
    Startup,
}

impl Invariant {
    /// All of them, in order.
    pub const ALL: [Self; 18] = [
        Self::Capacity,
        Self::OneLease,
        Self::OpenGate,
        Self::Release,
        Self::Token,
        Self::OpenGateOnce,
        Self::Physical,
        Self::Recount,
        Self::BatchChain,
        Self::Quiescence,
        Self::Epoch,
        Self::ClaimLife,
        Self::HolderInterval,
        Self::Rate,
        Self::Isolation,
        Self::Names,
        Self::Priority,
        Self::Startup,
    ];

    /// Its number, from 1.
    #[must_use]
    pub fn number(self) -> u8 {
        match self {
            Self::Capacity => 1,
            Self::OneLease => 2,
            Self::OpenGate => 3,
            Self::Release => 4,
            Self::Token => 5,
            Self::OpenGateOnce => 6,
            Self::Physical => 7,
            Self::Recount => 8,
            Self::BatchChain => 9,
            Self::Quiescence => 10,
            Self::Epoch => 11,
            Self::ClaimLife => 12,
            Self::HolderInterval => 13,
            Self::Rate => 14,
            Self::Isolation => 15,
            Self::Names => 16,
            Self::Priority => 17,
            Self::Startup => 18,
        }
    }
}

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Which invariant.
    pub invariant: Invariant,
    /// The object whose write violated it.
    pub object: ObjectRef,
    /// The revision of that write.
    pub revision: i64,
    /// A human-readable description.
    pub message: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = self.invariant.number();
        write!(
            formatter,
            "invariant {number} ({:?}) at revision {}, {}: {}",
            self.invariant, self.revision, self.object, self.message
        )
    }
}
