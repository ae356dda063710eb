//! CEL validation rules that the API server enforces on the CRDs.
//!
//! The server evaluates them on every write to an object or its status, so neither a controller
//! bug, a second controller nor a manual edit can store an over-commit. Every status field that the
//! rules read has a schema default and is therefore always present. Rules that use `oldSelf` are
//! skipped on creation, when the server drops the status anyway.
//!
//! # Cost
//!
//! Each time a rule reads a field of an object, the server copies the schemas of all of that
//! object's fields. Each rule is therefore attached to the deepest node that contains all of its
//! inputs: the root, the status or a single field. A rule that iterates over the leases reads one
//! field per lease and hoists everything else out of the loop (`[value].all(name, …)` acts as a
//! `let` binding). Bounds, formats and messages cost almost nothing.
//! `cargo bench --bench gates -- status-writes` measures the cost.
//!
//! The rules must fit the server's cost budget, which is estimated from the schema's bounds
//! (`maxItems`, `maxLength`) rather than actual sizes. `tests/it/crds.rs` installs them on the
//! oldest and newest supported versions, and has an accepted and a rejected case for each.

mod named;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;
use kube::core::Rule;
use serde_json::{Value, json};

pub use named::{
    NAMED_SEGMENT_FITS, NAMES_DISTINCT, NAMES_NEED_FORMAT, NAMES_NEED_HOLDERS, NAMES_RANGE_BOUNDED,
    NAMES_STAY, NAMES_VALID, ONE_LEASE_PER_NAME, PAUSED_KEYS_APPLY, PAUSED_KEYS_VALID,
    SLOTS_WITHIN_NAMES,
};

/// A CRD validation rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaRule {
    /// A short name, for tests and the reference.
    pub name: &'static str,
    /// The message that the API server returns when a write violates the rule.
    pub message: &'static str,
    /// The CEL expression.
    pub cel: &'static str,
}

/// All rules. Each kind's definition lists the ones that apply to it.
pub const ALL: [&SchemaRule; 41] = [
    &NAME_IS_KEY,
    &NAME_IS_LOCK_KEY,
    &SELECTOR_GIVEN,
    &NO_OVERCOMMIT,
    &NO_TWO_EXCLUSIVE,
    &STATUS_STAYS,
    &TOKEN_NEVER_BACK,
    &TOKENS_WITHIN_LAST,
    &ONE_LEASE_EACH,
    &BATCH_CHAIN,
    &HOLDERS_BY_BATCH,
    &EPOCH_NEVER_BACK,
    &ONE_LEADER,
    &TIMEOUT_PRESUMES,
    &STARTUP_ALONE,
    &STARTUP_STAYS,
    &PAUSED_WORKERS_VALID,
    &PAUSED_WORKERS_APPLY,
    &SHARE_KEYS_VALID,
    &WEIGHTS_NEED_FAIR,
    &NAMES_VALID,
    &NAMES_RANGE_BOUNDED,
    &NAMES_DISTINCT,
    &SLOTS_WITHIN_NAMES,
    &NAMES_NEED_HOLDERS,
    &NAMES_STAY,
    &PAUSED_KEYS_VALID,
    &PAUSED_KEYS_APPLY,
    &NAMED_SEGMENT_FITS,
    &NAMES_NEED_FORMAT,
    &ONE_LEASE_PER_NAME,
    &CLAIM_STAYS,
    &CLAIM_ASKS,
    &CLAIM_RATE_HAS_NO_LOCKS,
    &CLAIM_COPIES_REUSABLE,
    &CLAIM_MIN_SLOTS,
    &CLAIM_BACK_OFF,
    &CLAIM_RENEWS_FORWARD,
    &CLAIM_RELEASED_FOR_GOOD,
    &CLAIM_FINAL,
    &CLAIM_ATTEMPT_NEVER_BACK,
];

impl From<&SchemaRule> for Rule {
    fn from(rule: &SchemaRule) -> Self {
        Self::new(rule.cel).message(rule.message)
    }
}

/// Renders rules as the value of a schema's `x-kubernetes-validations` extension.
pub(crate) fn at(rules: &[&SchemaRule]) -> Value {
    rules.iter().copied().map(validation).collect()
}

/// Renders one entry of `x-kubernetes-validations`.
pub(crate) fn validation(rule: &SchemaRule) -> Value {
    let cel = rule.cel;
    let message = rule.message;
    match named::MESSAGE_EXPRESSIONS
        .iter()
        .find(|(of, _)| *of == rule)
    {
        Some((_, expression)) => {
            json!({"rule": cel, "message": message, "messageExpression": expression})
        }
        None => json!({"rule": cel, "message": message}),
    }
}

/// Limits: the name must map to a key, or no pod could refer to the limit.
pub const NAME_IS_KEY: SchemaRule = SchemaRule {
    name: "name-is-key",
    message: "the name must be a valid key: segments of a-z and 0-9 separated by a single '-' or '.', joined by '--'",
    cel: "self.metadata.name.matches('^[a-z0-9]+([-.][a-z0-9]+)*(--[a-z0-9]+([-.][a-z0-9]+)*)*$')",
};

/// The advice for a limit that is named like a worker's key. The rule's own message would suggest
/// `gpu--worker-1`, which is a plain limit that blocks the family's worker.
const COLON_IN_NAME: &str = "a name cannot contain \":\". For a limit per worker, such as gpu:worker-1, \
     name it gpu and set spec.perWorker. For a single limit with that key, write -- in place of the colon";

/// Makes [`NAME_IS_KEY`] report [`COLON_IN_NAME`] where it applies. `root` is the schema of a kind.
pub(crate) fn explain_colon_in_name(root: &mut JSONSchemaProps) {
    for validation in root
        .x_kubernetes_validations
        .iter_mut()
        .flatten()
        .filter(|validation| validation.rule == NAME_IS_KEY.cel)
    {
        let otherwise = NAME_IS_KEY.message;
        validation.message_expression = Some(format!(
            "self.metadata.name.contains(':') ? {COLON_IN_NAME:?} : {otherwise:?}"
        ));
    }
}

/// Locks: the name must map to a key whose last segment is not a lock mode.
pub const NAME_IS_LOCK_KEY: SchemaRule = SchemaRule {
    name: "name-is-lock-key",
    message: "the name must be a valid key: segments of a-z and 0-9 separated by a single '-' or '.', joined by '--'; \
              the last segment must not be shared or exclusive",
    cel: "self.metadata.name.matches('^[a-z0-9]+([-.][a-z0-9]+)*(--[a-z0-9]+([-.][a-z0-9]+)*)*$') \
          && !self.metadata.name.matches('(^|--)(shared|exclusive)$')",
};

/// Limits: the held slots must fit in `spec.slots`, unless the write grants nothing.
///
/// A write grants nothing if it leaves no leases, or if it issues no token and does not increase
/// the leased slots. Excess holders can therefore always be recorded, and `spec.slots` can always
/// be lowered.
pub const NO_OVERCOMMIT: SchemaRule = SchemaRule {
    name: "no-overcommit",
    message: "leases and adopted holders must not exceed spec.slots; no slots can be granted while they do",
    cel: "!has(self.status) || self.status.leases.size() == 0 \
          || self.status.leases.map(l, l.slots).sum() + self.status.adopted.map(l, l.slots).sum() <= self.spec.slots \
          || (has(oldSelf.status) && self.status.lastToken == oldSelf.status.lastToken \
          && self.status.leases.map(l, l.slots).sum() <= oldSelf.status.leases.map(l, l.slots).sum())",
};

/// Locks: an exclusive holder must be the only holder, unless the write grants nothing, as in
/// [`NO_OVERCOMMIT`].
pub const NO_TWO_EXCLUSIVE: SchemaRule = SchemaRule {
    name: "no-two-exclusive",
    message: "an exclusive holder must be the only holder, including adopted holders; the lock \
         cannot be granted until it is",
    cel: "!has(self.status) || self.status.leases.size() == 0 \
          || self.status.leases.size() + self.status.adopted.size() == 1 \
          || (self.status.leases.all(l, l.mode == 'Shared') && self.status.adopted.all(l, l.mode == 'Shared')) \
          || (has(oldSelf.status) && self.status.lastToken == oldSelf.status.lastToken \
          && self.status.leases.size() <= oldSelf.status.leases.size() \
          && self.status.leases.filter(l, l.mode == 'Exclusive').size() \
          <= oldSelf.status.leases.filter(l, l.mode == 'Exclusive').size())",
};

/// Limits and locks: the status cannot be removed, because it records the issued tokens.
pub const STATUS_STAYS: SchemaRule = SchemaRule {
    name: "status-stays",
    message: TOKEN_NEVER_BACK.message,
    cel: "!has(oldSelf.status) || has(self.status)",
};

/// Limits and locks, on `status.lastToken`: the last token never decreases.
pub const TOKEN_NEVER_BACK: SchemaRule = SchemaRule {
    name: "token-never-back",
    message: "status.lastToken must not decrease, and the status must not be removed",
    cel: "self >= oldSelf",
};

/// Limits and locks, on the status: no lease has a token that was never issued.
pub const TOKENS_WITHIN_LAST: SchemaRule = SchemaRule {
    name: "tokens-within-last",
    message: "a lease's token must not exceed status.lastToken",
    cel: "[self.lastToken].all(last, self.leases.all(l, l.token <= last))",
};

/// Limits and locks, on the status: a holder appears at most once across `leases` and `adopted`.
///
/// The rule builds a map, which rejects duplicate keys in linear time. `distinct()` passes the cost
/// estimate at installation, but the server cancels it at run time from about 700 holders.
pub const ONE_LEASE_EACH: SchemaRule = SchemaRule {
    name: "one-lease-each",
    message: "a holder's uid must appear only once in leases and adopted",
    cel: "(self.leases.map(l, l.uid) + self.adopted.map(l, l.uid)).transformMapEntry(i, uid, {uid: i}).size() \
          == self.leases.size() + self.adopted.size()",
};

/// Limits and locks, on the status: a write must name the write that it was computed from. This
/// compare-and-swap works even after a restore of the server's storage has rewound resource
/// versions.
pub const BATCH_CHAIN: SchemaRule = SchemaRule {
    name: "batch-chain",
    message: "when status.batch changes, status.previousBatch must be its previous value",
    cel: "self.previousBatch == oldSelf.batch || self.batch == oldSelf.batch || oldSelf.batch == ''",
};

/// Limits and locks, on the status: the holder lists can change only together with the batch, as in
/// a controller's write. Otherwise a manual status edit could free slots that are in use.
pub const HOLDERS_BY_BATCH: SchemaRule = SchemaRule {
    name: "holders-by-batch",
    message: "status.leases and status.adopted are written by the controller only; to free the slots of a holder, use \
              `sluice release`",
    cel: "self.batch != oldSelf.batch || (self.leases == oldSelf.leases && self.adopted == oldSelf.adopted)",
};

/// Limits and locks, on `status.epoch`: a deposed leader cannot overwrite its successor's writes.
pub const EPOCH_NEVER_BACK: SchemaRule = SchemaRule {
    name: "epoch-never-back",
    message: "status.epoch must not decrease",
    cel: "self >= oldSelf",
};

/// Limits and locks, on the status: if two processes have the same epoch, because the Lease was
/// deleted or restored, only one of them can write.
pub const ONE_LEADER: SchemaRule = SchemaRule {
    name: "one-leader",
    message: "status.leader may change only with a higher status.epoch",
    cel: "self.leader == oldSelf.leader || self.epoch != oldSelf.epoch",
};

/// Limits and locks: a timeout is no proof that a pod has terminated.
pub const TIMEOUT_PRESUMES: SchemaRule = SchemaRule {
    name: "timeout-presumes",
    message: "terminatingTimeoutSeconds presumes that a pod is dead, so it requires releasePolicy: Presumed",
    cel: "!has(self.terminatingTimeoutSeconds) || !has(self.releasePolicy) || self.releasePolicy != 'Confirmed'",
};

/// Limits: a startup limit releases running pods, so it cannot promise exclusion. It does not
/// support rates or workers either.
pub const STARTUP_ALONE: SchemaRule = SchemaRule {
    name: "startup-alone",
    message: "spec.startup cannot be combined with decay, perWorker, slotNames or releasePolicy: Confirmed",
    cel: "!has(self.startup) || !has(self.decay) && !has(self.perWorker) && !has(self.slotNames) \
          && (!has(self.releasePolicy) || self.releasePolicy != 'Confirmed')",
};

/// Limits: without `startup`, the limit would have to recount the running pods, and that could race
/// with a queued release.
pub const STARTUP_STAYS: SchemaRule = SchemaRule {
    name: "startup-stays",
    message: "spec.startup must not be removed; to count running pods, delete the limit and create it again",
    cel: "!has(oldSelf.startup) || has(self.startup)",
};

/// Limits, on `spec.pausedWorkers`: every key is a label value or a key segment, as
/// [`worker::segment`](crate::worker::segment) requires.
pub const PAUSED_WORKERS_VALID: SchemaRule = SchemaRule {
    name: "paused-workers-valid",
    message: "a key of spec.pausedWorkers must be a worker's name: use only the value of the pod label, such as worker-1",
    cel: "self.all(k, k.size() > 63 ? k.size() <= 253 && k.matches('^[a-z0-9]+([-.][a-z0-9]+)*$') \
          : k.matches('^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$'))",
};

/// Limits, on the spec: only a family has workers. Removing `perWorker` would otherwise start
/// requests on a worker that is under maintenance.
pub const PAUSED_WORKERS_APPLY: SchemaRule = SchemaRule {
    name: "paused-workers-apply",
    message: "spec.pausedWorkers requires spec.perWorker; resume the workers before you remove it",
    cel: "!has(self.pausedWorkers) || self.pausedWorkers.size() == 0 || has(self.perWorker)",
};

/// Limits, on `spec.namespaceShares`: a key that is not a namespace's name, such as a pattern, would
/// silently match nothing.
pub const SHARE_KEYS_VALID: SchemaRule = SchemaRule {
    name: "share-keys-valid",
    message: "a key of spec.namespaceShares must be the name of one namespace, such as team-a",
    cel: "self.all(k, k.size() <= 63 && k.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'))",
};

/// Limits, on the spec: only fair sharing of held slots reads a weight.
pub const WEIGHTS_NEED_FAIR: SchemaRule = SchemaRule {
    name: "weights-need-fair",
    message: "a weight in spec.namespaceShares requires sharing: Fair, and cannot be combined with decay",
    cel: "!has(self.namespaceShares) || (has(self.sharing) && self.sharing == 'Fair' && !has(self.decay)) \
          || self.namespaceShares.all(k, !has(self.namespaceShares[k].weight))",
};

/// Limits and locks: `from: Selector` requires a selector.
pub const SELECTOR_GIVEN: SchemaRule = SchemaRule {
    name: "selector-given",
    message: "spec.allowedNamespaces.selector is required when spec.allowedNamespaces.from is Selector",
    cel: "self.spec.allowedNamespaces.from != 'Selector' || has(self.spec.allowedNamespaces.selector)",
};

/// Claims: the request is immutable, so that no grant is based on a stale request.
///
/// The owner can transfer the claim but cannot clear `spec.user`, because the `claim-guard` policy
/// restricts changes to that user. Strings, lists and objects are compared without `.?`, because
/// the server's cost estimator has no size bound for optional values.
pub const CLAIM_STAYS: SchemaRule = SchemaRule {
    name: "claim-stays",
    message: "a claim is immutable except for spec.session, spec.renew, spec.release, replacing \
         spec.user, and lowering spec.copies while it is granted; create a new claim instead",
    cel: "self.spec.slots == oldSelf.spec.slots && self.spec.locks == oldSelf.spec.locks \
          && self.spec.kind == oldSelf.spec.kind && self.spec.ifMissing == oldSelf.spec.ifMissing \
          && self.spec.holder == oldSelf.spec.holder && (self.spec.user != '' || oldSelf.spec.user == '') \
          && self.spec.?reusable == oldSelf.spec.?reusable && self.spec.?takeover == oldSelf.spec.?takeover \
          && (self.spec.?copies == oldSelf.spec.?copies \
          || (has(self.spec.copies) && self.spec.copies < oldSelf.spec.?copies.orValue(0) \
          && has(oldSelf.status) && oldSelf.status.phase == 'Granted')) \
          && self.spec.?priority == oldSelf.spec.?priority \
          && has(self.spec.podRef) == has(oldSelf.spec.podRef) \
          && (!has(self.spec.podRef) || self.spec.podRef == oldSelf.spec.podRef) \
          && self.spec.?timeoutSeconds == oldSelf.spec.?timeoutSeconds \
          && has(self.spec.onlyLatest) == has(oldSelf.spec.onlyLatest) \
          && (!has(self.spec.onlyLatest) || self.spec.onlyLatest == oldSelf.spec.onlyLatest) \
          && self.spec.?leaseDurationSeconds == oldSelf.spec.?leaseDurationSeconds \
          && self.spec.?maxHoldSeconds == oldSelf.spec.?maxHoldSeconds",
};

/// Claims: the request must not be empty.
pub const CLAIM_ASKS: SchemaRule = SchemaRule {
    name: "claim-asks",
    message: "a claim must specify at least one limit in spec.slots or one lock in spec.locks",
    cel: "self.spec.slots.size() + self.spec.locks.size() > 0",
};

/// Claims: a `RateLimit` claim has no locks, because locks do not refill.
pub const CLAIM_RATE_HAS_NO_LOCKS: SchemaRule = SchemaRule {
    name: "claim-rate-has-no-locks",
    message: "a claim of kind RateLimit must not specify locks",
    cel: "self.spec.kind != 'RateLimit' || self.spec.locks.size() == 0",
};

/// Claims: only a reusable `Concurrency` claim without locks can serve concurrent acquisitions.
pub const CLAIM_COPIES_REUSABLE: SchemaRule = SchemaRule {
    name: "claim-copies-reusable",
    message: "spec.copies requires spec.reusable, kind Concurrency and no locks",
    cel: "!has(self.spec.copies) || (self.spec.?reusable.orValue(false) && self.spec.kind == 'Concurrency' \
          && self.spec.locks.size() == 0)",
};

/// Claims: only a single take has a flexible amount.
pub const CLAIM_MIN_SLOTS: SchemaRule = SchemaRule {
    name: "claim-min-slots",
    message: "minSlots must not exceed slots, and requires kind RateLimit without spec.reusable",
    cel: "self.spec.slots.all(s, !has(s.minSlots) || (s.minSlots <= s.slots && self.spec.kind == 'RateLimit' \
          && !self.spec.?reusable.orValue(false)))",
};

/// Claims: a back-off lasts only while a process renews it.
pub const CLAIM_BACK_OFF: SchemaRule = SchemaRule {
    name: "claim-back-off",
    message: "a claim of kind BackOff must not specify locks, spec.reusable, spec.podRef or spec.renew.until",
    cel: "self.spec.kind != 'BackOff' || (self.spec.locks.size() == 0 && !self.spec.?reusable.orValue(false) \
          && !has(self.spec.podRef) && !has(self.spec.renew.until))",
};

/// Claims: the renewal sequence number only increases, and not after the claim is released or in a
/// final phase.
///
/// The step is bounded so that a forged renewal cannot exhaust the sequence. A new session means a
/// new holder, so it must come with a renewal and precede the release.
pub const CLAIM_RENEWS_FORWARD: SchemaRule = SchemaRule {
    name: "claim-renews-forward",
    message: "a change to spec.renew must increase spec.renew.seq by 1 to 1000; spec.session \
         may change only with such a renewal and not with a release; both are immutable once \
         the claim is released or in a final phase",
    cel: "(self.spec.renew == oldSelf.spec.renew && self.spec.session == oldSelf.spec.session) \
          || (self.spec.renew.seq > oldSelf.spec.renew.seq && self.spec.renew.seq <= oldSelf.spec.renew.seq + 1000 \
          && !oldSelf.spec.release && (!self.spec.release || self.spec.session == oldSelf.spec.session) \
          && (!has(oldSelf.status) || oldSelf.status.phase in ['Pending', 'Granted']))",
};

/// Claims: a release cannot be undone.
pub const CLAIM_RELEASED_FOR_GOOD: SchemaRule = SchemaRule {
    name: "claim-released-for-good",
    message: "spec.release must not be changed back to false",
    cel: "!oldSelf.spec.release || self.spec.release",
};

/// Claims: a final phase and the contents of a grant are immutable.
pub const CLAIM_FINAL: SchemaRule = SchemaRule {
    name: "claim-final",
    message: "the status of a Denied, TimedOut, Revoked or Released claim is immutable; a \
         Granted claim keeps its grants, and can only become Revoked or Released or have its \
         allowedCopies lowered",
    cel: "!has(oldSelf.status) || (has(self.status) && (self.status == oldSelf.status || \
         oldSelf.status.phase == 'Pending' || (oldSelf.status.phase == 'Granted' && \
         (self.status.phase in ['Revoked', 'Released'] || (self.status.phase == 'Granted' && \
         has(self.status.allowedCopies) && self.status.attempt == oldSelf.status.attempt && \
         (!has(oldSelf.status.allowedCopies) || self.status.allowedCopies <= \
         oldSelf.status.allowedCopies))) && self.status.grants == oldSelf.status.grants && \
         self.status.?uses == oldSelf.status.?uses && self.status.?copies == \
         oldSelf.status.?copies && self.status.?comesBack.?slots == \
         oldSelf.status.?comesBack.?slots && self.status.?leaseDurationSeconds == \
         oldSelf.status.?leaseDurationSeconds && self.status.?lockDelaySeconds == \
         oldSelf.status.?lockDelaySeconds)))",
};

/// Claims: the attempt never decreases, so an aborted attempt stays aborted.
pub const CLAIM_ATTEMPT_NEVER_BACK: SchemaRule = SchemaRule {
    name: "claim-attempt-never-back",
    message: "status.attempt must not decrease, and the status must not be removed",
    cel: "!has(oldSelf.status) || (has(self.status) && self.status.attempt >= oldSelf.status.attempt)",
};
