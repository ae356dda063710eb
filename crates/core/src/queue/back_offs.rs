//! Index of granted back-offs by limit, and the rule for whom they suspend.
//!
//! A back-off has no lease, so a leader rebuilds this index from the claims before its first pass.
//! Tested in `limit/rate/tests/back_off.rs`.

use std::collections::BTreeMap;

use super::{BackOff, Context};
use crate::data::{LimitKey, Name, Uid};

/// All granted back-offs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct BackOffs {
    by_claim: BTreeMap<Uid, BackOff>,
    by_limit: BTreeMap<LimitKey, Vec<Uid>>,
}

impl BackOffs {
    pub(crate) fn contains(&self, uid: &Uid) -> bool {
        self.by_claim.contains_key(uid)
    }

    pub(crate) fn insert(&mut self, uid: &Uid, back_off: BackOff) {
        for key in &back_off.limits {
            self.by_limit
                .entry(key.clone())
                .or_default()
                .push(uid.clone());
        }
        self.by_claim.insert(uid.clone(), back_off);
    }

    pub(crate) fn remove(&mut self, uid: &Uid) -> Option<BackOff> {
        let back_off = self.by_claim.remove(uid)?;
        for key in &back_off.limits {
            if let Some(claims) = self.by_limit.get_mut(key) {
                claims.retain(|other| other != uid);
                if claims.is_empty() {
                    self.by_limit.remove(key);
                }
            }
        }
        Some(back_off)
    }
}

/// The requests of a limit that a back-off suspends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BackOffScope {
    None,
    /// Only those from the back-off's namespace, so that a tenant cannot exceed its share.
    Namespace,
    All,
}

impl Context {
    /// Returns the requests of a limit that a back-off from `namespace` suspends.
    pub(crate) fn back_off_scope(&self, key: &LimitKey, namespace: &Name) -> BackOffScope {
        let limit = self
            .limits
            .requestable(key)
            .filter(|limit| limit.decay().is_some());
        match limit {
            Some(limit) if self.serves(key, namespace) => match limit.share(namespace) {
                Some(_) => BackOffScope::Namespace,
                None => BackOffScope::All,
            },
            Some(_) | None => BackOffScope::None,
        }
    }

    /// Returns a back-off that suspends a limit for requests from `namespace`.
    pub(crate) fn back_off_of(&self, key: &LimitKey, namespace: &Name) -> Option<&BackOff> {
        self.back_offs
            .by_limit
            .get(key)?
            .iter()
            .filter_map(|uid| self.back_offs.by_claim.get(uid))
            .find(
                |back_off| match self.back_off_scope(key, &back_off.namespace) {
                    BackOffScope::None => false,
                    BackOffScope::Namespace => back_off.namespace == *namespace,
                    BackOffScope::All => true,
                },
            )
    }
}
