//! Checks that a controller responds, with a claim that takes nothing.
//!
//! The claim ignores a limit that does not exist, so a controller grants it immediately. It needs no
//! permission beyond those for any claim. While no controller is running it stays pending, so an
//! outage costs one claim per client.

use std::time::Duration;

use sluice_api::claim::{ClaimIfMissing, ClaimKind, ClaimPhase, ClaimSlots, SlotClaimSpec};

use super::{NewClaim, Retryable as _, Store, StoreError, with_timeout};
use crate::data::random;

/// The key of the limit that is assumed not to exist.
const MISSING_LIMIT: &str = "sluice-health-probe";

/// One check, which may take several requests.
#[derive(Debug)]
pub(crate) struct ControllerProbe {
    session: String,
    /// The UID of the claim, once it is known to exist.
    uid: Option<String>,
}

impl ControllerProbe {
    pub(crate) fn new() -> Self {
        Self {
            session: format!("{:016x}", random::bits() >> 64),
            uid: None,
        }
    }

    fn name(&self) -> String {
        format!("probe-{}", self.session)
    }

    /// Creates or reads the claim. Returns whether a controller has processed it.
    pub(crate) async fn poll(&mut self, store: &dyn Store) -> Result<bool, StoreError> {
        let claim = match self.uid {
            Some(_) => store.get(&self.name()).await?,
            None => match store.create(&self.new_claim(store.user().await?)).await {
                Err(StoreError::Exists(_)) => store.get(&self.name()).await?,
                // A quota that rejects the probe does not affect calls that have their claims.
                Err(StoreError::Forbidden(denied)) => {
                    return store
                        .get(&self.name())
                        .await
                        .and(Err(StoreError::Refused(denied.message)));
                }
                created => Some(created?),
            },
        };

        self.uid = claim.as_ref().map(|claim| claim.uid.clone());
        Ok(claim.is_some_and(|claim| claim.status.phase != ClaimPhase::Pending))
    }

    /// Deletes the claim. Returns the minimum delay before a retry, if the failure is temporary.
    pub(crate) async fn delete(&self, store: &dyn Store) -> Option<Duration> {
        let uid = self.uid.as_ref()?;
        with_timeout(store.request_timeout(), store.delete(&self.name(), uid))
            .await
            .err()?
            .retry_after()
    }

    fn new_claim(&self, user: String) -> NewClaim {
        let slots = ClaimSlots {
            limit: MISSING_LIMIT.to_owned(),
            slots: 1,
            worker: None,
            min_slots: None,
        };

        NewClaim {
            name: self.name().into(),
            spec: Box::new(SlotClaimSpec {
                holder: "checking whether a controller responds".to_owned(),
                kind: ClaimKind::RateLimit,
                slots: vec![slots],
                if_missing: ClaimIfMissing::Ignore,
                user,
                session: self.session.clone(),
                ..SlotClaimSpec::default()
            }),
        }
    }
}
