//! Index of the sessions whose process is presumed dead (docs/internals/design.md 5.5).
//!
//! A session expires with one of its claims, unless it has recently written another. Any later
//! write revives it. Tested in `ledger/tests/claims.rs`.
//!
//! The grants of an expired session lapse almost immediately. Denying its claims instead would fail
//! a client that was only disconnected, whereas every client requeues a lapsed grant.

use std::collections::BTreeMap;

use crate::data::bounds::CLAIM_LAPSE_AFTER;
use crate::data::{ClaimView, Name, RequestView, Span, Tick, Uid};

/// The fields of a claim that its client writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ClientFields {
    seq: u64,
    release: bool,
}

/// A namespace, user and session. Any user can copy another's session.
type SessionKey = (Name, Option<Name>, Name);

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Session {
    claims: usize,
    written_at: Tick,
    has_expired: bool,
}

/// The last observed state of a claim.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Member {
    session: SessionKey,
    written: ClientFields,
    has_expired: bool,
}

/// The sessions that have claims.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Sessions {
    sessions: BTreeMap<SessionKey, Session>,
    members: BTreeMap<Uid, Member>,
}

impl Sessions {
    /// Records the current version of a request.
    pub(crate) fn observe(&mut self, view: &RequestView, now: Tick) {
        let Some(
            claim @ ClaimView {
                session: Some(session),
                ..
            },
        ) = &view.claim
        else {
            return;
        };

        let member = Member {
            session: (view.namespace.clone(), claim.user.clone(), session.clone()),
            written: ClientFields {
                seq: claim.seq,
                release: claim.release,
            },
            // A hold and a pod-bound claim end without a missed renewal.
            has_expired: claim.expired && claim.until.is_none() && claim.pod.is_none(),
        };
        let previous = self.members.get(&view.uid);
        if previous == Some(&member) {
            return;
        }

        let session = self.sessions.entry(member.session.clone()).or_default();
        session.claims = session.claims.saturating_add(1);
        if previous.is_none_or(|previous| {
            previous.written != member.written || previous.session != member.session
        }) {
            session.written_at = now;
            session.has_expired = false;
        } else if let Some(terms) = claim.terms
            && member.has_expired
        {
            let silence = Span(terms.lease.0 / 2).min(CLAIM_LAPSE_AFTER);
            session.has_expired |= now.since(session.written_at) >= silence;
        }
        self.remove(&view.uid);
        self.members.insert(view.uid.clone(), member);
    }

    /// Forgets a request, and its session if it has no other claim.
    pub(crate) fn remove(&mut self, uid: &Uid) {
        if let Some(member) = self.members.remove(uid)
            && let Some(session) = self.sessions.get_mut(&member.session)
        {
            session.claims = session.claims.saturating_sub(1);
            if session.claims == 0 {
                self.sessions.remove(&member.session);
            }
        }
    }

    /// Returns `true` if the session of this claim has expired.
    pub(crate) fn has_expired(&self, uid: &Uid) -> bool {
        let session = self
            .members
            .get(uid)
            .and_then(|member| self.sessions.get(&member.session));
        session.is_some_and(|session| session.has_expired)
    }
}
