//! CEL validation rules for limits with slot names.
//!
//! The API server evaluates spec rules on status writes too. Rules on `slotNames` and `pausedNames`
//! are skipped if the field is absent, and the others return after one check, so unnamed limits pay
//! almost nothing. `ConcurrencyLimitSpec::checked_names` repeats the spec rules for clients.

use super::SchemaRule;

/// A regular expression for a slot name, without anchors.
macro_rules! name {
    () => {
        "[A-Za-z0-9]+([-_.][A-Za-z0-9]+)*"
    };
}

/// CEL: whether the string `$entry` is a range.
macro_rules! is_range {
    ($entry:literal) => {
        concat!(
            $entry,
            ".matches('^(0|[1-9][0-9]{0,8})[.][.](0|[1-9][0-9]{0,8})$')"
        )
    };
}

/// CEL: the number of names in the range `$entry`, which is below 1 if the range is reversed.
macro_rules! range_size {
    ($entry:literal) => {
        concat!(
            "int(",
            $entry,
            ".split('..')[1]) - int(",
            $entry,
            ".split('..')[0]) + 1"
        )
    };
}

/// CEL on the spec: the number of names, which is below 1 if the only entry is an invalid range.
macro_rules! name_count {
    () => {
        concat!(
            "(self.slotNames.size() != 1 || !self.slotNames[0].contains('..') ? self.slotNames.size() : ",
            is_range!("self.slotNames[0]"),
            " ? ",
            range_size!("self.slotNames[0]"),
            " : 0)"
        )
    };
}

/// CEL: whether `n` is a slot name.
macro_rules! is_name {
    () => {
        concat!("n.matches('^", name!(), "$')")
    };
}

/// CEL: whether `k` is a key of `pausedNames`.
macro_rules! is_paused_key {
    () => {
        concat!(
            // The longer pattern would exceed the cost limit on keys that are too long for a label value.
            "((k.size() > 127 ? k.matches('^[a-z0-9]+([-.][a-z0-9]+)*:",
            name!(),
            "$') : k.matches('^([a-z0-9]+([-.][a-z0-9]+)*:|[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?:)?",
            name!(),
            "$')) && !k.matches('^[^:]{254}|[^:]{64}$'))"
        )
    };
}

/// Limits, on `spec.slotNames`: every entry is a name, or the only entry is a range.
pub const NAMES_VALID: SchemaRule = SchemaRule {
    name: "names-valid",
    message: "spec.slotNames must contain names of letters and digits separated by a single \
         '-', '_' or '.', or only one range without leading zeros, such as 0..3",
    cel: concat!(
        "self.all(n, ",
        is_name!(),
        ") || (self.size() == 1 && ",
        is_range!("self[0]"),
        ")"
    ),
};

/// Limits, on `spec.slotNames`: a range has 1 to 1000 names.
pub const NAMES_RANGE_BOUNDED: SchemaRule = SchemaRule {
    name: "names-range-bounded",
    message: "a range in spec.slotNames must start with the lower number and have at most 1000 names",
    cel: concat!(
        "self.size() != 1 || !",
        is_range!("self[0]"),
        " || [",
        range_size!("self[0]"),
        "].all(count, count >= 1 && count <= 1000)"
    ),
};

/// Limits, on `spec.slotNames`: no name is listed twice. Building the map fails on a duplicate key,
/// and the server's error includes that key.
pub const NAMES_DISTINCT: SchemaRule = SchemaRule {
    name: "names-distinct",
    message: "spec.slotNames must not list a name twice",
    cel: "self.transformMapEntry(i, n, {n: i}).size() == self.size()",
};

/// Limits, on the spec: there is a name for every slot, also for those of each worker. Other rules
/// report an invalid range.
pub const SLOTS_WITHIN_NAMES: SchemaRule = SchemaRule {
    name: "slots-within-names",
    message: "spec.slots and spec.perWorker.overrides must not exceed the number of names in spec.slotNames",
    cel: concat!(
        "!has(self.slotNames) || [",
        name_count!(),
        "].all(count, count < 1 || (self.slots <= count && (!has(self.perWorker) || !has(self.perWorker.overrides) \
         || self.perWorker.overrides.all(worker, slots, slots <= count))))"
    ),
};

/// Limits, on the spec: names require that every slot is held and counted.
pub const NAMES_NEED_HOLDERS: SchemaRule = SchemaRule {
    name: "names-need-holders",
    message: "spec.slotNames cannot be combined with spec.decay or mode: Disabled, because only \
         held and counted slots have names; to stop grants, use mode: Paused",
    cel: "!has(self.slotNames) || (!has(self.decay) && self.mode != 'Disabled')",
};

/// Limits, on the spec: names cannot be removed. A status in the format of named limits without
/// names in the spec therefore proves that an older CRD has pruned them.
pub const NAMES_STAY: SchemaRule = SchemaRule {
    name: "names-stay",
    message: "spec.slotNames must not be removed; to stop using names, delete the limit and create it again",
    cel: "!has(oldSelf.slotNames) || has(self.slotNames)",
};

/// Limits, on `spec.pausedNames`: every key is a name, optionally with a worker.
///
/// The name does not have to be in the list. Otherwise a manifest could not remove a name that
/// `sluice pause` has paused. The `limit-hint` policy warns about such a key instead.
pub const PAUSED_KEYS_VALID: SchemaRule = SchemaRule {
    name: "paused-keys-valid",
    message: "a key of spec.pausedNames must be a slot name or WORKER:NAME",
    cel: concat!("self.all(k, ", is_paused_key!(), ")"),
};

/// Limits, on the spec: only a named limit has paused names, and only a family has workers.
pub const PAUSED_KEYS_APPLY: SchemaRule = SchemaRule {
    name: "paused-keys-apply",
    message: "spec.pausedNames requires spec.slotNames, and a key WORKER:NAME requires spec.perWorker",
    cel: "!has(self.pausedNames) || self.pausedNames.size() == 0 \
          || (has(self.slotNames) && (has(self.perWorker) || self.pausedNames.all(k, !k.contains(':'))))",
};

/// Limits: the first key segment of a named limit fits in the key of an annotation.
pub const NAMED_SEGMENT_FITS: SchemaRule = SchemaRule {
    name: "named-segment-fits",
    message: "with spec.slotNames, the name must have at most 52 characters before its first \
         '--', because they become part of the annotation sluice.dev/slot-names.SEGMENT",
    cel: "!has(self.spec.slotNames) || self.metadata.name.matches('^.{1,52}(--|$)')",
};

/// Limits: a controller that predates slot names cannot write to a named limit, because it would
/// grant slots without names. A write that retains the batch cannot change the holders.
pub const NAMES_NEED_FORMAT: SchemaRule = SchemaRule {
    name: "names-need-format",
    message: "a limit with spec.slotNames requires status.schema 3 or later; upgrade the Sluice controller",
    cel: "!has(self.spec.slotNames) || !has(self.status) || self.status.schema >= 3 \
          || self.status.batch == (has(oldSelf.status) ? oldSelf.status.batch : '')",
};

/// Limits, on the status: no two leases share a name. Building the map fails on a duplicate key.
///
/// `adopted` is exempt, because it must be able to record a running holder whose name is taken.
pub const ONE_LEASE_PER_NAME: SchemaRule = SchemaRule {
    name: "one-lease-per-name",
    message: "a slot name must appear only once in leases",
    cel: "self.schema < 3 || self.leases.transformMapEntry(i, l, has(l.slotNames), \
         l.slotNames.transformMapEntry(j, n, {n: i})).size() >= 0",
};

/// CEL expressions for messages that name the offending entry. The server falls back to the rule's
/// `message` if one fails.
pub(super) const MESSAGE_EXPRESSIONS: [(&SchemaRule, &str); 4] = [
    (
        &NAMES_VALID,
        concat!(
            "'invalid entry \"%s\": expected letters and digits separated by a single -, _ or ., or a range without \
             leading zeros such as 0..3, which must be the only entry'.format([self.filter(n, !",
            is_name!(),
            ")[0]])"
        ),
    ),
    (
        &NAMES_RANGE_BOUNDED,
        concat!(
            range_size!("self[0]"),
            " < 1 ? 'range \"%s\" is reversed: put the lower number first'.format([self[0]]) \
             : 'range \"%s\" has %d names: specify at most 1000'.format([self[0], ",
            range_size!("self[0]"),
            "])"
        ),
    ),
    (
        &SLOTS_WITHIN_NAMES,
        concat!(
            "[",
            name_count!(),
            "].map(count, self.slots > count ? 'spec.slots is %d, but spec.slotNames has only \
             %d: add names or lower spec.slots'.format([self.slots, count]) : \
             'spec.perWorker.overrides gives worker \"%s\" more slots than the %d in \
             spec.slotNames: add names or lower the \
             override'.format([self.perWorker.overrides.filter(w, self.perWorker.overrides[w] > \
             count)[0], count]))[0]"
        ),
    ),
    (
        &PAUSED_KEYS_VALID,
        concat!(
            "'invalid key \"%s\": expected a slot name or WORKER:NAME'.format([self.filter(k, !",
            is_paused_key!(),
            ")[0]])"
        ),
    ),
];
