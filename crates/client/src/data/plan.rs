//! Validates a request and turns it into a claim spec.
//!
//! The spec is sent to the server, and compared with any existing claim that has the same id.
//! Requests that the server would reject fail here first, with a message that names the option to
//! change.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{AcquireError, IfUnavailable, OnDemandLock, OnLoss, Pod, Token, Wanted, label};
use k8s_openapi::jiff::Timestamp;
use sluice_api::claim::{
    ClaimIfMissing, ClaimKind, ClaimLock, ClaimSlots, DEFAULT_LEASE_DURATION_SECONDS,
    LimitReference, MAX_CLAIM_SECONDS, MAX_COPIES, MAX_HOLD_SECONDS, MAX_HOLDER_LENGTH,
    MIN_LEASE_DURATION_SECONDS, SlotClaimSpec,
};
use sluice_api::granted::GrantedKind;
use sluice_api::key::{QualifiedKey, quoted};
use sluice_api::limit::ConcurrencyLimitSpec;
use sluice_api::request::{MAX_ENTRIES, MAX_WEIGHT, parse_only_latest};
use sluice_api::spec::MAX_SECONDS;
use sluice_api::status::LockMode;
use sluice_api::worker;
use sluice_core::bounds::SHORT_TIMEOUT_MAX;

mod checks;
mod conflicts;

pub(crate) use checks::whole_seconds;
use checks::{bad_limit, bad_lock, check_id, invalid, seconds_within, warn_if_rounded};

/// Lower bound for the remainder of a timeout, because a timeout of zero means trying once.
const REMAINING_MIN: Duration = Duration::from_millis(1);

/// Returns what is left of a timeout after `spent`. Only a timeout of zero leaves zero.
fn remaining_timeout(timeout: Duration, spent: Duration) -> Duration {
    if timeout.is_zero() {
        return timeout;
    }
    timeout.saturating_sub(spent).max(REMAINING_MIN)
}

/// The caller's request options, not yet validated.
#[derive(Clone, Debug, Default)]
pub(crate) struct Draft {
    pub(crate) slots: Vec<(String, u32)>,
    pub(crate) locks: Vec<(String, LockMode)>,
    pub(crate) worker: Option<String>,
    pub(crate) kind: ClaimKind,
    pub(crate) timeout: Option<Duration>,
    /// The timeout that the caller gave, if part of it is used up and the request has an ID.
    pub(crate) original_timeout: Option<Duration>,
    /// How much has been deducted from the timeout that the caller gave.
    pub(crate) deducted: Duration,
    pub(crate) lease: Option<Duration>,
    pub(crate) hold_max: Option<Duration>,
    pub(crate) id: Option<String>,
    pub(crate) holder: Option<String>,
    pub(crate) priority: Option<i32>,
    pub(crate) if_missing: ClaimIfMissing,
    pub(crate) only_latest: Option<String>,
    pub(crate) template: Option<Box<ConcurrencyLimitSpec>>,
    pub(crate) pod: Option<Pod>,
    /// Whether the claim is a hold (`hold.rs`).
    pub(crate) is_hold: bool,
    /// Prevents other acquisitions from using the claim.
    pub(crate) own_claim: bool,
    /// Whether the request is repeated after a denial, which must not count as a second acquisition.
    pub(crate) follows_denial: bool,
    /// The fewest slots that a take accepts of each limit, if that is less than `slots`.
    pub(crate) min_slots: Vec<(String, u32)>,
    /// The locks to create again if they are deleted while the request is waiting.
    pub(crate) on_demand: Vec<OnDemandLock>,
    pub(crate) on_loss: OnLoss,
    pub(crate) if_unavailable: IfUnavailable,
}

/// A validated request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Plan {
    /// Name of the claim, if the caller chose one.
    pub(crate) id: Option<String>,
    /// The pod whose lifetime the claim is bound to.
    pub(crate) pod: Option<Pod>,
    /// The spec, without user, session and renewal.
    pub(crate) spec: Box<SlotClaimSpec>,
    /// The locks to create again if they are deleted while the request is waiting.
    pub(crate) on_demand: Vec<OnDemandLock>,
    pub(crate) on_loss: OnLoss,
    /// Whether the work is already running, and the claim only counts it again.
    pub(crate) is_work_running: bool,
    /// How long the request may wait.
    pub(crate) timeout: Option<Duration>,
    /// Human-readable summary of the request.
    pub(crate) summary: String,
    /// Keys of the limits to create first if they do not exist, and the spec to create them with.
    pub(crate) template: Option<(Vec<String>, Box<ConcurrencyLimitSpec>)>,
    /// Whether the claim may serve other acquisitions of the same kind.
    pub(crate) may_share: bool,
    /// Whether the claim is subject to admission control.
    pub(crate) needs_permit: bool,
    /// The pool key. Acquisitions with the same key may use the same claim in sequence. `None` if
    /// the request needs a dedicated claim, and until [`Plan::name_pool`] is called.
    pub(crate) pool: Option<String>,
}

/// Returns the only spelling of a key that a client in `namespace` uses internally, so that its
/// pools, allotments, admission, balances and back-offs agree with the ledger on which limit it is.
pub(crate) fn resolved_key<'a>(key: &'a str, namespace: &str) -> &'a str {
    let rest = key
        .strip_prefix(namespace)
        .and_then(|rest| rest.strip_prefix('/'));
    // An invalid key must stay invalid.
    rest.filter(|rest| !rest.contains('/')).unwrap_or(key)
}

/// Applies [`resolved_key`] to each key.
pub(crate) fn resolve_keys<'a>(keys: impl Iterator<Item = &'a mut String>, namespace: &str) {
    for key in keys {
        let prefix = key.len() - resolved_key(key, namespace).len();
        key.drain(..prefix);
    }
}

impl Draft {
    /// Resolves the keys of a request from a client in `namespace`.
    pub(crate) fn resolve(&mut self, namespace: &str) {
        let limits = self.slots.iter_mut().map(|(key, _)| key);
        let locks = self.locks.iter_mut().map(|(key, _)| key);
        resolve_keys(limits.chain(locks), namespace);
    }

    /// Deducts time that the request has already waited from its timeout.
    pub(crate) fn deduct(&mut self, spent: Duration) {
        let Some(timeout) = self.timeout.filter(|timeout| !timeout.is_zero()) else {
            return;
        };
        // A claim with an ID can only be resumed with the same timeout.
        if self.id.is_some() {
            self.original_timeout.get_or_insert(timeout);
        }
        let remaining = remaining_timeout(timeout, spent);
        self.deducted += timeout.saturating_sub(remaining);
        self.timeout = Some(remaining);
    }

    /// Returns the timeout before any deduction.
    pub(crate) fn full_timeout(&self) -> Option<Duration> {
        Some(self.timeout?.saturating_add(self.deducted))
    }

    /// Returns the timeout for the claim's spec.
    fn claim_timeout(&self) -> Option<Duration> {
        match self.timeout {
            Some(Duration::ZERO) | None => self.timeout,
            Some(remaining) => Some(self.original_timeout.unwrap_or(remaining)),
        }
    }

    /// Validates the request. Returns `None` if it is empty.
    pub(crate) fn plan(mut self) -> Result<Option<Plan>, AcquireError> {
        if self.slots.is_empty() && self.locks.is_empty() {
            return Ok(None);
        }

        let entries = self.slots.len().max(self.locks.len());
        if entries > MAX_ENTRIES {
            return Err(invalid(format!(
                "{entries} limits or locks requested; at most {MAX_ENTRIES} are allowed"
            )));
        }
        let slots = self.claim_slots()?;
        let locks = self.claim_locks()?;
        if self.kind == ClaimKind::RateLimit && !locks.is_empty() {
            return Err(invalid(
                "a rate limit request cannot include locks".to_owned(),
            ));
        }

        if let Some(id) = &self.id {
            check_id(id)?;
        }
        let timeout = self.claim_timeout();
        let holder = self.holder.unwrap_or_default();
        if holder.chars().count() > MAX_HOLDER_LENGTH {
            return Err(invalid(format!(
                "the holder is longer than {MAX_HOLDER_LENGTH} characters"
            )));
        }

        let timeout = seconds_within("timeout", timeout, 0..=MAX_CLAIM_SECONDS)?;
        let leases = MIN_LEASE_DURATION_SECONDS..=MAX_SECONDS;
        let lease = seconds_within("lease", self.lease, leases)?;
        let hold_max = seconds_within("max_hold", self.hold_max, 1..=MAX_CLAIM_SECONDS)?;
        warn_if_rounded("lease", self.lease);
        warn_if_rounded("max_hold", self.hold_max);
        let only_latest = self.only_latest.as_deref().map(|name| {
            parse_only_latest(name).map_err(|why| invalid(format!("only_latest: {why}")))
        });

        let summary = summarize(&slots, &locks, &self.on_demand);
        let template = self.template.map(|template| {
            let keys = slots.iter().map(|entry| entry.limit.clone()).collect();
            (keys, template)
        });

        let is_held = self.kind == ClaimKind::Concurrency;
        let pod = if is_held { self.pod.as_ref() } else { None };
        let mut spec = SlotClaimSpec {
            holder,
            slots,
            locks,
            kind: self.kind,
            priority: self.priority,
            timeout_seconds: timeout,
            lease_duration_seconds: lease,
            max_hold_seconds: hold_max,
            if_missing: self.if_missing,
            only_latest: only_latest.transpose()?,
            // Rate limit slots are consumed rather than held, so they are never bound to a pod.
            pod_ref: pod.map(Pod::reference),
            takeover: is_held && (self.id.is_some() || pod.is_some()),
            ..SlotClaimSpec::default()
        };
        if self.is_hold {
            make_hold(&mut spec);
        }

        let needs_permit = self.id.is_none()
            && self.hold_max.is_none()
            && spec.only_latest.is_none()
            && !self.own_claim;
        Ok(Some(Plan {
            may_share: needs_permit && self.on_loss == OnLoss::Stop,
            needs_permit,
            pool: None,
            id: self.id,
            pod: pod.cloned(),
            spec: Box::new(spec),
            on_demand: self.on_demand,
            on_loss: self.on_loss,
            is_work_running: false,
            timeout: self.timeout,
            summary,
            template,
        }))
    }

    /// Sums duplicate limits and sorts them by key, so that equal requests have equal specs.
    fn claim_slots(&mut self) -> Result<Vec<ClaimSlots>, AcquireError> {
        for (limit, slots) in &self.slots {
            let parsed = match &self.worker {
                Some(worker) => QualifiedKey::parse(limit)
                    .and_then(|parsed| parsed.key.child(worker))
                    .map(drop),
                None => QualifiedKey::check(limit),
            };
            parsed.map_err(|why| bad_limit(limit, *slots, &why))?;
            if *slots == 0 {
                return Err(invalid(format!(
                    "0 slots of limit {limit}: request at least one"
                )));
            }
        }

        let merged = merged(std::mem::take(&mut self.slots));
        if let Some((limit, sum)) = merged.iter().find(|entry| entry.1 > MAX_WEIGHT) {
            return Err(invalid(format!(
                "{sum} slots of limit {limit}: at most {MAX_WEIGHT} can be requested"
            )));
        }

        let least = |limit: &str| self.min_slots.iter().find(|(key, _)| key == limit);
        let entry = |(limit, slots): (String, u32)| ClaimSlots {
            min_slots: least(&limit).map(|(_, least)| *least),
            limit,
            slots: i32::try_from(slots).unwrap_or(i32::MAX),
            worker: self.worker.clone(),
        };
        Ok(merged.into_iter().map(entry).collect())
    }

    /// Merges duplicate locks. A lock that is requested in both modes is acquired exclusively.
    fn claim_locks(&self) -> Result<Vec<ClaimLock>, AcquireError> {
        let mut merged: BTreeMap<&str, LockMode> = BTreeMap::new();
        for (lock, mode) in &self.locks {
            QualifiedKey::parse(lock)
                .and_then(|parsed| parsed.key.check_lock())
                .map_err(|why| bad_lock(lock, &why))?;
            let known = merged.entry(lock).or_insert(*mode);
            *known = (*known).max(*mode);
        }
        let entry = |(lock, mode): (&str, LockMode)| ClaimLock {
            lock: lock.to_owned(),
            mode,
        };
        Ok(merged.into_iter().map(entry).collect())
    }
}

/// Changes a spec into that of a hold whose end time has passed.
fn make_hold(spec: &mut SlotClaimSpec) {
    spec.renew.until = Some(Timestamp::UNIX_EPOCH.to_string());
    spec.lease_duration_seconds = Some(MAX_HOLD_SECONDS);
    spec.pod_ref = None;
    spec.takeover = false;
    // A long timeout applies to this caller only, because a later one may join the wait.
    let is_short = |seconds: &i32| u64::from(seconds.unsigned_abs()) * 1_000 <= SHORT_TIMEOUT_MAX.0;
    spec.timeout_seconds = spec.timeout_seconds.filter(is_short);
}

/// Sums duplicate limits and sorts them by key.
pub(crate) fn merged(mut slots: Vec<(String, u32)>) -> Vec<(String, u32)> {
    slots.sort_by(|one, other| one.0.cmp(&other.0));
    slots.dedup_by(|duplicate, first| {
        let same = duplicate.0 == first.0;
        if same {
            first.1 = first.1.saturating_add(duplicate.1);
        }
        same
    });
    slots
}

/// Converts a lease duration in seconds, falling back to the default.
pub(crate) fn lease_or_default(seconds: Option<i32>) -> Duration {
    let seconds = seconds.unwrap_or(DEFAULT_LEASE_DURATION_SECONDS);
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}

impl Plan {
    /// Computes the pool key, if the claim may be reused. An in-process store pools no claims and
    /// needs no key.
    pub(crate) fn name_pool(&mut self) {
        let is_pooled = self.may_share && self.spec.kind == ClaimKind::Concurrency;
        self.pool = is_pooled.then(|| pool(self));
    }

    /// Returns this plan for a claim that serves successive acquisitions. The claim has no timeout,
    /// because each acquisition has its own.
    pub(crate) fn reusable(&self) -> Self {
        let mut plan = self.clone();
        plan.spec.reusable = true;
        // Each use already gets a separate token.
        plan.spec.takeover = false;
        plan.spec.timeout_seconds = None;
        for entry in &mut plan.spec.slots {
            entry.min_slots = None;
        }
        plan.timeout = None;
        plan
    }

    /// Returns this plan for work that is running after its claim expired. The new claim waits for
    /// as long as necessary, and supersedes no other request.
    pub(crate) fn requeued(&self) -> Self {
        let mut plan = self.clone();
        plan.spec.timeout_seconds = None;
        plan.spec.only_latest = None;
        plan.timeout = None;
        plan.is_work_running = true;
        plan
    }

    /// Returns false for a request that only tries once.
    pub(crate) fn may_wait(&self) -> bool {
        self.timeout != Some(Duration::ZERO)
    }

    /// Returns the same plan for a claim that the controller times out unless it can grant it immediately.
    pub(crate) fn tried_once(mut self) -> Self {
        self.spec.timeout_seconds = Some(0);
        self.timeout = Some(Duration::ZERO);
        self
    }

    /// Returns this plan for `copies` concurrent acquisitions. A plan with locks serves only one.
    pub(crate) fn copies(&self, copies: usize) -> Self {
        let mut plan = self.clone();
        let copies = i32::try_from(copies).unwrap_or(MAX_COPIES).min(MAX_COPIES);
        plan.spec.copies = (copies > 1 && plan.spec.locks.is_empty()).then_some(copies);
        plan
    }

    /// Returns the requested lease duration, which the limit may override.
    pub(crate) fn lease(&self) -> Duration {
        lease_or_default(self.spec.lease_duration_seconds)
    }

    /// Returns the requested limits and locks that were skipped because they do not exist.
    /// `namespace` is the claim's namespace.
    pub(crate) fn missing(&self, granted: &[Token], namespace: &str) -> Vec<Wanted> {
        if self.spec.if_missing != ClaimIfMissing::Ignore {
            return Vec::new();
        }
        let is_granted = |wanted: &Wanted| {
            granted.iter().any(|token| {
                token.lock == wanted.lock
                    && has_key(wanted, &token.namespace, &token.key, namespace)
            })
        };
        let mut wanted = self.wanted();
        wanted.retain(|wanted| !is_granted(wanted));
        wanted
    }

    /// Returns the requested limit or lock that a claim's status refers to. `namespace` is the
    /// claim's namespace.
    pub(crate) fn find(&self, limit: &LimitReference, namespace: &str) -> Option<Wanted> {
        let is_lock = limit.kind == GrantedKind::Lock;
        self.wanted().into_iter().find(|wanted| {
            wanted.lock == is_lock && has_key(wanted, &limit.namespace, &limit.key, namespace)
        })
    }

    /// Returns the slots to take from each rate limit, if the request can be served from
    /// allotments.
    pub(crate) fn takes(&self) -> Option<Vec<(String, u32)>> {
        let slots = self
            .spec
            .slots
            .iter()
            .map(|entry| entry.slots.unsigned_abs());
        let limits = || self.wanted().into_iter().map(|wanted| wanted.key);
        let is_take = self.may_share && self.is_take();
        is_take.then(|| limits().zip(slots).collect())
    }

    /// Returns the plan for an allotment of the rate limit at `index`.
    pub(crate) fn allotment(&self, index: usize, slots: u32) -> Self {
        let mut plan = self.reusable();
        let entry = plan.spec.slots.get(index).map(|entry| ClaimSlots {
            slots: i32::try_from(slots).unwrap_or(i32::MAX),
            ..entry.clone()
        });
        plan.spec.slots = entry.into_iter().collect();
        // An allotment is requested only for a limit that was just read.
        plan.template = None;
        plan.summary = summarize(&plan.spec.slots, &[], &[]);
        plan
    }

    /// Returns the requested limits and locks, for diagnostics.
    pub(crate) fn wanted(&self) -> Vec<Wanted> {
        let limit = |entry: &ClaimSlots| Wanted {
            lock: false,
            key: match &entry.worker {
                Some(worker) => format!("{}:{worker}", entry.limit),
                None => entry.limit.clone(),
            },
        };
        let lock = |entry: &ClaimLock| Wanted {
            lock: true,
            key: entry.lock.clone(),
        };
        let limits = self.spec.slots.iter().map(limit);
        limits.chain(self.spec.locks.iter().map(lock)).collect()
    }

    /// Describes how an existing claim with the same name differs from this request, or returns
    /// `None` if they match. The holder description is informational and ignored, because another
    /// host may resume the same work.
    ///
    /// The timeout is compared only if the claim `is_waiting`, because it has no effect afterwards.
    pub(crate) fn difference(
        &self,
        other: &SlotClaimSpec,
        user: &str,
        is_waiting: bool,
    ) -> Option<String> {
        let spec = &self.spec;
        if other.user != user {
            return Some(format!("it belongs to user {}", quoted(&other.user)));
        }
        if other.is_hold() && !spec.is_hold() {
            // A takeover would remove its end time.
            return Some("it was created by `sluice hold`".to_owned());
        }

        let lock_text = |entry: &ClaimLock| lock_text(entry, &[]);
        let differs = [
            (
                "slots",
                sorted(&spec.slots, slots_text) != sorted(&other.slots, slots_text),
            ),
            (
                "locks",
                sorted(&spec.locks, lock_text) != sorted(&other.locks, lock_text),
            ),
            ("kind", spec.kind != other.kind),
            ("priority", spec.priority != other.priority),
            (
                "timeout",
                is_waiting && spec.timeout_seconds != other.timeout_seconds,
            ),
            (
                "lease",
                spec.lease_duration_seconds != other.lease_duration_seconds,
            ),
            ("max-hold", spec.max_hold_seconds != other.max_hold_seconds),
            ("if-missing", spec.if_missing != other.if_missing),
            ("only-latest", spec.only_latest != other.only_latest),
            ("copies", spec.copies != other.copies),
            ("pod", spec.pod_ref != other.pod_ref),
        ];

        let names: Vec<&str> = differs
            .into_iter()
            .filter(|(_, differs)| *differs)
            .map(|(name, _)| name)
            .collect();
        (!names.is_empty()).then(|| format!("different {}", names.join(", ")))
    }
}

fn sorted<T>(entries: &[T], text: fn(&T) -> String) -> Vec<String> {
    let mut texts: Vec<String> = entries.iter().map(text).collect();
    texts.sort_unstable();
    texts
}

fn slots_text(entry: &ClaimSlots) -> String {
    let slots = entry.slots;
    match &entry.worker {
        Some(segment) => format!("{}:{}={slots}", entry.limit, worker::name(segment)),
        None => format!("{}={slots}", worker::label(&entry.limit)),
    }
}

fn lock_text(entry: &ClaimLock, on_demand: &[OnDemandLock]) -> String {
    let lock = label(&entry.lock, on_demand);
    match entry.mode {
        LockMode::Exclusive => format!("lock {lock}"),
        LockMode::Shared => format!("lock {lock}:shared"),
    }
}

/// Returns the pool key, which encodes all options of a reusable claim except the timeout.
fn pool(plan: &Plan) -> String {
    let SlotClaimSpec {
        holder,
        locks,
        priority,
        lease_duration_seconds: lease,
        if_missing,
        pod_ref,
        ..
    } = &*plan.spec;
    let pod = pod_ref.as_ref().map(|pod| &pod.uid);
    let creates = plan.template.is_some() || !plan.on_demand.is_empty();
    // The summary truncates the names of locks.
    let summary = &plan.summary;
    format!(
        "{summary}; {locks:?}, {holder:?}, {priority:?}, {lease:?}, {if_missing:?}, {pod:?}, {creates}"
    )
}

/// Formats a request, such as `gpu=2, lock deploy`.
fn summarize(slots: &[ClaimSlots], locks: &[ClaimLock], on_demand: &[OnDemandLock]) -> String {
    slots
        .iter()
        .map(slots_text)
        .chain(locks.iter().map(|lock| lock_text(lock, on_demand)))
        .reduce(|all, next| all + ", " + &next)
        .unwrap_or_default()
}

/// Returns whether `wanted` refers to `key` in `namespace`, if it is requested in `own_namespace`.
fn has_key(wanted: &Wanted, namespace: &str, key: &str, own_namespace: &str) -> bool {
    let requested = wanted.key.split_once('/');
    requested.unwrap_or((own_namespace, &wanted.key)) == (namespace, key)
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
