//! Quarantine: a limit stops granting while it is invalid, or at an operator's request.
//!
//! An invalid limit leaves quarantine when it is corrected. An operator quarantines a limit with
//! the `sluice.dev/quarantine` annotation, after a restore that the controller cannot detect, and
//! lifts the quarantine by removing the annotation. Until then the status has `fenced: false`, so
//! the leader recounts the limit like a new incarnation before granting again.
//!
//! Quarantine never changes which holders have slots. Tested by the golden scenarios, the random
//! histories and `tests/it/recovery`.

use std::sync::Arc;

use super::Limit;
use crate::data::{LimitState, LimitWords, Micros, Parsed, Token, later_format};
use crate::messages::{Quarantine, describe_quarantine};

impl Limit {
    /// Returns the reason why the limit is not granting regardless of free slots, if any.
    pub(crate) fn quarantine(&self) -> Option<Quarantine> {
        let seen = self.seen.as_ref()?;
        if let Some(said) = self.set_aside() {
            let own = &seen.key;
            let family = own.parent().filter(|_| seen.set_aside.is_none());
            let key = family.map_or_else(|| own.clone(), |(family, _)| family);
            return Some(Quarantine::SetAside(said, key));
        }
        if self.endless {
            let why = "the controller detected a reconcile loop on this object. This is a bug in Sluice; the controller will retry within a minute";
            return Some(Quarantine::NotUnderstood(why.into()));
        }
        if let Parsed::Broken(why) = &seen.spec {
            let why = format!("invalid spec: {why}");
            return Some(Quarantine::NotUnderstood(why.into()));
        }
        let why = match &seen.status {
            Parsed::Broken(why) => format!("cannot parse status: {why}"),
            Parsed::Read(status) => self.distrust(status)?,
        };
        Some(Quarantine::NotUnderstood(why.into()))
    }

    /// Returns the reason an operator gave for quarantining this limit or its family.
    pub(crate) fn set_aside(&self) -> Option<Arc<str>> {
        let own = self.seen.as_ref().and_then(|seen| seen.set_aside.clone());
        own.or_else(|| self.family_set_aside.clone())
    }

    /// Sets whether the loop guard has suspended this limit.
    pub(crate) fn set_endless(&mut self, endless: bool) {
        self.endless = endless;
    }

    /// Sets the reason an operator gave for quarantining this limit's family. Returns `true` if it
    /// changed.
    pub(crate) fn set_family_aside(&mut self, said: Option<Arc<str>>) -> bool {
        let is_news = self.family_set_aside != said;
        self.family_set_aside = said;
        is_news
    }

    /// Returns a conditions-only write that reports the quarantine, for a status that must not be
    /// replaced.
    ///
    /// Returns `None` if the status already has these conditions. At most one such write is sent
    /// per version of the object.
    pub(crate) fn words(&mut self, now: Micros) -> Option<Box<LimitWords>> {
        let why = self.quarantine()?;
        let seen = self.seen.as_ref()?;
        let (told_at, told) = self.words.clone().unzip();
        // The conditions of an unparsable status are unknown, so assume the ones that were last
        // sent.
        let shown = match &seen.status {
            Parsed::Read(status) => Arc::clone(&status.conditions),
            Parsed::Broken(_) => told.unwrap_or_default(),
        };
        let conditions = describe_quarantine(&why, seen.generation, now, &shown);
        if conditions == shown || told_at == Some(seen.version) {
            return None;
        }
        let write = LimitWords {
            limit: self.key.clone(),
            uid: seen.uid.clone(),
            version: seen.version,
            conditions,
        };
        self.words = Some((write.version, Arc::clone(&write.conditions)));
        Some(Box::new(write))
    }

    /// Returns the reason why a well-formed status must not be used, if any.
    fn distrust(&self, status: &LimitState) -> Option<String> {
        if status.is_later() {
            let why = later_format(status.schema);
            return Some(format!("unsupported status: {why}"));
        }
        if self.epoch_absurd {
            return Some(format!(
                "invalid status.epoch {}: no leader can have reached it; delete and recreate the object, and its running pods will be recounted",
                status.epoch.0
            ));
        }
        (status.last_token >= Token::MAX)
            .then(|| "fencing tokens exhausted: status.lastToken has reached 2^52".to_owned())
    }
}
