//! The copies of one claim: each serves one acquisition at a time.
//!
//! All copies share the lease of the claim and its fencing tokens. A copy that is dropped is given back: the claim then says that
//! fewer acquisitions need it, and it is released with its last copy. Tested by `tests/it/sdk/reuse.rs`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::claim::Slots;
use crate::data::Belief;
use crate::hold::Hold;

/// One copy of what a claim was granted, which this program keeps.
#[derive(Debug)]
pub(crate) struct ReusedClaim {
    pool: Arc<str>,
    claim: Arc<Shared>,
    /// Its number among the copies.
    place: usize,
}

/// What the copies of a claim have in common.
#[derive(Debug)]
struct Shared {
    hold: Arc<Hold>,
    uid: String,
    /// The guard of the claim, which is released when this is dropped.
    slots: Slots,
    /// How many acquisitions have used it.
    used: AtomicU32,
    /// Copies that this program still has.
    copies: AtomicU32,
}

impl ReusedClaim {
    /// All copies of a claim that was granted.
    pub(super) fn all_of(pool: &Arc<str>, hold: Arc<Hold>, slots: Slots) -> Vec<Self> {
        let copies = hold.grant(|it| it.copies).max(1);
        let claim = Arc::new(Shared {
            uid: hold.uid(),
            hold,
            slots,
            used: AtomicU32::new(0),
            copies: AtomicU32::new(copies),
        });
        let places = (0..copies).filter_map(|place| usize::try_from(place).ok());
        let copy = |place| Self {
            pool: Arc::clone(pool),
            claim: Arc::clone(&claim),
            place,
        };
        places.map(copy).collect()
    }

    pub(super) fn pool(&self) -> &Arc<str> {
        &self.pool
    }

    /// The state of the claim's own guard.
    pub(super) fn hold(&self) -> &Arc<Hold> {
        &self.claim.hold
    }

    /// Returns the UID of the claim.
    pub(super) fn uid(&self) -> &str {
        &self.claim.uid
    }

    pub(super) fn place(&self) -> usize {
        self.place
    }

    /// How many copies of the claim the controller asks to have back.
    pub(super) fn surplus(&self) -> u32 {
        let copies = self.claim.copies.load(Ordering::Acquire);
        copies.saturating_sub(self.claim.hold.allowed())
    }

    /// Whether another acquisition may use this copy.
    pub(super) fn is_usable(&self) -> bool {
        let hold = &self.claim.hold;
        // Each copy may be about to begin another use.
        let copies = self.claim.copies.load(Ordering::Acquire);
        let used = self.claim.used.load(Ordering::Acquire);
        used.saturating_add(copies) <= hold.grant(|it| it.uses)
            && hold.belief() == Some(Belief::Held)
            && self.surplus() == 0
    }

    /// An acquisition uses it now. Returns how many uses of the claim are left after this one.
    pub(super) fn use_once(&self) -> u32 {
        let before = self.claim.used.fetch_add(1, Ordering::AcqRel);
        let used = before.saturating_add(1);
        self.claim.hold.grant(|it| it.uses).saturating_sub(used)
    }
}

impl Drop for ReusedClaim {
    fn drop(&mut self) {
        let before = self.claim.copies.fetch_sub(1, Ordering::AcqRel);
        if before > 1 {
            self.claim.slots.keep(before.saturating_sub(1));
        }
    }
}
