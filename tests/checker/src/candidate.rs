//! A candidate holder: a pod or claim at one revision, plus the earlier state that the rules need.

use std::sync::Arc;

use super::claim::{Claim, Phase};
use super::cluster_state::Holder;
use super::evidence::has_ended;
use super::limit::Limit;
use super::request::{Attempt, Record};

/// One claim, from its creation on. Times are the server's, in milliseconds
/// since 1970, and never later than the real ones. 0 means unknown.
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
    /// When it was granted or renewed last.
    pub(super) renewed_at: i64,
    /// Whether any of its versions was a hold.
    pub(super) was_hold: bool,
    /// When it was revoked.
    pub(super) revoked_at: Option<i64>,
    /// When a final phase, or its release, was written.
    pub(super) ended_at: Option<i64>,
    /// When its object went.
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

    /// Takes the next version, or the deletion of the last one.
    pub(super) fn take(&mut self, claim: &Arc<Claim>, gone: bool, now: i64) {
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

    /// Whether it holds: its controller has granted it, and its holder has not released it.
    pub(super) fn holds(&self) -> bool {
        self.last.phase == Phase::Granted && !self.last.release && !self.gone
    }

    /// Whether its holder may still believe that it holds, although the claim was taken away or is gone.
    pub(super) fn may_believe(&self) -> bool {
        let told = matches!(self.last.phase, Phase::Granted | Phase::Revoked);
        told && !self.last.release && !self.last.ran_out()
    }
}

/// A pod or a claim.
#[derive(Clone, Copy, Debug)]
pub(super) enum Candidate<'a> {
    Pod(&'a Holder),
    Claim(&'a Claimant),
}

impl<'a> Candidate<'a> {
    /// Whether it was told that it holds: its gate is gone, or its claim was granted.
    pub(super) fn is_told(self) -> bool {
        match self {
            Self::Pod(pod) => !pod.last.gated,
            Self::Claim(claim) => claim.granted_at.is_some(),
        }
    }

    /// When it was told that it holds.
    pub(super) fn told_at(self) -> Option<i64> {
        match self {
            Self::Pod(pod) => pod.told_at,
            Self::Claim(claim) => claim.granted_at,
        }
    }

    /// The record of its grant, if that can be read.
    pub(super) fn record(self) -> Option<&'a Record> {
        match self {
            Self::Pod(pod) => pod.last.record(),
            Self::Claim(claim) => claim.last.record(),
        }
    }

    /// The attempt that its leases must have to count: that of its record, or else its own.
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

    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Pod(_) => "pod",
            Self::Claim(_) => "claim",
        }
    }

    /// Whether its object is gone. Then a controller cannot read any more whether it was granted its slots.
    pub(super) fn is_gone(self) -> bool {
        match self {
            Self::Pod(pod) => pod.gone,
            Self::Claim(claim) => claim.gone,
        }
    }

    /// Whether it may work, by all that is known of the object itself.
    pub(super) fn may_work(self, limit: &Limit) -> bool {
        match self {
            Self::Pod(pod) => !pod.last.gated && !pod.gone && !has_ended(pod, limit),
            Self::Claim(claim) => claim.holds(),
        }
    }

    /// Whether it does not count here any more, so that its lease may be gone for good.
    pub(super) fn is_over(self, limit: &Limit) -> bool {
        match self {
            Self::Pod(pod) => has_ended(pod, limit),
            Self::Claim(claim) => !claim.holds(),
        }
    }
}
