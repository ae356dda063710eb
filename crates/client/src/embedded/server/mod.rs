//! The embedded server: tables of limits, locks and claims, and the ledger that manages them.
//!
//! Each effect of the ledger is applied and acknowledged synchronously, so no request is ever in
//! flight, lost or late. The server stores and rejects what an API server would, and only the
//! ledger decides who gets a slot. The caller supplies the time. Tested through `Client::embedded`.

mod effects;
mod per_minute;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use tokio::sync::watch;

use crate::data::Loss;
use crate::embedded::limits::NAMESPACE;
use crate::embedded::parse_cache::ParseCache;
use crate::embedded::sessions::Sessions;
use crate::embedded::stored_claim::StoredClaim;
use crate::store::Holder;
use per_minute::PerMinuteLimits;
use sluice_core::{
    Admits, ClaimOptions, ClaimPhase, Command, Epoch, Ledger, LimitKey, LimitKind, LimitObject,
    LimitSpec, MemoryBounds, Now, Options, Parsed, PatchOutcome, RequestStatus, Span, Tick, Uid,
    Version, server,
};

/// How long a finished claim is retained so that its result can be read.
const FINISHED_RETENTION: Span = Span::seconds(60);
/// Renewal interval for the claims of in-process holders: a third of the shortest lease.
const RENEW_INTERVAL: Span = Span::seconds(5);

/// Holders that lost their slots, with the reason. They are notified after the server is unlocked.
pub(super) type Losses = Vec<(Arc<dyn Holder>, Loss)>;

/// The object tables and their ledger.
#[derive(Debug)]
pub(super) struct EmbeddedServer {
    ledger: Ledger,
    now: Now,
    version: u128,
    uids: u64,
    limits: BTreeMap<LimitKey, LimitObject>,
    /// Boxed, because the map moves its entries.
    claims: BTreeMap<Uid, Box<StoredClaim>>,
    /// Index by name of all claims except those of in-process holders.
    names: HashMap<String, Uid>,
    /// Number of claims with an in-process holder, which the server renews.
    in_process_holders: usize,
    renew_at: Tick,
    pub(super) sessions: Sessions,
    /// Notifies the watches of a held lock. An entry is removed at the first write after its last watch.
    status_watches: BTreeMap<LimitKey, watch::Sender<()>>,
    losses: Losses,
    /// Number of pending claims.
    pending: usize,
    /// The most recently parsed request.
    pub(super) parse_cache: Option<ParseCache>,
    /// The deadline for applying deferred effects, if there are any.
    flush_at: Option<Tick>,
    per_minute: PerMinuteLimits,
}

impl EmbeddedServer {
    pub(super) fn new(now: Now) -> Self {
        let mut ledger = Ledger::new(Options {
            process: "embedded".into(),
            events: false,
            spares_etcd: false,
            memory: MemoryBounds::NONE,
            claims: ClaimOptions {
                ended: FINISHED_RETENTION,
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
            claims: BTreeMap::new(),
            names: HashMap::new(),
            in_process_holders: 0,
            renew_at: now.tick.after(RENEW_INTERVAL),
            sessions: Sessions::default(),
            status_watches: BTreeMap::new(),
            losses: Vec::new(),
            pending: 0,
            parse_cache: None,
            flush_at: None,
            per_minute: PerMinuteLimits::default(),
        }
    }

    /// Subscribes to the writes of a lock's status.
    pub(super) fn subscribe_to_status(&mut self, lock: LimitKey) -> watch::Receiver<()> {
        self.status_watches.entry(lock).or_default().subscribe()
    }

    /// Advances the clock. The claims of in-process holders are renewed before the ledger decides
    /// anything else, so they last as long as the process.
    pub(super) fn advance(&mut self, now: Now) {
        self.now.tick = self.now.tick.max(now.tick);
        self.now.server = self.now.server.max(now.server);

        if self.now.tick < self.renew_at {
            return;
        }
        self.renew_at = self.now.tick.after(RENEW_INTERVAL);
        if self.in_process_holders == 0 {
            return;
        }

        for stored in self.claims.values_mut() {
            if stored.holder.is_some()
                && let Some(claim) = &mut stored.view.claim
                && claim.phase == ClaimPhase::Granted
            {
                claim.seq = claim.seq.saturating_add(1);
                stored.spec.renew.seq = stored.spec.renew.seq.saturating_add(1);
                self.version = self.version.saturating_add(1);
                stored.view.version = Version(self.version);
                let seen = Command::RequestSeen(Box::new(stored.view.clone()));
                self.ledger.handle(self.now, seen);
            }
        }
    }

    /// Returns when [`Self::tick`] is next due.
    pub(super) fn deadline(&self) -> Option<Tick> {
        let renew = (self.in_process_holders > 0).then_some(self.renew_at);
        [self.ledger.poll_deadline(), renew, self.flush_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Fires the ledger's timers and applies the effects.
    pub(super) fn tick(&mut self) {
        self.ledger.handle(self.now, Command::Tick);
        self.flush();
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

        let spec = serving_the_client(&key, spec);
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

        object.spec = Parsed::Read(serving_the_client(key, spec));
        object.generation = object.generation.saturating_add(1);
        object.version = version;

        let seen = Command::LimitSeen(Box::new(object.clone()));
        self.ledger.handle(self.now, seen);
        true
    }

    // Claims.

    pub(super) fn stored(&self, uid: &Uid) -> Option<&StoredClaim> {
        self.claims.get(uid).map(|stored| &**stored)
    }

    /// Returns why a claim is pending, if it is. A controller would write this to the claim's
    /// status.
    pub(super) fn pending_status(&self, stored: &StoredClaim) -> Option<RequestStatus> {
        if stored.phase() != ClaimPhase::Pending {
            return None;
        }
        self.ledger.request_status(&stored.view.uid, |_| true)
    }

    /// Returns the queue position of a pending claim, or the last one of a claim that was refused.
    pub(super) fn ahead(&self, stored: &StoredClaim) -> Option<u32> {
        match stored.phase() {
            ClaimPhase::Pending => self.ledger.ahead(&stored.view.uid),
            _ => stored.ahead,
        }
    }

    pub(super) fn claim_by_name(&self, name: &str) -> Option<&StoredClaim> {
        self.stored(self.names.get(name)?)
    }

    /// Adds a new claim.
    pub(super) fn insert(&mut self, mut stored: Box<StoredClaim>) {
        stored.view.version = self.next_version();
        self.in_process_holders = self
            .in_process_holders
            .saturating_add(usize::from(stored.holder.is_some()));
        self.pending = self.pending.saturating_add(1);

        let view = Box::new(stored.view.clone());
        if stored.holder.is_none() {
            self.names.insert(view.name.to_string(), view.uid.clone());
        }
        self.claims.insert(view.uid.clone(), stored);
        self.ledger.handle(self.now, Command::RequestSeen(view));
    }

    /// Updates a claim's spec and delivers the change to the ledger.
    pub(super) fn write(&mut self, uid: &Uid, change: impl FnOnce(&mut StoredClaim)) {
        let version = self.next_version();
        let Some(stored) = self.claims.get_mut(uid) else {
            return;
        };

        change(stored);
        stored.sync_view();
        stored.view.version = version;

        let view = stored.view.clone();
        self.sessions.record_change(stored);
        self.ledger
            .handle(self.now, Command::RequestSeen(Box::new(view)));
    }

    /// Stops renewing a claim and indexes it by name, so that its next holder can find and renew
    /// it.
    pub(super) fn detach(&mut self, uid: &Uid) {
        let Some(stored) = self.claims.get_mut(uid) else {
            return;
        };
        if stored.holder.take().is_none() {
            return;
        }

        self.in_process_holders = self.in_process_holders.saturating_sub(1);
        let name = stored.view.name.to_string();
        self.names.insert(name, uid.clone());

        // Restart the lease.
        self.write(uid, |stored| {
            stored.spec.renew.seq = stored.spec.renew.seq.saturating_add(1)
        });
    }

    /// Releases the claim of an in-process holder. No caller will read the claim again, so it is
    /// deleted without waiting for the ledger to request that.
    pub(super) fn release(&mut self, uid: &Uid) {
        let version = self.next_version();
        let Some(mut stored) = self.remove(uid) else {
            return;
        };

        stored.spec.release = true;
        stored.sync_view();
        stored.view.version = version;
        let seen = Command::RequestSeen(Box::new(stored.view));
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
        let Some(mut stored) = self.remove(uid) else {
            return;
        };

        stored.view.version = version;
        self.ledger
            .handle(self.now, Command::RequestVanished(Box::new(stored.view)));
    }

    fn remove(&mut self, uid: &Uid) -> Option<Box<StoredClaim>> {
        let stored = self.claims.remove(uid)?;
        let was_pending = stored.phase() == ClaimPhase::Pending;
        self.pending = self.pending.saturating_sub(usize::from(was_pending));
        self.in_process_holders = self
            .in_process_holders
            .saturating_sub(usize::from(stored.holder.is_some()));

        if self.names.get(stored.view.name.as_str()) == Some(uid) {
            self.names.remove(stored.view.name.as_str());
        }
        self.sessions.record_change(&stored);
        Some(stored)
    }
}

/// Returns the ledger's key for a limit or lock.
pub(super) fn limit_key(kind: LimitKind, namespace: &str, object_name: &str) -> LimitKey {
    LimitKey::new(kind, namespace.into(), object_name.into())
}

/// Lets a limit of another namespace serve the only namespace that has claims.
fn serving_the_client(key: &LimitKey, spec: LimitSpec) -> LimitSpec {
    if key.namespace.as_str() == NAMESPACE {
        return spec;
    }
    LimitSpec {
        admits: Admits::All,
        ..spec
    }
}
