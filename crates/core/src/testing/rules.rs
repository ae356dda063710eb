//! A reimplementation of the CRD validation rules that the API server applies to every write of a
//! limit or lock.
//!
//! The real rules are in `crates/api/src/rules.rs`. The simulation's contract tests compare the
//! two.

use super::super::{Lease, LimitObject, LimitState, NAMES_SCHEMA, Name, Token, Uid};

/// The rules that the modelled server enforces.
///
/// Many histories and simulations disable them, because a rejected write never becomes a state that
/// the checker can inspect.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Rules {
    /// All rules.
    All,
    /// All rules except those about epochs.
    WithoutEpoch,
    /// No rules.
    #[default]
    None,
}

/// A CRD validation rule.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Rule {
    /// The leases and adopted holders exceed the limit's slots.
    Sum,
    /// `lastToken` decreases, is too large, or is below the token of a lease.
    Token,
    /// Two entries have the same uid.
    Distinct,
    /// The status was not computed from the previous batch.
    BatchChain,
    /// The epoch decreases, or one epoch has two leaders.
    Epoch,
    /// A slot name is in `leases` twice.
    DuplicateName,
    /// A named limit is written in a format that cannot store names.
    Format,
}

impl Rule {
    /// Returns `true` if a correct controller never violates this rule, so that a rejection proves
    /// a bug.
    ///
    /// The other rules reject writes that were correct when they were computed.
    pub fn is_about_bugs(self) -> bool {
        matches!(
            self,
            Self::Sum | Self::Token | Self::Distinct | Self::DuplicateName | Self::Format
        )
    }
}

/// Returns the first rule that a status update violates.
pub fn broken(
    rules: Rules,
    object: &LimitObject,
    old: &LimitState,
    new: &LimitState,
) -> Option<Rule> {
    if rules == Rules::None {
        return None;
    }
    // Check this rule first, because a write computed from a stale status may violate the others
    // too.
    if new.batch != old.batch && old.batch.is_some() && new.previous_batch != old.batch {
        return Some(Rule::BatchChain);
    }
    let capacity = object
        .spec
        .read()
        .map_or(0, |spec| u128::from(spec.capacity));
    let fits = sum(&new.leases).saturating_add(sum(&new.adopted)) <= capacity;
    let grants_nothing = new.last_token == old.last_token && sum(&new.leases) <= sum(&old.leases);
    if !fits && !new.leases.is_empty() && !grants_nothing {
        return Some(Rule::Sum);
    }
    let too_great = new.last_token > Token::MAX;
    let above = new.leases.iter().any(|lease| lease.token > new.last_token);
    if new.last_token < old.last_token || too_great || above {
        return Some(Rule::Token);
    }
    let mut uids: Vec<&Uid> = new.entries().map(|lease| &lease.uid).collect();
    uids.sort();
    if uids.windows(2).any(|pair| pair.first() == pair.last()) {
        return Some(Rule::Distinct);
    }
    let is_named = object.spec.read().is_some_and(|spec| spec.names.is_some());
    if is_named && new.batch != old.batch && new.schema < NAMES_SCHEMA {
        return Some(Rule::Format);
    }
    let mut names: Vec<&Name> = new.leases.iter().flat_map(Lease::names).collect();
    names.sort();
    if new.schema >= NAMES_SCHEMA && names.windows(2).any(|pair| pair.first() == pair.last()) {
        return Some(Rule::DuplicateName);
    }
    let two_leaders = new.epoch == old.epoch && old.leader.is_some() && new.leader != old.leader;
    if rules == Rules::All && (new.epoch < old.epoch || two_leaders) {
        return Some(Rule::Epoch);
    }
    None
}

/// Returns the total slots of these leases.
pub fn sum(leases: &[Lease]) -> u128 {
    leases.iter().fold(0, |sum: u128, lease| {
        sum.saturating_add(u128::from(lease.amount.slots()))
    })
}
