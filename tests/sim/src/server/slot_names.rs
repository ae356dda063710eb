//! The modelled server's CRD rules about specs, and the pruning of slot names by an older CRD.
//!
//! The rules about statuses are in the core's `testing::rules`. The rules here always apply,
//! because controllers rely on them. The syntax of names is not modelled.

use std::sync::Arc;

use sluice::ledger::{
    ChildWrite, LimitKey, LimitObject, LimitSpec, LimitState, Mode, Parsed, ReleasePolicy,
    SlotCount, Uid,
};

use super::{Rejection, Server, Writer};

/// A CRD validation rule about the spec of a named limit or a startup limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SpecRule {
    /// `slots` or an override exceeds the number of names.
    TooFewNames,
    /// The limit has names, and `decay` or `mode: Disabled`.
    Incompatible,
    /// The update removes `slotNames`.
    NamesRemoved,
    /// The limit has `startup`, and `decay`, `perWorker`, names or `releasePolicy: Confirmed`.
    StartupNotAlone,
    /// The update removes `startup`.
    StartupRemoved,
}

/// Returns the first rule that `new` violates. `old` is `None` for a creation.
pub(super) fn violated_rule(old: Option<&LimitSpec>, new: &LimitSpec) -> Option<SpecRule> {
    let is_plain = new.decay.is_none()
        && new.family.is_none()
        && new.names.is_none()
        && new.release != ReleasePolicy::Confirmed;
    match (old.and_then(|it| it.startup_timeout), new.startup_timeout) {
        (_, Some(_)) if !is_plain => return Some(SpecRule::StartupNotAlone),
        (Some(_), None) => return Some(SpecRule::StartupRemoved),
        _ => {}
    }

    let Some(names) = &new.names else {
        let had_names = old.is_some_and(|spec| spec.names.is_some());
        return had_names.then_some(SpecRule::NamesRemoved);
    };

    let overrides = new.family.iter().flat_map(|it| it.overrides.values());
    let overrides = overrides.map(|slots| SlotCount::from(*slots));
    if overrides.fold(new.capacity, SlotCount::max) > names.list().len() as SlotCount {
        return Some(SpecRule::TooFewNames);
    }
    (new.decay.is_some() || new.mode == Mode::Disabled).then_some(SpecRule::Incompatible)
}

impl Server {
    /// Validates the spec in a controller's write of a worker limit, and records a rejection.
    pub(super) fn validate_child(&mut self, by: Writer, write: &ChildWrite) -> Option<SpecRule> {
        let key = write.limit();
        let rule = match (write, self.limit(key)) {
            (ChildWrite::Create { spec, .. }, _) => violated_rule(None, spec),
            (
                ChildWrite::Update {
                    spec, generation, ..
                },
                Some(old),
            ) if old.generation == *generation => violated_rule(old.spec.read(), spec),
            _ => None,
        }?;
        self.rejections.push(Rejection {
            // A family may be pruned before its status has recorded that it has names.
            is_bug: rule != SpecRule::NamesRemoved,
            what: format!("{by:?} wrote a spec of {key} that violates rule {rule:?}"),
            name: key.name.clone(),
        });
        Some(rule)
    }

    /// Edits a status as a user would without the status policy. The batch does not change.
    pub fn edit_status(&mut self, key: &LimitKey, edit: impl FnOnce(&mut LimitState)) {
        self.overwrite_limit(key, |object| {
            if let Parsed::Read(status) = &mut object.status {
                edit(Arc::make_mut(status));
            }
        });
    }

    /// Removes all names from a limit, as any write does while an older CRD is installed.
    /// `status.schema` remains.
    pub fn prune_limit(&mut self, key: &LimitKey) {
        self.overwrite_limit(key, |object| {
            if let Parsed::Read(spec) = &mut object.spec
                && spec.names.take().is_some()
            {
                // The model prunes in an instant. A new generation fails the writes in flight, which
                // an older CRD would prune too.
                object.generation = object.generation.saturating_add(1);
            }
            if let Parsed::Read(status) = &mut object.status {
                let status = Arc::make_mut(status);
                status.next_name = None;
                for lease in status.leases.iter_mut().chain(&mut status.adopted) {
                    lease.slot_names = None;
                }
            }
        });
    }

    /// Removes all names from a claim's grants, as any write does while an older CRD is installed.
    pub fn prune_claim(&mut self, uid: &Uid) {
        let Some(seen) = self.claim(uid) else { return };
        let mut claim = seen.claim.clone();
        for grant in &mut claim.status.grants {
            grant.slot_names.clear();
        }
        if claim != seen.claim {
            self.put_claim(Writer::User, claim);
        }
    }

    /// Modifies a limit without validation. A no-op creates no new version.
    fn overwrite_limit(&mut self, key: &LimitKey, edit: impl FnOnce(&mut LimitObject)) {
        let Some(before) = self.limit(key) else {
            return;
        };
        let mut object = before.clone();
        edit(&mut object);
        if object != *before {
            self.on_limits(Writer::User, |it| it.put_limit(object));
        }
    }
}
