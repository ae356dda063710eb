//! The embedded server's representation of a claim.

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::convert::{claim_grant, claim_view, limit_reference, timestamp};
use crate::store::{ClaimVersion, Holder};
use sluice_api::claim::{
    ClaimPhase as ApiPhase, LAST_ATTEMPT, LimitReference, SlotClaimSpec, SlotClaimStatus,
};
use sluice_core::{
    Attempt, ClaimAction, ClaimPhase, ClaimView, GrantedLease, Micros, Name, ParsedRequest,
    RequestView, Span, Uid, server,
};

/// A claim, with the state that an API server would store.
#[derive(Debug)]
pub(super) struct StoredClaim {
    pub(super) view: RequestView,
    pub(super) spec: Box<SlotClaimSpec>,
    pub(super) reason: String,
    pub(super) message: String,
    /// The queue position that the ledger reported together with `message`.
    pub(super) ahead: Option<u32>,
    /// The limit or lock that `message` blames.
    limit: Option<LimitReference>,
    granted_at: Option<Micros>,
    /// Number of fencing tokens in the grant.
    uses: u32,
    /// The in-process holder, if any. The server renews the claim on its behalf.
    pub(super) holder: Option<Arc<dyn Holder>>,
}

impl StoredClaim {
    /// Creates a pending claim.
    pub(super) fn new(
        uid: Uid,
        namespace: Name,
        name: Name,
        spec: Box<SlotClaimSpec>,
        wants: ParsedRequest,
        arrival: Micros,
    ) -> Self {
        let claim = ClaimView {
            // Reuse gains nothing when each acquisition is decided in memory.
            reuse: None,
            ..claim_view(&spec, &SlotClaimStatus::default(), &namespace)
        };
        let view = RequestView {
            arrival,
            priority: spec.priority.unwrap_or(0),
            ..RequestView::for_claim(uid, namespace, name, Ok(wants), claim)
        };

        Self {
            view,
            spec,
            reason: String::new(),
            message: String::new(),
            ahead: None,
            limit: None,
            granted_at: None,
            uses: 1,
            holder: None,
        }
    }

    pub(super) fn phase(&self) -> ClaimPhase {
        self.view
            .claim
            .as_ref()
            .map_or(ClaimPhase::Released, |claim| claim.phase)
    }

    /// Propagates spec changes to the ledger's view.
    pub(super) fn sync_view(&mut self) {
        let Some(claim) = &mut self.view.claim else {
            return;
        };
        claim.seq = u64::try_from(self.spec.renew.seq).unwrap_or(0);
        claim.release = self.spec.release;
        self.view.deleting = claim.counts_as_deleting();
    }

    /// Applies a status write. Returns `false` if its preconditions fail.
    pub(super) fn apply(&mut self, action: ClaimAction) -> bool {
        let granted = match &action {
            ClaimAction::Grant { at, uses, .. } => Some((*at, *uses)),
            _ => None,
        };
        let why = match &action {
            ClaimAction::Refuse {
                reason, message, ..
            } => Some((*reason, Arc::clone(message))),
            ClaimAction::Revoke {
                reason, message, ..
            } => Some((reason.word(), Arc::clone(message))),
            _ => None,
        };
        let blocked = match &action {
            ClaimAction::Refuse {
                ahead,
                limit,
                other_kind_exists,
                ..
            } => {
                let reference = |limit| LimitReference {
                    other_kind_exists: *other_kind_exists,
                    ..limit_reference(limit)
                };
                Some((*ahead, limit.as_ref().map(reference)))
            }
            _ => None,
        };

        if !server::patch_claim(&mut self.view, action) {
            return false;
        }

        if let Some((ahead, limit)) = blocked {
            self.ahead = ahead;
            self.limit = limit;
        }
        if let Some((at, uses)) = granted {
            self.granted_at.get_or_insert(at);
            self.uses = uses;
        }
        if let Some((reason, message)) = why {
            self.reason = reason.to_owned();
            self.message = message.to_string();
        }
        true
    }

    /// Returns the granted leases.
    pub(super) fn leases(&self) -> &[GrantedLease] {
        self.view
            .granted
            .as_ref()
            .map_or(&[], |granted| &granted.leases)
    }

    /// Returns the claim as a client would read it.
    pub(super) fn read(&self) -> ClaimVersion {
        ClaimVersion {
            name: self.view.name.to_string(),
            uid: self.view.uid.to_string(),
            version: u64::try_from(self.view.version.0).unwrap_or(u64::MAX),
            deleting: false,
            spec: (*self.spec).clone(),
            status: self.status(),
        }
    }

    fn status(&self) -> SlotClaimStatus {
        let phase = match self.phase() {
            ClaimPhase::Pending => ApiPhase::Pending,
            ClaimPhase::Granted => ApiPhase::Granted,
            ClaimPhase::Denied => ApiPhase::Denied,
            ClaimPhase::TimedOut => ApiPhase::TimedOut,
            ClaimPhase::Revoked => ApiPhase::Revoked,
            ClaimPhase::Released => ApiPhase::Released,
        };
        let terms = self.view.claim.as_ref().and_then(|claim| claim.terms);
        let expires_at = terms.and_then(|terms| Some(self.granted_at?.after(terms.lease)));

        SlotClaimStatus {
            phase,
            attempt: match self.view.attempt {
                Some(Attempt::Number(number)) => i64::from(number),
                Some(Attempt::TimedOut) | None => LAST_ATTEMPT,
            },
            reason: self.reason.clone(),
            message: self.message.clone(),
            ahead: self.ahead,
            limit: self.limit.clone(),
            grants: self
                .leases()
                .iter()
                .map(|lease| claim_grant(lease, 1))
                .collect(),
            uses: i32::try_from(self.uses).ok().filter(|uses| *uses > 1),
            comes_back: None,
            copies: None,
            allowed_copies: None,
            lease_duration_seconds: terms.map(|terms| whole_seconds(terms.lease)),
            lock_delay_seconds: terms.map(|terms| whole_seconds(terms.lock_delay)),
            granted_at: self.granted_at.map(time),
            expires_at: expires_at.map(time),
        }
    }
}

fn whole_seconds(span: Span) -> i32 {
    i32::try_from(span.0.div_ceil(1000)).unwrap_or(i32::MAX)
}

fn time(micros: Micros) -> Time {
    Time(timestamp(micros))
}
