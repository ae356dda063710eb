//! Livelock protection: suspends an object that is reconciled repeatedly in one pass without making
//! progress.
//!
//! A pass finishes when the work queue is empty. A rule that enqueues an object every time it
//! reconciles it would prevent that and starve all other objects. Long passes therefore count
//! reconciles per object. An object that exceeds its bound is suspended for a minute, with a cause
//! that names the bug, and then retried. The pass continues with the other objects.
//!
//! Such a loop is always a bug in the ledger, never the object's fault. While an object is
//! suspended, holders keep their slots, and nothing is granted to it or by it. Tested in
//! `ledger/tests/loop_guard.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Ledger;
use super::data::bounds::{ENDLESS_ASIDE, LOOKS_UNCOUNTED, POOL_LOOKS_MAX, REQUEST_LOOKS_MAX};
use super::data::{LimitKey, Tick, Uid};
use super::messages::Cause;
use super::queue::Place;
use super::request::Stage;
use super::timers::Timer;

/// The object being reconciled.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Looked {
    Request(Uid),
    Limit(LimitKey),
}

/// Reconcile counts for the current pass, and the set of suspended objects.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Looks {
    total: usize,
    /// Reconciles per object. Short passes are not counted.
    counted: BTreeMap<Looked, usize>,
    /// Suspended objects, and when each suspension expires.
    aside: BTreeMap<Looked, Tick>,
}

impl Looks {
    /// Resets the counts once the work queue is empty.
    pub(super) fn end_pass(&mut self) {
        self.total = 0;
        self.counted.clear();
    }
}

impl Ledger {
    /// Returns `false` if the object is suspended or has been reconciled too often in this pass.
    pub(super) fn may_look(&mut self, at: impl FnOnce() -> Looked) -> bool {
        self.looks.total = self.looks.total.saturating_add(1);
        if self.looks.total <= LOOKS_UNCOUNTED && self.looks.aside.is_empty() {
            return true;
        }
        let object = at();
        match self.looks.aside.get(&object) {
            Some(until) if *until > self.context.now.tick => return false,
            Some(_) => self.take_back(&object),
            None => {}
        }
        let looks = self.looks.counted.entry(object.clone()).or_default();
        *looks = looks.saturating_add(1);
        let most = match object {
            Looked::Request(_) => REQUEST_LOOKS_MAX,
            Looked::Limit(_) => POOL_LOOKS_MAX,
        };
        if *looks <= most {
            return true;
        }
        self.put_aside(object);
        false
    }

    fn put_aside(&mut self, object: Looked) {
        let until = self.context.now.tick.after(ENDLESS_ASIDE);
        let name: Arc<str> = match &object {
            Looked::Request(uid) => {
                self.work.wake(until, Timer::Request(uid.clone()));
                self.leave_queue(uid);
                let view = self.requests.get(uid).map(|request| request.view());
                let name = view.map(|view| format!("{}/{}", view.namespace, view.name));
                format!("{} ({uid})", name.unwrap_or_default()).into()
            }
            Looked::Limit(key) => {
                self.work.wake(until, Timer::Limit(key.clone()));
                if let Some(limit) = self.context.limits.get_mut(key) {
                    limit.set_endless(true);
                }
                self.tell_quarantine(key);
                key.to_string().into()
            }
        };
        self.stats.endless.push(name);
        self.looks.aside.insert(object, until);
    }

    /// Makes a waiting request ineligible, so that the next queue pass skips it. Requests in other
    /// phases are left unchanged.
    fn leave_queue(&mut self, uid: &Uid) {
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        if request.stage() == Stage::Waiting {
            let place = match request.place().shape() {
                Some(shape) => Place::Ineligible(shape, Cause::Endless),
                None => Place::Unresolvable(Cause::Endless),
            };
            self.move_in_queue(uid, place);
        }
    }

    fn take_back(&mut self, object: &Looked) {
        self.looks.aside.remove(object);
        if let Looked::Limit(key) = object
            && let Some(limit) = self.context.limits.get_mut(key)
        {
            limit.set_endless(false);
            self.tell_quarantine(key);
            self.work.limit(key);
            self.look_at_requests_of(key);
        }
    }
}
