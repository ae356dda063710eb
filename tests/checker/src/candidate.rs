//! A candidate holder: a pod or claim at one revision, plus the earlier state that the rules need.

use std::sync::Arc;

use super::claim::{Claim, Phase};
use super::cluster_state::Holder;
use super::evidence::has_ended;
use super::limit::Limit;
use super::request::{Attempt, Record};

/// The tracked state of one claim since its creation. Times are server timestamps in milliseconds since 1970, and never
/// later than the real times. 0 means unknown.
#[derive(Debug)]
pub(super) struct Claimant {
    pub(super) last: Arc<Claim>,
    pub(super) gone: bool,
    /// When it was created.
    pub(super) created_at: i64,
    /// When it was granted.
    pub(super) granted_at: Option<i64>,
    /// The `seq` with which it was granted.
    pub(super) granted_seq: i64,
    /// When it was last granted or renewed.
    pub(super) renewed_at: i64,
    /// Whether any of its versions was a hold.
    pub(super) was_hold: bool,
    /// When it was revoked.
    pub(super) revoked_at: Option<i64>,
    /// When a final phase, or its release, was written.
    pub(super) ended_at: Option<i64>,
    /// When its object was deleted.
    pub(super) gone_at: Option<i64>,
}

impl Claimant {
    pub(super) fn new(claim: &Arc<Claim>, now: i64) -> Self {
        Self {
            last: Arc::clone(claim),
            gone: false,
            created_at: now,
            granted_at: None,
            granted_seq: 0,
            renewed_at: now,
            was_hold: false,
            revoked_at: None,
            ended_at: None,
            gone_at: None,
        }
    }

    /// Applies the next version, or the deletion of the last one.
    pub(super) fn apply(&mut self, claim: &Arc<Claim>, gone: bool, now: i64) {
        if claim.phase == Phase::Granted && self.granted_at.is_none() {
            self.granted_at = Some(now);
            self.granted_seq = claim.seq;
            self.renewed_at = now;
        }

        if claim.seq != self.last.seq {
            self.renewed_at = now;
        }
        if claim.phase == Phase::Revoked {
            self.revoked_at.get_or_insert(now);
        }

        if claim.phase.is_final() || claim.release {
            self.ended_at.get_or_insert(now);
        }
        if gone {
            self.gone_at.get_or_insert(now);
        }

        self.was_hold |= claim.until_ms.is_some();
        self.gone = gone;
        self.last = Arc::clone(claim);
    }

    /// Returns `true` if the claim is granted and its holder has not released it.
    pub(super) fn holds(&self) -> bool {
        self.last.phase == Phase::Granted && !self.last.release && !self.gone
    }

    /// Returns `true` if the holder may still consider its lease valid, even if the claim was revoked or deleted.
    pub(super) fn may_consider_valid(&self) -> bool {
        let was_granted = matches!(self.last.phase, Phase::Granted | Phase::Revoked);
        was_granted && !self.last.release && !self.last.has_expired()
    }
}

/// A pod or a claim.
#[derive(Clone, Copy, Debug)]
pub(super) enum Candidate<'a> {
    Pod(&'a Holder),
    Claim(&'a Claimant),
}

impl<'a> Candidate<'a> {
    /// Returns `true` if the pod's gate was removed or the claim was granted.
    pub(super) fn is_granted(self) -> bool {
        match self {
            Self::Pod(pod) => !pod.last.gated,
            Self::Claim(claim) => claim.granted_at.is_some(),
        }
    }

    /// Returns when the pod's gate was removed or the claim was granted.
    pub(super) fn granted_at(self) -> Option<i64> {
        match self {
            Self::Pod(pod) => pod.granted_at,
            Self::Claim(claim) => claim.granted_at,
        }
    }

    /// Returns the grant record, if it can be parsed.
    pub(super) fn record(self) -> Option<&'a Record> {
        match self {
            Self::Pod(pod) => pod.last.record(),
            Self::Claim(claim) => claim.last.record(),
        }
    }

    /// Returns the attempt that its leases must have to count: that of its record, or else its current attempt.
    pub(super) fn attempt(self) -> Option<Attempt> {
        let own = match self {
            Self::Pod(pod) => pod.last.attempt,
            Self::Claim(claim) => claim.last.attempt,
        };
        self.record().map_or(own, |record| Some(record.attempt))
    }

    pub(super) fn namespace(self) -> &'a str {
        match self {
            Self::Pod(pod) => &pod.last.namespace,
            Self::Claim(claim) => &claim.last.namespace,
        }
    }

    pub(super) fn name(self) -> &'a str {
        match self {
            Self::Pod(pod) => &pod.last.name,
            Self::Claim(claim) => &claim.last.name,
        }
    }

    pub(super) fn kind_name(self) -> &'static str {
        match self {
            Self::Pod(_) => "pod",
            Self::Claim(_) => "claim",
        }
    }

    /// Returns `true` if its object was deleted. A controller can then no longer read whether it was granted.
    pub(super) fn is_gone(self) -> bool {
        match self {
            Self::Pod(pod) => pod.gone,
            Self::Claim(claim) => claim.gone,
        }
    }

    /// Returns `true` if it may be using its slots, based on the object alone.
    pub(super) fn may_work(self, limit: &Limit) -> bool {
        match self {
            Self::Pod(pod) => !pod.last.gated && !pod.gone && !has_ended(pod, limit),
            Self::Claim(claim) => claim.holds(),
        }
    }

    /// Returns `true` if this limit must adopt it when it has no lease.
    pub(super) fn is_adopted_by(self, limit: &Limit) -> bool {
        limit.startup_seconds.is_none() || matches!(self, Self::Claim(_))
    }

    /// Returns `true` if it no longer counts against this limit, so that its lease may be removed permanently.
    pub(super) fn is_over(self, limit: &Limit) -> bool {
        match self {
            Self::Pod(pod) => has_ended(pod, limit),
            Self::Claim(claim) => !claim.holds(),
        }
    }
}
