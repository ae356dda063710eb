//! Output rows for limits, locks and their holders. The field names are part of the `-o json`
//! format and must not change.

use schemars::JsonSchema;
use serde::Serialize;

use super::holds;
use super::named_slots::{self, PausedName};
use crate::cli::command_line::with_cluster_flags;
use crate::cli::output::format::{self, Time};
use crate::cli::output::list::ObjectName;
use crate::cli::output::table::{Cell, Columns, Tone};
use crate::cli::query::model::leases;
use crate::cli::query::model::request::{self, HolderInfo, RequestInfo};
use crate::cli::query::read::controller_health::ControllerHealth;
use crate::ledger::{
    HolderKind, Lease, LimitKey, LimitKind, LimitObject, LimitSpec, Micros, Name, Parsed, Reason,
};

/// The maximum number of paused workers that one cell lists.
const PAUSED_LISTED_MAX: usize = 3;

/// Summary of a limit or lock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LimitRow {
    /// `limit` or `lock`.
    pub(crate) kind: &'static str,
    /// Namespace of the limit or lock.
    pub(crate) namespace: String,
    /// Key, as used in annotations.
    pub(crate) key: String,
    /// Name of the object.
    pub(crate) name: String,
    /// Name with which a lock was created on demand. Only if the key is its hash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lock_name: Option<String>,
    /// The key as the user wrote it, for tables.
    #[serde(skip)]
    label: String,
    /// Name of the worker, as in pod labels. Only for a worker's limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) worker: Option<String>,
    /// Total slots, or slots per worker with `perWorker`. Absent for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) slots: Option<u64>,
    /// Refill rate, such as `100/60s`. Only for a rate limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rate: Option<String>,
    /// Slot names, with a range expanded. Only for a named limit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) slot_names: Vec<String>,
    /// Slot names that are paused. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) paused_names: Vec<PausedName>,
    /// Slot names that are never granted, because the limit has fewer slots than names. Absent if
    /// there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unused_names: Vec<String>,
    /// Whether this is a family, which has a separate limit for each worker.
    pub(crate) per_worker: bool,
    /// Number of slots held, or number of holders of a lock, including adopted holders. For a rate
    /// limit, includes used slots that have not been refilled yet.
    pub(crate) in_use: u64,
    /// Slots used outside Sluice, as last reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outside: Option<u64>,
    /// Number of waiting requests. Can lag by five seconds, or longer when many limits change.
    pub(crate) waiting: i64,
    /// `Active`, `Paused` or `Disabled`. Absent if the spec is invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<&'static str>,
    /// Reason for the pause. Absent unless the limit or lock is paused with one. That of a worker is
    /// in its family's `pausedWorkers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pause_reason: Option<String>,
    /// Workers of a family that are paused individually. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) paused_workers: Vec<PausedWorker>,
    /// Status of the `Ready` condition. Absent if no controller has set it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ready: Option<bool>,
    /// Reason of the `Ready` condition.
    pub(crate) reason: String,
    /// Message of the `Ready` condition, or a description of the problem if there is no such
    /// condition.
    pub(crate) message: String,
}

/// An individually paused worker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
pub(crate) struct PausedWorker {
    /// Name of the worker, as in pod labels.
    pub(crate) worker: String,
    /// Reason for the pause. May be empty.
    pub(crate) reason: String,
}

impl PausedWorker {
    /// Returns the name followed by the reason, such as `worker-1 (new driver)`.
    pub(crate) fn describe(&self) -> String {
        match self.reason.as_str() {
            "" => self.worker.clone(),
            reason => format!("{} ({reason})", self.worker),
        }
    }
}

/// A holder of a limit or lock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HolderRow {
    /// `Pod`, `SlotClaim` or `Job`.
    pub(crate) kind: &'static str,
    /// Namespace of the holder.
    pub(crate) namespace: String,
    /// Name of the holder.
    pub(crate) name: String,
    /// UID of the holder.
    pub(crate) uid: String,
    /// Worker whose slots are held. Only if the holders of a family are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) worker: Option<String>,
    /// Number of slots held. Absent for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) slots: Option<u32>,
    /// Names of the slots held. Only for a named limit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) slot_names: Vec<String>,
    /// `exclusive` or `shared`. Only for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<String>,
    /// Time of the grant.
    pub(crate) since: String,
    /// Fencing token, or 0 if none was issued.
    pub(crate) token: u64,
    /// Attempt number of the request that was granted.
    pub(crate) attempt: String,
    /// Whether the holder was found running and exceeds the capacity. Nothing is granted until it
    /// fits.
    pub(crate) adopted: bool,
    /// For a pod: its phase, `Terminating` or `Gated` (the grant is in progress). For a claim: its
    /// phase, `Releasing` (released by its holder) or `Reusable` (pooled by its client for
    /// successive acquisitions). For a Job: its status. `Gone` if the object no longer exists.
    /// Absent if you do not have permission to read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) phase: Option<String>,
    /// Holder description (`spec.holder`), which for a hold is its reason. Only for a claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) holder: Option<String>,
    /// User who owns the hold. Only for a hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// End time of the hold. May be in the past while the hold is expiring.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(crate) until: Option<Time>,
    /// Time of the last renewal, or of the grant. Only for a claim that a process renews.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(crate) renewed: Option<Time>,
    /// Earliest time at which that claim expires without another renewal.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(crate) expires: Option<Time>,
    /// Owner of the pod, such as `Job render`. Absent if you do not have permission to read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<String>,
}

impl HolderRow {
    /// Returns whether the holder's object no longer exists.
    pub(crate) fn is_gone(&self) -> bool {
        self.phase.as_deref() == Some("Gone")
    }
}

/// Builds the row of a limit or lock.
pub(crate) fn limit(limit: &LimitObject) -> LimitRow {
    let spec = limit.spec.read();
    let status = limit.status.read();
    let ready = status.and_then(|status| status.conditions.get("Ready"));
    let broken = match (&limit.spec, &limit.status) {
        (Parsed::Broken(error), _) => format!("spec: {error}"),
        (_, Parsed::Broken(error)) => format!("status: {error}"),
        _ => "no controller has reconciled it yet".to_owned(),
    };
    let parent = if limit.owner.is_some() {
        limit.key.parent()
    } else {
        None
    };

    LimitRow {
        kind: limit.key.kind.word(),
        namespace: limit.key.namespace.to_string(),
        key: limit.key.text(),
        name: limit.key.name.to_string(),
        lock_name: lock_name(&limit.key),
        label: limit.key.label(),
        worker: parent.map(|(_, segment)| crate::api::worker::name(segment.as_str()).into_owned()),
        slots: slots(limit),
        rate: spec
            .and_then(|spec| spec.decay)
            .map(|decay| format!("{}/{}s", decay.slots, decay.period.0 / 1000)),
        slot_names: named_slots::listed(limit),
        paused_names: named_slots::paused(limit),
        unused_names: named_slots::unused(limit),
        per_worker: spec.is_some_and(|spec| spec.family.is_some()),
        in_use: family_total(limit).unwrap_or_else(|| leases::used(limit)),
        outside: limit.counted_external_usage().map(|usage| usage.slots),
        waiting: status.map_or(0, |status| status.waiting),
        mode: spec.map(|spec| spec.mode.as_str()),
        pause_reason: spec
            .and_then(|spec| spec.pause_reason.as_deref())
            .map(str::to_owned),
        paused_workers: spec.map(paused_workers).unwrap_or_default(),
        ready: ready.map(|ready| ready.is_true),
        reason: ready
            .map(|ready| ready.reason.to_string())
            .unwrap_or_default(),
        message: ready.map_or(broken, |ready| with_cluster_flags(&ready.message)),
    }
}

fn paused_workers(spec: &LimitSpec) -> Vec<PausedWorker> {
    spec.family
        .iter()
        .flat_map(|family| family.paused.keys())
        .filter_map(|segment| {
            Some(PausedWorker {
                worker: crate::api::worker::name(segment.as_str()).into_owned(),
                reason: spec.worker_pause(segment)?.to_string(),
            })
        })
        .collect()
}

/// Returns the total slots of a limit, or `None` for a lock or an invalid spec.
fn slots(limit: &LimitObject) -> Option<u64> {
    match limit.key.kind {
        LimitKind::Limit => limit.spec.read().map(|spec| spec.capacity),
        LimitKind::Lock => None,
    }
}

/// Returns the usage of all workers, if the limit is a family.
fn family_total(limit: &LimitObject) -> Option<u64> {
    limit.spec.read()?.family.as_ref()?;
    let status = limit.status.read()?;
    status.taken.or(u64::try_from(status.in_use).ok())
}

/// Returns the name with which a lock was created on demand, if its key is a hash.
pub(crate) fn lock_name(key: &LimitKey) -> Option<String> {
    let name = key.alias().filter(|_| key.kind == LimitKind::Lock)?;
    Some(name.to_owned())
}

/// Returns whether a lock on demand is only awaiting its deletion. There can be one for each customer, so
/// tables count such locks instead of listing them.
pub(crate) fn is_idle_on_demand(object: &LimitObject) -> bool {
    let is_on_demand = object.key.kind == LimitKind::Lock
        && object.spec.read().is_some_and(|spec| spec.idle.is_some());
    if !is_on_demand {
        return false;
    }
    let row = limit(object);
    row.in_use == 0 && row.waiting == 0 && row.mode == Some("Active") && row.ready != Some(false)
}

/// Returns a phrase such as `3 idle locks on demand`.
pub(crate) fn idle_locks(count: usize) -> String {
    format!("{} on demand", format::counted(count, "idle lock"))
}

/// Renders a table of limits and locks. `namespaces` adds the NAMESPACE column.
pub(crate) fn limit_table(rows: &[LimitRow], namespaces: bool) -> String {
    let has_rates = rows.iter().any(|row| row.rate.is_some());
    Columns::new(rows)
        .column_if(namespaces, "NAMESPACE", |row| row.namespace.as_str())
        .column("KEY", |row| format::short(row.kind, &row.label))
        .column("SLOTS", LimitRow::slots_text)
        .column_if(has_rates, "RATE", |row| row.rate.as_deref().unwrap_or("-"))
        .column("IN-USE", |row| Cell::toned(row.in_use_text(), row.load()))
        .column("WAITING", |row| row.waiting.to_string())
        .column("MODE", |row| mode_cell(row.mode))
        .column("READY", |row| ready_cell(row.ready))
        .column("REASON", |row| row.reason.as_str())
        .optional_column("PAUSE", LimitRow::pause_text)
        .render()
}

impl LimitRow {
    /// Applies the controllers' health to the row. Without an active controller, the stored `Ready`
    /// condition is stale and is replaced.
    pub(crate) fn with_health(mut self, health: &ControllerHealth) -> Self {
        let reason = match health {
            ControllerHealth::Leader(..) | ControllerHealth::Unknown => return self,
            ControllerHealth::NoLeader(_) => Reason::NoController,
            ControllerHealth::Unserved => Reason::NamespaceNotServed,
        };

        self.ready = None;
        self.reason = reason.to_string();
        self
    }

    /// Returns `3` for a limit, `3/worker` for a family, and `-` for a lock.
    pub(crate) fn slots_text(&self) -> String {
        match self.slots {
            Some(slots) if self.per_worker => format!("{slots}/worker"),
            Some(slots) => slots.to_string(),
            None => "-".to_owned(),
        }
    }

    /// Returns `27`, or `27+18` if another 18 slots are used outside Sluice.
    pub(crate) fn in_use_text(&self) -> String {
        match self.outside {
            Some(outside) if outside > 0 => format!("{}+{outside}", self.in_use),
            Some(_) | None => self.in_use.to_string(),
        }
    }

    /// Returns the reason for the pause and the first paused workers, if there are any.
    fn pause_text(&self) -> Option<String> {
        let workers = self
            .paused_workers
            .iter()
            .take(PAUSED_LISTED_MAX)
            .map(PausedWorker::describe);
        let more = self.paused_workers.len().saturating_sub(PAUSED_LISTED_MAX);
        self.pause_reason
            .clone()
            .into_iter()
            .chain(workers)
            .chain((more > 0).then(|| format!("{more} more")))
            .reduce(|list, next| format!("{list}, {next}"))
    }

    /// Returns whether every slot is either held or used outside Sluice.
    fn is_full(&self, slots: u64) -> bool {
        let used = self.in_use.saturating_add(self.outside.unwrap_or(0));
        used >= slots && used > 0
    }

    /// Returns `Drained` for a limit without slots, and `Full` for one without a free slot. A family
    /// is neither, because each worker has separate slots.
    pub(crate) fn shortage(&self) -> Option<&'static str> {
        if self.per_worker {
            return None;
        }
        match self.slots? {
            0 => Some("Drained"),
            slots => self.is_full(slots).then_some("Full"),
        }
    }

    /// Returns the tone of the usage cell, which highlights full and overcommitted limits.
    pub(crate) fn load(&self) -> Tone {
        match self.slots {
            _ if self.per_worker => Tone::Plain,
            Some(slots) if self.in_use > slots => Tone::Bad,
            Some(slots) if self.is_full(slots) && slots > 0 => Tone::Notable,
            Some(_) | None => Tone::Plain,
        }
    }

    /// Returns a short description of any unusual state, and its tone. The description is empty if
    /// there is none.
    pub(crate) fn state(&self) -> (String, Tone) {
        let more = if self.per_worker {
            None
        } else {
            self.slots.and_then(|slots| self.in_use.checked_sub(slots))
        };

        match (self.mode, self.ready) {
            (Some("Paused"), _) => ("Paused".to_owned(), Tone::Notable),
            (Some("Disabled"), _) => ("Disabled: pods start immediately".to_owned(), Tone::Faint),
            (_, None) if !self.reason.is_empty() => (self.reason.clone(), Tone::Notable),
            (_, None) => ("Not reconciled yet".to_owned(), Tone::Notable),
            (_, Some(false)) => (self.reason.clone(), Tone::Bad),
            _ if !self.paused_workers.is_empty() => {
                let workers = format::counted(self.paused_workers.len(), "worker");
                (format!("{workers} paused"), Tone::Notable)
            }
            _ if !self.paused_names.is_empty() && more.is_none_or(|more| more == 0) => {
                let names = format::counted(self.paused_names.len(), "name");
                (format!("{names} paused"), Tone::Notable)
            }
            _ if self.per_worker => (String::new(), Tone::Plain),
            _ => match more {
                Some(more) if more > 0 => (format!("{more} over capacity"), Tone::Notable),
                Some(_) | None => (self.shortage().unwrap_or_default().to_owned(), Tone::Plain),
            },
        }
    }
}

fn mode_cell(mode: Option<&'static str>) -> Cell {
    match mode {
        Some("Active") => "Active".into(),
        Some(other) => Cell::toned(other, Tone::Notable),
        None => Cell::toned("?", Tone::Bad),
    }
}

fn ready_cell(ready: Option<bool>) -> Cell {
    match ready {
        Some(true) => Cell::toned("True", Tone::Good),
        Some(false) => Cell::toned("False", Tone::Bad),
        None => Cell::toned("-", Tone::Faint),
    }
}

/// Builds one row per holder of a limit or lock, oldest first.
pub(crate) fn holders(
    limit: &LimitObject,
    holder_info: &HolderInfo,
    now: Micros,
) -> Vec<HolderRow> {
    let row = |(lease, adopted): (&Lease, bool)| {
        let (slots, mode) = format::parts(lease.amount);
        let lookup = holder_info.get(&lease.uid);
        let request = lookup.and_then(Option::as_ref);
        let (user, until) = holds::user_and_end(request, now);
        let renewal = request.and_then(|request| renewal(request, lease));

        HolderRow {
            renewed: renewal.map(|(renewed, _)| Time(renewed)),
            expires: renewal.map(|(_, expires)| Time(expires)),
            kind: request::kind(lease.kind),
            namespace: lease.namespace.to_string(),
            name: lease.name.to_string(),
            uid: lease.uid.to_string(),
            worker: None,
            slots,
            slot_names: named_slots::held(lease),
            mode,
            since: format::time(lease.granted_at),
            token: lease.token.0,
            attempt: lease.attempt.to_string(),
            adopted,
            phase: lookup.map(|_| {
                request.map_or_else(|| "Gone".to_owned(), |request| request.phase.clone())
            }),
            holder: request.and_then(|request| request.holder.clone()),
            user,
            until,
            owner: request.and_then(|request| request.owner.clone()),
        }
    };
    leases::oldest_first(limit).into_iter().map(row).collect()
}

/// Returns the last renewal and the expiry of a claim that a process renews.
fn renewal(holder: &RequestInfo, lease: &Lease) -> Option<(Micros, Micros)> {
    let claim = holder
        .view
        .claim
        .as_ref()
        .filter(|claim| claim.until.is_none() && claim.pod.is_none())?;

    let renewed = holder
        .health
        .renewed_at
        .unwrap_or_default()
        .max(lease.granted_at);
    Some((renewed, renewed.after(claim.terms?.expiry())))
}

/// Returns the name by which kubectl knows a limit or lock.
pub(crate) fn limit_name(key: &LimitKey) -> ObjectName<'_> {
    ObjectName {
        kind: match key.kind {
            LimitKind::Limit => "concurrencylimit.sluice.dev",
            LimitKind::Lock => "lock.sluice.dev",
        },
        namespace: key.namespace.as_str(),
        name: key.name.as_str(),
    }
}

/// Returns the name by which kubectl knows a pod, claim or Job.
pub(crate) fn request_name<'a>(
    kind: HolderKind,
    namespace: &'a Name,
    name: &'a Name,
) -> ObjectName<'a> {
    ObjectName {
        kind: match kind {
            HolderKind::Pod => "pod",
            HolderKind::Claim => "slotclaim.sluice.dev",
            HolderKind::Job => "job.batch",
        },
        namespace: namespace.as_str(),
        name: name.as_str(),
    }
}

/// Pairs the rows of the holders of `limit` and its `workers` with their leases.
pub(crate) fn with_leases<'a>(
    limit: &'a LimitObject,
    workers: &'a [LimitObject],
    rows: &'a [HolderRow],
) -> Vec<(&'a HolderRow, &'a Lease)> {
    let leases = std::iter::once(limit)
        .chain(workers)
        .flat_map(leases::oldest_first)
        .map(|(lease, _)| lease);
    rows.iter().zip(leases).collect()
}

/// Renders a table of holders. If it is wider than `width`, omits the columns in which every holder
/// has the ordinary value, such as the current `namespace`.
pub(crate) fn holder_table(
    limit: &LimitObject,
    holders: &[(&HolderRow, &Lease)],
    namespace: &str,
    width: Option<usize>,
    now: Micros,
) -> String {
    let complete = holder_columns(limit, holders, UsualColumns::ALL, now);
    if width.is_none_or(|width| complete.width() <= width) {
        return complete.render();
    }

    let informative = UsualColumns {
        namespace: holders.iter().any(|(row, _)| row.namespace != namespace),
        attempt: holders.iter().any(|(row, _)| row.attempt != "0"),
        adopted: holders.iter().any(|(row, _)| row.adopted),
    };
    holder_columns(limit, holders, informative, now).render()
}

/// Selects among the columns of holders that usually have the same value in every row.
#[derive(Clone, Copy)]
struct UsualColumns {
    namespace: bool,
    attempt: bool,
    adopted: bool,
}

impl UsualColumns {
    const ALL: Self = Self {
        namespace: true,
        attempt: true,
        adopted: true,
    };
}

fn holder_columns<'a, 'b>(
    limit: &LimitObject,
    holders: &'a [(&'b HolderRow, &'b Lease)],
    displayed: UsualColumns,
    now: Micros,
) -> Columns<'a, (&'b HolderRow, &'b Lease)> {
    let amount = match limit.key.kind {
        LimitKind::Limit => "SLOTS",
        LimitKind::Lock => "MODE",
    };
    let has_names = holders.iter().any(|(row, _)| !row.slot_names.is_empty())
        || named_slots::of(limit).is_some();
    let has_holds = holders.iter().any(|(row, _)| row.until.is_some());

    Columns::new(holders)
        .column_if(displayed.namespace, "NAMESPACE", |(row, _)| {
            row.namespace.as_str()
        })
        .column("NAME", |(row, lease)| request::short(lease.kind, &row.name))
        .optional_column("WORKER", |(row, _)| row.worker.as_deref())
        .column(amount, |(_, lease)| format::amount(lease.amount))
        .column_if(has_names, "SLOT", |(row, _)| {
            format::slot_names(&row.slot_names)
        })
        .column("SINCE", |(_, lease)| format::age(now, lease.granted_at))
        .column("TOKEN", |(row, _)| row.token.to_string())
        .column_if(displayed.attempt, "ATTEMPT", |(row, _)| {
            row.attempt.as_str()
        })
        .column_if(displayed.adopted, "ADOPTED", |(row, _)| {
            adopted_cell(row.adopted)
        })
        .column("PHASE", |(row, _)| phase_cell(row.phase.as_deref()))
        .optional_column("RENEWED", |(row, _)| {
            row.renewed.map(|renewed| format::age(now, renewed.0))
        })
        .optional_column("EXPIRES", |(row, _)| {
            row.expires
                .map(|expires| format!("in {}", format::age(expires.0, now)))
        })
        .optional_column("USER", |(row, _)| row.user.as_deref())
        .column_if(has_holds, "UNTIL", |(row, _)| {
            holds::end_cell(row.until, now)
        })
        .optional_column("HOLDER", |(row, _)| row.holder.as_deref())
}

fn adopted_cell(adopted: bool) -> Cell {
    if adopted {
        Cell::toned("yes", Tone::Bad)
    } else {
        "no".into()
    }
}

fn phase_cell(phase: Option<&str>) -> Cell {
    match phase {
        Some("Gone") => Cell::toned("Gone", Tone::Notable),
        Some(phase) => phase.into(),
        None => Cell::toned("?", Tone::Faint),
    }
}
