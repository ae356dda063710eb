//! The informational fields of a limit's status: counts and conditions.
//!
//! They describe the status that is about to be written, and no decision depends on them. Messages
//! omit numbers that change with every grant, so that a condition alone rarely causes a write.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::condition_names::{OVER_COMMITTED, QUARANTINED, READY, SATURATED, UNGUARDED, reasons};
use super::named_slots::{NAMES_MISSING, UNNAMED_HOLDERS};
use super::reason_suffix;
use crate::data::{
    Condition, INACTIVE, Lease, LimitKey, LimitKind, LimitSpec, LimitState, Micros, Mode, Name,
    SlotCount,
};

/// The inputs to a limit's conditions, apart from its status.
#[derive(Debug)]
pub(crate) struct ConditionInputs<'a> {
    pub(crate) kind: LimitKind,
    pub(crate) generation: i64,
    pub(crate) deleting: bool,
    /// Whether the limit is a worker's, and so has the mode of its family.
    pub(crate) is_worker: bool,
    /// The spec, or `None` if it is invalid.
    pub(crate) spec: Option<&'a LimitSpec>,
    /// The user's reason for the pause, if the limit is paused and has one.
    pub(crate) pause_reason: Option<&'a str>,
    /// Slots in use outside Sluice.
    pub(crate) external: SlotCount,
    /// Slots that were consumed and have not refilled yet.
    pub(crate) consumed: SlotCount,
    /// Whether the limit must assign slot names, but its spec has none.
    pub(crate) lacks_names: bool,
    pub(crate) quarantine: Option<Quarantine>,
    /// The API server's message for the last rejected write.
    pub(crate) rejection: Option<&'a Arc<str>>,
    /// The number of consecutive rejected writes.
    pub(crate) rejections: u32,
    /// Whether running holders are about to be adopted into the status.
    pub(crate) is_adopting: bool,
    /// The number of waiting requests.
    pub(crate) waiting: usize,
    /// A comma-separated list of missing admission policies, if they have been checked.
    pub(crate) guards_missing: Option<&'a Arc<str>>,
    /// A comma-separated list of fields missing from the installed CRDs, if they have been checked.
    pub(crate) crds_lacking: Option<&'a Arc<str>>,
    pub(crate) now: Micros,
}

/// Conditions, keyed by type.
pub(crate) type Conditions = BTreeMap<Arc<str>, Condition>;

/// Why a limit grants nothing, regardless of free slots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Quarantine {
    /// Quarantined by an administrator: the administrator's reason, and the limit that has the
    /// annotation.
    Manual(Arc<str>, LimitKey),
    /// The object is invalid, as the message explains.
    Invalid(Arc<str>),
    /// The limit serves this namespace, which the controller cannot read.
    NamespaceDenied(Name),
}

impl Quarantine {
    /// Returns the reason of the `Quarantined` condition.
    fn reason(&self) -> &'static str {
        match self {
            Self::Manual(..) => reasons::SET_ASIDE,
            Self::Invalid(_) => reasons::NOT_UNDERSTOOD,
            // Programs match the reasons exhaustively, so this cause has none of its own.
            Self::NamespaceDenied(_) => reasons::WRITES_REFUSED,
        }
    }

    /// Returns a message with the cause of the quarantine and how to end it.
    pub(crate) fn message(&self) -> Cow<'_, str> {
        match self {
            // Clients offer the text between backticks as a command.
            Self::Manual(reason, key) => format!(
                "quarantined by an administrator ({:?}). To end the quarantine, run `sluice \
                 quarantine {} --end -n {}` or remove the annotation sluice.dev/quarantine; \
                 running pods are counted first",
                reason.replace('`', "'"),
                key.short(),
                key.namespace
            )
            .into(),
            Self::NamespaceDenied(namespace) => format!(
                "the controller does not have permission to count the holders in namespace \
                 {namespace}; run `sluice check` for the fix"
            )
            .into(),
            Self::Invalid(why) => (&**why).into(),
        }
    }
}

/// Fills in the informational fields of a status.
pub(crate) fn describe(inputs: &ConditionInputs<'_>, next: &mut LimitState) {
    next.observed_generation = inputs.generation;
    if let (LimitKind::Limit, Some(spec)) = (inputs.kind, inputs.spec) {
        next.slots = Some(spec.capacity);
    }
    next.in_use = match inputs.kind {
        LimitKind::Limit => i64::try_from(next.held()).unwrap_or(i64::MAX),
        LimitKind::Lock => i64::try_from(next.entries().count()).unwrap_or(i64::MAX),
    };
    next.taken = match inputs.kind {
        LimitKind::Limit if inputs.decays() => Some(next.slots().saturating_add(inputs.consumed)),
        LimitKind::Limit => Some(next.held()),
        LimitKind::Lock => None,
    };
    next.waiting = i64::try_from(inputs.waiting).unwrap_or(i64::MAX);

    let (ready, reason, message) = readiness(inputs, next);
    inputs.condition(next, READY, ready, reason, &message);
    describe_capacity(inputs, next);
    describe_mode(inputs, next);
    describe_quarantined(inputs, next);
}

/// Sets the `Inactive` condition, whose time is that of the last change of mode.
///
/// `Ready` cannot provide that time: it stays true in every mode, and changes with every recount.
fn describe_mode(inputs: &ConditionInputs<'_>, next: &mut LimitState) {
    let Some(spec) = inputs.spec else { return };
    let before = next.conditions.get(INACTIVE);
    let is_inactive = spec.mode != Mode::Active;
    // Most limits are never paused, and every grant rewrites their status.
    if inputs.is_worker || (before.is_none() && !is_inactive) {
        return;
    }

    let reason = spec.mode.as_str();
    // Between Paused and Disabled the condition stays true, which would retain its time.
    if before.is_some_and(|before| *before.reason != *reason) {
        Arc::make_mut(&mut next.conditions).remove(INACTIVE);
    }
    inputs.condition(
        next,
        INACTIVE,
        is_inactive,
        reason,
        &inputs.mode_message(spec.mode),
    );
}

/// Describes the effect of a mode on requests.
pub(super) const fn mode_effect(mode: Mode) -> &'static str {
    match mode {
        Mode::Active => "slots are granted as they become free",
        Mode::Paused => "holders keep their slots; nothing new is granted",
        Mode::Disabled => "pods start without waiting and are not counted",
    }
}

fn describe_capacity(inputs: &ConditionInputs<'_>, next: &mut LimitState) {
    let capacity = inputs.spec.map_or(0, |spec| spec.capacity);
    let counts = inputs
        .spec
        .is_some_and(|spec| spec.mode != Mode::Disabled && spec.family.is_none());
    let taken = next.taken.unwrap_or_else(|| next.held());
    let paused = inputs.spec.map_or(0, |spec| idle_paused_names(spec, next));
    let full = counts && taken.saturating_add(inputs.external).saturating_add(paused) >= capacity;

    let (reason, message) = match (counts, full) {
        (true, true) if inputs.decays() => (
            reasons::FULL,
            "all slots are used and refill over time; further requests wait",
        ),
        (true, true) if inputs.external > 0 => (
            reasons::FULL,
            "all slots are held or used outside Sluice; further requests wait",
        ),
        (true, true) if paused > 0 => (
            reasons::FULL,
            "all slots are held or paused; further requests wait",
        ),
        (true, true) => (reasons::FULL, "all slots are held; further requests wait"),
        (true, false) => (reasons::ROOM_LEFT, "some slots are free"),
        (false, _) => (reasons::NOT_COUNTED, "this limit does not count holders"),
    };
    inputs.condition(next, SATURATED, full, reason, message);

    let over = counts && next.held() > capacity;
    let (reason, message) = if over {
        (
            reasons::HOLDERS_KEPT,
            "more slots are in use than the limit has, because it was lowered or because \
             running pods were adopted; no pod is evicted, and nothing new is granted until \
             enough holders have finished",
        )
    } else {
        (reasons::WITHIN_CAPACITY, "usage is within capacity")
    };
    inputs.condition(next, OVER_COMMITTED, over, reason, message);
}

/// Returns the number of paused names that are in service and have no holder.
fn idle_paused_names(spec: &LimitSpec, status: &LimitState) -> SlotCount {
    let mut idle: BTreeSet<_> = spec.paused_names().map(|(name, _)| name).collect();
    if !idle.is_empty() {
        for name in status.entries().flat_map(Lease::names) {
            idle.remove(name);
        }
    }
    SlotCount::try_from(idle.len()).unwrap_or(SlotCount::MAX)
}

fn describe_quarantined(inputs: &ConditionInputs<'_>, next: &mut LimitState) {
    let (is_quarantined, reason, message) = match (&inputs.quarantine, inputs.rejection) {
        (Some(why), _) => (true, why.reason(), why.message()),
        (None, Some(why)) if inputs.rejections >= 2 => {
            (true, reasons::WRITES_REFUSED, (&**why).into())
        }
        (None, _) => (false, reasons::TRUSTED, "no problem found".into()),
    };
    inputs.condition(next, QUARANTINED, is_quarantined, reason, &message);
    describe_guards(inputs, next);
}

/// Sets the `Unguarded` condition: whether the admission policies and CRDs are complete.
fn describe_guards(inputs: &ConditionInputs<'_>, next: &mut LimitState) {
    fn named(names: Option<&Arc<str>>) -> Option<&str> {
        names
            .map(|names| &**names)
            .filter(|names| !names.is_empty())
    }

    let policies = named(inputs.guards_missing).map(|missing| {
        format!(
            "admission policies are not in force: {missing}; pods may run without their slots, \
             and users with permission to patch pods or claims can change the fields that \
             Sluice manages"
        )
    });
    let crds = named(inputs.crds_lacking).map(|lacking| {
        format!(
            "the CustomResourceDefinitions are older than the controller and lack {lacking}; \
             the API server drops or rejects these fields until you apply the CRDs of this \
             version"
        )
    });

    let (unguarded, reason, message) = match (policies, crds) {
        (Some(policies), None) => (true, reasons::POLICIES_MISSING, policies.into()),
        (None, Some(crds)) => (true, reasons::CRDS_OUTDATED, crds.into()),
        (Some(policies), Some(crds)) => {
            let both = format!("{policies}. Also, {crds}");
            (true, reasons::POLICIES_MISSING, both.into())
        }
        // When policies are not checked, only correct a condition that already exists.
        (None, None)
            if inputs.guards_missing.is_none() && !next.conditions.contains_key(UNGUARDED) =>
        {
            return;
        }
        (None, None) => {
            let message = Cow::from("the admission policies are in force");
            (false, reasons::POLICIES_PRESENT, message)
        }
    };
    inputs.condition(next, UNGUARDED, unguarded, reason, &message);
}

/// Returns the current conditions with the quarantine added, for a status that cannot be written as
/// a whole.
pub(crate) fn describe_quarantine(
    why: &Quarantine,
    generation: i64,
    now: Micros,
    current: &Arc<Conditions>,
) -> Arc<Conditions> {
    let mut conditions = Arc::clone(current);
    let message = why.message();
    for condition in [
        (READY, false, reasons::QUARANTINED, &*message),
        (QUARANTINED, true, why.reason(), &*message),
    ] {
        set(&mut conditions, generation, now, condition);
    }
    conditions
}

fn readiness<'a>(
    inputs: &'a ConditionInputs<'_>,
    next: &LimitState,
) -> (bool, &'static str, Cow<'a, str>) {
    let spec = match (inputs.spec, &inputs.quarantine) {
        (None, why) => {
            let why = why.as_ref().map(Quarantine::message).unwrap_or_default();
            return (false, reasons::SPEC_INVALID, why);
        }
        (Some(_), Some(why)) => return (false, reasons::QUARANTINED, why.message()),
        (Some(spec), None) => spec,
    };

    if inputs.deleting {
        return (
            false,
            reasons::DELETING,
            "the object is being deleted; nothing is granted".into(),
        );
    }
    if inputs.lacks_names && spec.mode != Mode::Disabled {
        return (
            false,
            reasons::NAMES_MISSING,
            format!("this limit {NAMES_MISSING}").into(),
        );
    }
    if spec.family.is_some() {
        return (
            true,
            reasons::FAMILY,
            "each worker has its own limit".into(),
        );
    }

    match spec.mode {
        Mode::Disabled => (true, reasons::DISABLED, mode_effect(Mode::Disabled).into()),
        _ if !next.fenced => match inputs.rejection {
            Some(why) if inputs.is_adopting => (false, reasons::TOO_MANY_HOLDERS, (&**why).into()),
            _ => (
                false,
                reasons::RECOUNTING,
                "running pods are being counted; nothing is granted until the count is complete"
                    .into(),
            ),
        },
        Mode::Paused => (
            true,
            reasons::PAUSED,
            inputs.mode_message(Mode::Paused).into(),
        ),
        Mode::Active if spec.names.is_some() && !next.entries().all(Lease::is_named) => (
            false,
            reasons::UNNAMED_HOLDERS,
            format!("this limit {UNNAMED_HOLDERS}").into(),
        ),
        Mode::Active if next.held() > spec.capacity => (
            true,
            reasons::ABOVE_CAPACITY,
            "more slots are in use than the limit has; nothing new is granted until enough \
             holders have finished"
                .into(),
        ),
        Mode::Active => (true, reasons::GRANTING, mode_effect(Mode::Active).into()),
    }
}

impl ConditionInputs<'_> {
    /// Returns whether the limit's slots refill over time.
    pub(crate) fn decays(&self) -> bool {
        self.spec.is_some_and(|spec| spec.decay.is_some())
    }

    /// Describes the effect of the limit's mode, with the reason for a pause.
    fn mode_message(&self, mode: Mode) -> String {
        format!("{}{}", mode_effect(mode), reason_suffix(self.pause_reason))
    }

    /// Sets a condition if it has changed.
    fn condition(
        &self,
        status: &mut LimitState,
        kind: &str,
        is_true: bool,
        reason: &str,
        message: &str,
    ) {
        let condition = (kind, is_true, reason, message);
        set(&mut status.conditions, self.generation, self.now, condition);
    }
}

/// Sets a condition (type, status, reason, message) if it has changed.
fn set(
    conditions: &mut Arc<Conditions>,
    generation: i64,
    now: Micros,
    (kind, is_true, reason, message): (&str, bool, &str, &str),
) {
    let before = conditions.get(kind);
    // Most writes change no condition, so avoid cloning the map.
    let same = before.is_some_and(|before| {
        before.is_true == is_true
            && *before.reason == *reason
            && *before.message == *message
            && before.generation == generation
    });
    if same {
        return;
    }

    let since = match before {
        Some(before) if before.is_true == is_true => before.since,
        _ => now,
    };
    let condition = Condition {
        is_true,
        reason: reason.into(),
        message: message.into(),
        generation,
        since,
    };
    Arc::make_mut(conditions).insert(kind.into(), condition);
}
