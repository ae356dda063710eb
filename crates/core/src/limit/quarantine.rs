//! Quarantine: a limit stops granting while it is invalid, while the controller cannot read a
//! namespace that it serves, or at an administrator's request.
//!
//! An invalid limit leaves quarantine when it is corrected. An administrator quarantines a limit with
//! the `sluice.dev/quarantine` annotation, after a restore that the controller cannot detect, and
//! lifts the quarantine by removing the annotation. Until then the status has `fenced: false`, so
//! the leader recounts the limit like a new incarnation before granting again.
//!
//! Quarantine never changes which holders have slots. Tested by the golden scenarios, the random
//! histories and `tests/it/recovery`.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Limit, RecountPhase};
use crate::data::{Admits, LimitConditions, LimitState, Micros, Name, Parsed, Token, later_format};
use crate::messages::{Quarantine, describe_quarantine};

impl Limit {
    /// Returns the reason why the limit is not granting regardless of free slots, if any.
    pub(crate) fn quarantine(&self) -> Option<Quarantine> {
        let cached = self.object()?;
        if let Some(reason) = self.manual_quarantine() {
            let own = &cached.key;
            let family = if cached.quarantine.is_none() {
                own.parent()
            } else {
                None
            };
            let key = family.map_or_else(|| own.clone(), |(family, _)| family);
            return Some(Quarantine::Manual(reason, key));
        }

        if let Some(namespace) = self.denied_namespace() {
            return Some(Quarantine::NamespaceDenied(namespace.clone()));
        }
        if self.suspended {
            let cause = "the controller detected a reconcile loop on this object. This is a bug \
                 in Sluice; the controller will retry within a minute";
            return Some(Quarantine::Invalid(cause.into()));
        }
        if let Parsed::Broken(cause) = &cached.spec {
            let cause = format!("invalid spec: {cause}");
            return Some(Quarantine::Invalid(cause.into()));
        }

        let cause = match &cached.status {
            Parsed::Broken(cause) => format!("cannot parse status: {cause}"),
            Parsed::Read(status) => self.unusable_reason(status)?,
        };
        Some(Quarantine::Invalid(cause.into()))
    }

    /// Returns the reason an administrator gave for quarantining this limit or its family.
    pub(crate) fn manual_quarantine(&self) -> Option<Arc<str>> {
        let own = self.object().and_then(|cached| cached.quarantine.clone());
        own.or_else(|| self.inherited.quarantine.clone())
    }

    /// Returns a namespace whose holders this limit counts, but the controller cannot read.
    fn denied_namespace(&self) -> Option<&Name> {
        let first = self.denied.first()?;
        if self.is_disabled() {
            return None;
        }
        match self.spec()?.admits {
            Admits::All => Some(first),
            // A controller with listed namespaces has no labels, so a selector matches no other.
            Admits::Same | Admits::Selector(_) => self.denied.get(&self.key.namespace),
        }
    }

    /// Returns `true` during a quarantine that must end with a recount.
    pub(super) fn may_have_unknown_holders(&self) -> bool {
        self.manual_quarantine().is_some() || self.denied_namespace().is_some()
    }

    /// Replaces the denied namespaces. Returns `true` if that affects this limit.
    pub(super) fn set_denied(&mut self, denied: Arc<BTreeSet<Name>>) -> bool {
        let previous = self.denied_namespace().cloned();
        self.denied = denied;
        if self.denied_namespace() == previous.as_ref() {
            return false;
        }

        // The list of a recount in progress may have omitted the namespace.
        if !self.is_counted() {
            self.recount = RecountPhase::Needed;
        }
        true
    }

    /// Sets whether the loop guard has suspended this limit.
    pub(crate) fn set_suspended(&mut self, suspended: bool) {
        self.suspended = suspended;
    }

    /// Returns a conditions-only write that reports the quarantine, for a status that must not be
    /// replaced.
    ///
    /// Returns `None` if the status already has these conditions. At most one such write is sent
    /// per version of the object.
    pub(crate) fn conditions_write(&mut self, now: Micros) -> Option<Box<LimitConditions>> {
        let cause = self.quarantine()?;
        let cached = self.object()?;
        let sent_version = self.last_conditions.as_ref().map(|last| last.version);
        let sent = self
            .last_conditions
            .as_ref()
            .map(|last| Arc::clone(&last.conditions));

        // The conditions of an unparsable status are unknown, so assume the ones that were last
        // sent.
        let current = match &cached.status {
            Parsed::Read(status) => Arc::clone(&status.conditions),
            Parsed::Broken(_) => sent.unwrap_or_default(),
        };
        let conditions = describe_quarantine(&cause, cached.generation, now, &current);
        if conditions == current || sent_version == Some(cached.version) {
            return None;
        }

        let write = LimitConditions {
            limit: self.key.clone(),
            uid: cached.uid.clone(),
            version: cached.version,
            conditions,
        };
        self.last_conditions = Some(super::SentConditions {
            version: write.version,
            conditions: Arc::clone(&write.conditions),
        });
        Some(Box::new(write))
    }

    /// Returns the reason why a well-formed status must not be used, if any.
    fn unusable_reason(&self, status: &LimitState) -> Option<String> {
        if status.has_newer_schema() {
            let cause = later_format(status.schema);
            return Some(format!("unsupported status: {cause}"));
        }
        if self.epoch_implausible {
            return Some(format!(
                "invalid status.epoch {}: no leader can have reached it; delete and recreate \
                 the object, and its running pods will be recounted",
                status.epoch.0
            ));
        }
        (status.last_token >= Token::MAX)
            .then(|| "fencing tokens exhausted: status.lastToken has reached 2^52".to_owned())
    }
}
