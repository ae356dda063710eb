//! Invariant 5: fencing tokens increase monotonically, even when the object is re-created.

use std::collections::BTreeMap;

use super::Rule;
use crate::change::{Change, LimitChange};
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::violation::Invariant;

/// Checks the tokens that a write issues. The tokens of one write may be in any order, but each is new.
pub(super) struct Token;

impl Rule for Token {
    fn check(&mut self, _: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let Some(new) = &change.new else { return };
        let mut add = |message: String| report.add(Invariant::Token, &change.object_ref, message);
        if let Some(old) = &change.old
            && new.status.last_token < old.status.last_token
        {
            add(format!(
                "lastToken decreased from {} to {}",
                old.status.last_token, new.status.last_token
            ));
        }

        for lease in &new.status.leases {
            if lease.token > new.status.last_token {
                let token = lease.token;
                let last = new.status.last_token;
                add(format!(
                    "token {token} of {} is above lastToken {last}",
                    lease.holder()
                ));
            }
        }
        new_tokens_are_greater(change, add);
    }
}

fn new_tokens_are_greater(change: &LimitChange, mut add: impl FnMut(String)) {
    // The first token of each entry, by its last token.
    let mut issued: BTreeMap<i64, i64> = BTreeMap::new();
    for entry in &change.fresh {
        let first = entry.first_token();
        let last = entry.token;
        let highest = change.highest_before;
        let next = issued.range(first..).next();
        if first <= highest {
            add(format!(
                "{} was given token {first}, but {highest} was issued before",
                entry.holder()
            ));
        } else if next.is_some_and(|(_, other)| *other <= last) {
            add(format!(
                "{} was given token {first} together with another holder",
                entry.holder()
            ));
        } else {
            issued.insert(last, first);
        }
    }
}
