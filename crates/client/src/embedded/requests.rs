//! The [`Store`] implementation of [`Embedded`]. It accepts and rejects the same requests as an API
//! server.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;

use super::limit_status::status;
use super::limits::{NAMESPACE, checked_spec};
use super::parse_cache::ParseCache;
use super::server::{EmbeddedServer, limit_key};
use super::store::Embedded;
use super::stored_claim::StoredClaim;
use super::watch;
use crate::convert::{claim_mentions, limit_reference, lock_spec, named_lock, wants_of};
use crate::data::{LimitStatus, LoginFailure, Wanted};
use crate::store::{
    ClaimAt, ClaimVersion, InProcessStore, NameStatus, NewClaim, RequestLimiter, ServerStartup,
    Store, StoreError, Swap, Watched,
};
use sluice_api::claim::{ClaimKind, MAX_SEQ_STEP, MIN_LEASE_DURATION_SECONDS, SlotClaimSpec};
use sluice_api::key::QualifiedKey;
use sluice_api::limit::ConcurrencyLimitSpec;
use sluice_api::lock::LockSpec;
use sluice_core::{LimitKind, LimitSpec, Name, Span, Uid};

/// Name of the only user.
const USER: &str = "embedded";

/// [`NAMESPACE`] as a ledger [`Name`].
static OWN_NAMESPACE: LazyLock<Name> = LazyLock::new(|| NAMESPACE.into());

/// Validates a claim spec as an API server would.
fn check(spec: &SlotClaimSpec) -> Result<(), StoreError> {
    let invalid = |why: &str| Err(StoreError::Invalid(why.to_owned()));
    if spec.slots.is_empty() && spec.locks.is_empty() {
        return invalid("no slots or locks are requested");
    }
    if spec.kind == ClaimKind::RateLimit && !spec.locks.is_empty() {
        return invalid("a rate limit request cannot include locks");
    }
    if spec.pod_ref.is_some() {
        return invalid("an embedded client does not support pod-bound claims");
    }

    if spec
        .lease_duration_seconds
        .is_some_and(|lease| lease < MIN_LEASE_DURATION_SECONDS)
    {
        return invalid("the lease is too short");
    }
    Ok(())
}

/// Validates a new claim and assigns its UID and arrival time, which determine its queue position.
pub(super) fn new_stored_claim(
    server: &mut EmbeddedServer,
    claim: NewClaim,
) -> Result<Box<StoredClaim>, StoreError> {
    check(&claim.spec)?;

    let namespace = Name::clone(&OWN_NAMESPACE);
    let mentions = match &server.parse_cache {
        Some(cached) if cached.matches(&claim.spec) => Arc::clone(&cached.mentions),
        _ => {
            let mentions = claim_mentions(&claim.spec, &namespace).map_err(StoreError::Invalid)?;
            server.parse_cache = Some(ParseCache::new(&claim.spec, Arc::clone(&mentions)));
            mentions
        }
    };

    let mut wants = wants_of(&claim.spec, mentions);
    // Ticks are whole milliseconds and the wait starts partway through one. Add one so that it
    // never times out early.
    let nonzero_timeout = wants.timeout.filter(|timeout| *timeout > Span(0));
    wants.timeout = nonzero_timeout
        .map(|timeout| timeout.plus(Span(1)))
        .or(wants.timeout);

    // The UID breaks ties between claims that arrive in the same microsecond.
    let uid = uid_of(server.next_uid());
    let arrival = server.now().server;
    let name = Name::from(claim.name);
    let stored = StoredClaim::new(uid, namespace, name, claim.spec, wants, arrival);
    Ok(Box::new(stored))
}

/// Formats a number as 16 digits, so that UIDs sort numerically.
fn uid_of(number: u64) -> Uid {
    let mut digits = [b'0'; 16];
    let mut left = number;
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + u8::try_from(left % 10).unwrap_or(0);
        left /= 10;
    }
    Uid::from(std::str::from_utf8(&digits).unwrap_or_default())
}

fn not_found(name: &str) -> StoreError {
    StoreError::NotFound(format!("claim {name}"))
}

/// Validates a renewal: the sequence number must increase by at most [`MAX_SEQ_STEP`], and the
/// claim must still be active.
fn check_renewal(stored: &StoredClaim, seq: i64) -> Result<(), StoreError> {
    let reject = |why: &str| Err(StoreError::Refused(why.to_owned()));
    let last = stored.spec.renew.seq;
    if seq <= last || seq > last.saturating_add(MAX_SEQ_STEP) {
        return reject("renew.seq must increase, by at most 1,000");
    }
    if stored.spec.release {
        return reject("the claim has been released");
    }
    if stored.phase().is_final() {
        return reject("the claim is in a final phase");
    }
    Ok(())
}

/// Checks that no other lock manager of the same holder has renewed the claim since `last`.
fn check_last_renewal(stored: &StoredClaim, last: i64) -> Result<(), StoreError> {
    if stored.spec.renew.seq == last {
        Ok(())
    } else {
        Err(StoreError::Refused("the claim has been renewed".to_owned()))
    }
}

impl Embedded {
    /// Updates a claim if its UID and session match and `check` passes. Returns the updated claim.
    fn update(
        &self,
        at: &ClaimAt,
        check: impl FnOnce(&StoredClaim) -> Result<(), StoreError>,
        change: impl FnOnce(&mut StoredClaim),
    ) -> Result<ClaimVersion, StoreError> {
        self.shared.with(|server| {
            let stored = server
                .claim_by_name(&at.name)
                .ok_or_else(|| not_found(&at.name))?;
            if stored.view.uid.as_str() != at.uid || stored.spec.session != at.session {
                let why = "the claim's uid or session does not match";
                return Err(StoreError::Refused(why.to_owned()));
            }
            check(stored)?;

            let uid = stored.view.uid.clone();
            server.write(&uid, change);
            server
                .stored(&uid)
                .map(StoredClaim::read)
                .ok_or_else(|| not_found(&at.name))
        })
    }

    fn create_limit(
        &self,
        kind: LimitKind,
        key: &str,
        name: Option<&str>,
        spec: LimitSpec,
    ) -> Result<(), StoreError> {
        let parsed =
            QualifiedKey::parse(key).map_err(|why| StoreError::Invalid(why.to_string()))?;
        let namespace = parsed.namespace.as_deref().unwrap_or(NAMESPACE);
        let at = named_lock(limit_key(kind, namespace, &parsed.key.object_name()), name);
        if self.shared.with(|server| server.create_limit(at, spec)) {
            Ok(())
        } else {
            Err(StoreError::Exists(key.to_owned()))
        }
    }
}

#[async_trait]
impl Store for Embedded {
    fn namespace(&self) -> &str {
        NAMESPACE
    }

    fn address(&self) -> Option<String> {
        None
    }

    fn server(&self) -> Option<&str> {
        None
    }

    fn server_time(&self) -> Option<Duration> {
        None
    }

    fn pending_login(&self) -> Option<&str> {
        None
    }

    async fn log_in(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn login_failure(&self) -> Option<LoginFailure> {
        None
    }

    async fn close(&self) {}

    fn has_logged_in(&self) -> bool {
        true
    }

    async fn user(&self) -> Result<String, StoreError> {
        Ok(USER.to_owned())
    }

    async fn create(&self, claim: &NewClaim) -> Result<ClaimVersion, StoreError> {
        self.shared.with_after(
            |server| {
                if server.claim_by_name(&claim.name).is_some() {
                    return Err(StoreError::Exists(format!("claim {}", claim.name)));
                }

                let stored = new_stored_claim(server, claim.clone())?;
                let uid = stored.view.uid.clone();
                let created = stored.read();
                server.insert(stored);
                Ok((uid, created))
            },
            |server, inserted| {
                let (uid, created) = inserted?;
                Ok(server.stored(&uid).map_or(created, StoredClaim::read))
            },
        )
    }

    async fn get(&self, name: &str) -> Result<Option<ClaimVersion>, StoreError> {
        Ok(self.shared.with(|server| {
            let stored = server.claim_by_name(name)?;
            let mut claim = stored.read();
            if claim.status.reason.is_empty()
                && let Some(waiting) = server.pending_status(stored)
            {
                claim.status.reason = waiting.reason_name.into_owned();
                claim.status.message = waiting.message;
                claim.status.limit = waiting.limit.as_ref().map(limit_reference);
            }
            claim.status.ahead = server.ahead(stored);
            Some(claim)
        }))
    }

    async fn poll(&self, _session: &str, name: &str) -> Result<Option<ClaimVersion>, StoreError> {
        self.get(name).await
    }

    async fn of_pod(&self, _uid: &str) -> Result<Vec<ClaimVersion>, StoreError> {
        Ok(Vec::new())
    }

    async fn renew(
        &self,
        at: &ClaimAt,
        last: i64,
        seq: i64,
        _copies: Option<i32>,
    ) -> Result<ClaimVersion, StoreError> {
        let check =
            |stored: &StoredClaim| check_last_renewal(stored, last).and(check_renewal(stored, seq));
        self.update(at, check, |stored| stored.spec.renew.seq = seq)
    }

    async fn adopt(&self, swap: &Swap) -> Result<ClaimVersion, StoreError> {
        let check = |stored: &StoredClaim| {
            check_renewal(stored, swap.new_seq)?;
            if stored.read().version == swap.version {
                Ok(())
            } else {
                Err(StoreError::Refused(
                    "the claim has been modified".to_owned(),
                ))
            }
        };

        self.update(&swap.at, check, |stored| {
            stored.spec.renew.seq = swap.new_seq;
            stored.spec.session.clone_from(&swap.session);
        })
    }

    async fn release(&self, at: &ClaimAt, last: Option<i64>) -> Result<ClaimVersion, StoreError> {
        let check =
            |stored: &StoredClaim| last.map_or(Ok(()), |last| check_last_renewal(stored, last));
        self.update(at, check, |stored| stored.spec.release = true)
    }

    async fn delete(&self, name: &str, uid: &str) -> Result<(), StoreError> {
        self.shared.with(|server| {
            let stored = server.claim_by_name(name).ok_or_else(|| not_found(name))?;
            if stored.view.uid.as_str() != uid {
                return Err(StoreError::Refused(
                    "the claim's uid does not match".to_owned(),
                ));
            }

            let uid = stored.view.uid.clone();
            server.delete(&uid);
            Ok(())
        })
    }

    fn watch(&self, session: &str) -> BoxStream<'static, Watched> {
        watch::of(&self.shared, session)
    }

    async fn create_limit(&self, key: &str, spec: &ConcurrencyLimitSpec) -> Result<(), StoreError> {
        let spec = checked_spec(key, spec.clone()).map_err(StoreError::Invalid)?;
        self.create_limit(LimitKind::Limit, key, None, spec)
    }

    async fn create_lock(
        &self,
        key: &str,
        name: Option<&str>,
        spec: &LockSpec,
    ) -> Result<(), StoreError> {
        let spec = lock_spec(spec.clone()).map_err(StoreError::Invalid)?;
        self.create_limit(LimitKind::Lock, key, name, spec)
    }

    async fn read_limit(&self, wanted: &Wanted) -> Result<(LimitStatus, NameStatus), StoreError> {
        Ok(self.shared.with(|server| status(server, wanted)))
    }

    async fn watch_lock(&self, key: &str) -> Result<BoxStream<'static, Vec<i64>>, StoreError> {
        watch::of_lock(&self.shared, key)
    }

    fn startup(&self) -> &ServerStartup {
        &self.startup
    }

    fn direct(&self) -> Option<&dyn InProcessStore> {
        Some(self)
    }

    fn limiter(&self) -> Option<&RequestLimiter> {
        None
    }
}
