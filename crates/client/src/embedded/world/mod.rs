//! The embedded server: tables of limits, locks and claims, and the ledger that manages them.
//!
//! Each effect of the ledger is applied and acknowledged synchronously, so no request is ever in
//! flight, lost or late. The server stores and rejects what an API server would, and only the
//! ledger decides who gets a slot. The caller supplies the time. Tested through `Client::embedded`.

mod effects;
mod minute;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::data::Loss;
use crate::embedded::requests::LastAsked;
use crate::embedded::row::Row;
use crate::embedded::sessions::Sessions;
use crate::store::Holder;
use minute::Minutes;
use sluice_core::{
    ClaimOptions, ClaimPhase, Command, Epoch, Ledger, LimitKey, LimitKind, LimitObject, LimitSpec,
    MemoryBounds, Now, Options, Parsed, PatchOutcome, Span, Tick, Told, Uid, Version, server,
};

/// How long a finished claim is retained so that its result can be read.
const ENDED_KEPT: Span = Span::seconds(60);
/// Renewal interval for the claims of in-process holders: a third of the shortest lease.
const RENEW_EVERY: Span = Span::seconds(5);

/// Holders that lost their slots, with the reason. They are notified after the server is unlocked.
pub(super) type Losses = Vec<(Arc<dyn Holder>, Loss)>;

/// The object tables and their ledger.
#[derive(Debug)]
pub(super) struct World {
    ledger: Ledger,
    now: Now,
    version: u128,
    uids: u64,
    limits: BTreeMap<LimitKey, LimitObject>,
    /// Boxed, because the map moves its entries.
    rows: BTreeMap<Uid, Box<Row>>,
    /// Index by name of all claims except those of in-process holders.
    names: HashMap<String, Uid>,
    /// Number of claims with an in-process holder, which the server renews.
    kept: usize,
    renew_at: Tick,
    pub(super) sessions: Sessions,
    losses: Losses,
    /// Number of pending claims.
    waits: usize,
    /// The most recently parsed request.
    pub(super) asked_last: Option<LastAsked>,
    /// The deadline for applying deferred effects, if there are any.
    put_off: Option<Tick>,
    minutes: Minutes,
}

impl World {
    pub(super) fn new(now: Now) -> Self {
        let mut ledger = Ledger::new(Options {
            process: "embedded".into(),
            events: false,
            spares_etcd: false,
            memory: MemoryBounds::NONE,
            claims: ClaimOptions {
                ended: ENDED_KEPT,
                released: Span(0),
                reuse: false,
            },
        });
        ledger.handle(now, Command::Lead { epoch: Epoch(1) });
        Self {
            ledger,
            now,
            version: 0,
            uids: 0,
            limits: BTreeMap::new(),
            rows: BTreeMap::new(),
            names: HashMap::new(),
            kept: 0,
            renew_at: now.tick.after(RENEW_EVERY),
            sessions: Sessions::default(),
            losses: Vec::new(),
            waits: 0,
            asked_last: None,
            put_off: None,
            minutes: Minutes::default(),
        }
    }

    /// Advances the clock. The claims of in-process holders are renewed before the ledger decides
    /// anything else, so they last as long as the process.
    pub(super) fn advance(&mut self, now: Now) {
        self.now.tick = self.now.tick.max(now.tick);
        self.now.server = self.now.server.max(now.server);
        if self.now.tick < self.renew_at {
            return;
        }
        self.renew_at = self.now.tick.after(RENEW_EVERY);
        if self.kept == 0 {
            return;
        }
        for row in self.rows.values_mut() {
            if row.holder.is_some()
                && let Some(claim) = &mut row.view.claim
                && claim.phase == ClaimPhase::Granted
            {
                claim.seq = claim.seq.saturating_add(1);
                row.spec.renew.seq = row.spec.renew.seq.saturating_add(1);
                self.version = self.version.saturating_add(1);
                row.view.version = Version(self.version);
                let seen = Command::RequestSeen(Box::new(row.view.clone()));
                self.ledger.handle(self.now, seen);
            }
        }
    }

    /// Returns when [`Self::tick`] is next due.
    pub(super) fn deadline(&self) -> Option<Tick> {
        let renew = (self.kept > 0).then_some(self.renew_at);
        [self.ledger.poll_deadline(), renew, self.put_off]
            .into_iter()
            .flatten()
            .min()
    }

    /// Fires the ledger's timers and applies the effects.
    pub(super) fn tick(&mut self) {
        self.ledger.handle(self.now, Command::Tick);
        self.settle();
    }

    /// Returns the holders that have lost their slots since the last call.
    pub(super) fn take_losses(&mut self) -> Losses {
        std::mem::take(&mut self.losses)
    }

    /// Returns the time of the last [`Self::advance`].
    pub(super) fn now(&self) -> Now {
        self.now
    }

    pub(super) fn next_uid(&mut self) -> u64 {
        self.uids = self.uids.saturating_add(1);
        self.uids
    }

    fn next_version(&mut self) -> Version {
        self.version = self.version.saturating_add(1);
        Version(self.version)
    }

    // Limits and locks.

    pub(super) fn limit(&self, key: &LimitKey) -> Option<&LimitObject> {
        self.limits.get(key)
    }

    /// Creates a limit or lock. Returns `false` if it already exists.
    pub(super) fn create_limit(&mut self, key: LimitKey, spec: LimitSpec) -> bool {
        if self.limits.contains_key(&key) {
            return false;
        }
        let object = server::created(key.clone(), self.limit_uid(), self.next_version(), spec);
        self.limits.insert(key, object.clone());
        self.ledger
            .handle(self.now, Command::LimitSeen(Box::new(object)));
        true
    }

    fn limit_uid(&mut self) -> Uid {
        format!("{:08}-limit", self.next_uid()).into()
    }

    /// Replaces the spec of a limit or lock. Returns `false` if it does not exist.
    pub(super) fn edit_limit(&mut self, key: &LimitKey, spec: LimitSpec) -> bool {
        let version = self.next_version();
        let Some(object) = self.limits.get_mut(key) else {
            return false;
        };
        object.spec = Parsed::Read(spec);
        object.generation = object.generation.saturating_add(1);
        object.version = version;
        let seen = Command::LimitSeen(Box::new(object.clone()));
        self.ledger.handle(self.now, seen);
        true
    }

    // Claims.

    pub(super) fn row(&self, uid: &Uid) -> Option<&Row> {
        self.rows.get(uid).map(|row| &**row)
    }

    /// Returns why a claim is pending, if it is. A controller would write this to the claim's
    /// status.
    pub(super) fn why_it_waits(&self, row: &Row) -> Option<Told> {
        let waits = row.phase() == ClaimPhase::Pending;
        waits.then(|| self.ledger.told(&row.view.uid, |_| true))?
    }

    /// Returns the queue position of a pending claim, or the last one of a claim that was refused.
    pub(super) fn ahead(&self, row: &Row) -> Option<u32> {
        match row.phase() {
            ClaimPhase::Pending => self.ledger.ahead(&row.view.uid),
            _ => row.ahead,
        }
    }

    pub(super) fn named(&self, name: &str) -> Option<&Row> {
        self.row(self.names.get(name)?)
    }

    /// Adds a new claim.
    pub(super) fn insert(&mut self, mut row: Box<Row>) {
        row.view.version = self.next_version();
        self.kept = self.kept.saturating_add(usize::from(row.holder.is_some()));
        self.waits = self.waits.saturating_add(1);
        let view = Box::new(row.view.clone());
        if row.holder.is_none() {
            self.names.insert(view.name.to_string(), view.uid.clone());
        }
        self.rows.insert(view.uid.clone(), row);
        self.ledger.handle(self.now, Command::RequestSeen(view));
    }

    /// Updates a claim's spec and delivers the change to the ledger.
    pub(super) fn write(&mut self, uid: &Uid, change: impl FnOnce(&mut Row)) {
        let version = self.next_version();
        let Some(row) = self.rows.get_mut(uid) else {
            return;
        };
        change(row);
        row.reflect();
        row.view.version = version;
        let view = row.view.clone();
        self.sessions.note(row);
        self.ledger
            .handle(self.now, Command::RequestSeen(Box::new(view)));
    }

    /// Stops renewing a claim and indexes it by name, so that its next holder can find and renew
    /// it.
    pub(super) fn let_go(&mut self, uid: &Uid) {
        let Some(row) = self.rows.get_mut(uid) else {
            return;
        };
        if row.holder.take().is_none() {
            return;
        }
        self.kept = self.kept.saturating_sub(1);
        let name = row.view.name.to_string();
        self.names.insert(name, uid.clone());
        // Restart the lease.
        self.write(uid, |row| {
            row.spec.renew.seq = row.spec.renew.seq.saturating_add(1)
        });
    }

    /// Releases the claim of an in-process holder. No caller will read the claim again, so it is
    /// deleted without waiting for the ledger to request that.
    pub(super) fn give_back(&mut self, uid: &Uid) {
        let version = self.next_version();
        let Some(mut row) = self.remove(uid) else {
            return;
        };
        row.spec.release = true;
        row.reflect();
        row.view.version = version;
        let seen = Command::RequestSeen(Box::new(row.view));
        self.ledger.handle(self.now, seen);
        let deleted = Command::ClaimDeleted {
            uid: uid.clone(),
            outcome: PatchOutcome::Gone,
        };
        self.ledger.handle(self.now, deleted);
    }

    /// Deletes a claim at a client's request. The ledger treats it like any claim that has vanished.
    pub(super) fn delete(&mut self, uid: &Uid) {
        let version = self.next_version();
        let Some(mut row) = self.remove(uid) else {
            return;
        };
        row.view.version = version;
        self.ledger
            .handle(self.now, Command::RequestVanished(Box::new(row.view)));
    }

    /// Deletes a denied or timed-out claim after its client has observed the result.
    pub(super) fn discard(&mut self, uid: &Uid) {
        if let Some(row) = self.rows.get_mut(uid) {
            // Hide the deletion from watches: the last version that they delivered has the final
            // phase.
            row.spec.session.clear();
        }
        self.delete(uid);
    }

    fn remove(&mut self, uid: &Uid) -> Option<Box<Row>> {
        let row = self.rows.remove(uid)?;
        let waited = row.phase() == ClaimPhase::Pending;
        self.waits = self.waits.saturating_sub(usize::from(waited));
        self.kept = self.kept.saturating_sub(usize::from(row.holder.is_some()));
        if self.names.get(row.view.name.as_str()) == Some(uid) {
            self.names.remove(row.view.name.as_str());
        }
        self.sessions.note(&row);
        Some(row)
    }
}

/// Returns the ledger's key for a limit or lock.
pub(super) fn limit_key(kind: LimitKind, namespace: &str, object_name: &str) -> LimitKey {
    LimitKey::new(kind, namespace.into(), object_name.into())
}
