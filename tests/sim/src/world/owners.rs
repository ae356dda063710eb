//! Simulated operators and owners of limits and locks.
//!
//! They resize, delete, re-create, replace and quarantine limits, switch modes, occupy the names of
//! derived limits, and release holders manually.

use std::collections::BTreeMap;

use sluice::api::names;
use sluice::ledger::testing::lock;
use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::{
    Admits, Decay, FamilySpec, LOCK_UNITS, LimitKey, LimitKind, LimitSpec, Mode, Operator, Order,
    ReleasePolicy, Requirement, Sharing, Span, Uid,
};

use super::{World, abroad, home};

/// A limit with defaults for everything but its slots.
pub(crate) fn plain(slots: u64) -> LimitSpec {
    LimitSpec {
        order: Order::Backfill {
            reserve_after: Span::seconds(20),
        },
        ..LimitSpec::new(slots)
    }
}

/// The decay with which so many slots come back in so many seconds.
fn decay(slots: u32, seconds: u64) -> Option<Decay> {
    let period = Span::seconds(seconds);
    Some(Decay { slots, period })
}

/// All limits and locks of the world, as they are at the beginning and again at the end.
pub(super) fn furniture() -> Vec<(LimitKey, LimitSpec)> {
    let with = |slots, edit: fn(&mut LimitSpec)| {
        let mut spec = plain(slots);
        edit(&mut spec);
        spec
    };
    let abroad = |name: &str| LimitKey::new(LimitKind::Limit, abroad(), name.into());
    vec![
        (limit("gpu"), plain(2)),
        (
            limit("db"),
            with(1, |it| {
                it.lease = Some(Span::seconds(20));
                it.lock_delay = Span::seconds(4);
            }),
        ),
        (limit("net"), plain(3)),
        (limit("api"), with(4, |it| it.decay = decay(1, 2))),
        (limit("trickle"), with(2, |it| it.decay = decay(3, 10))),
        (limit("strict"), with(2, |it| it.order = Order::Strict)),
        (
            limit("fam"),
            with(1, |it| {
                it.family = Some(FamilySpec {
                    label: names::WORKER.into(),
                    overrides: [("w2".into(), 2)].into(),
                    workers_max: 2,
                    idle: Span::seconds(15),
                });
            }),
        ),
        (
            limit("proof"),
            with(2, |it| it.release = ReleasePolicy::Confirmed),
        ),
        (
            abroad("wide"),
            with(3, |it| {
                it.admits = Admits::All;
                it.namespace_max = Some(2);
                it.sharing = Sharing::Fair;
            }),
        ),
        (
            abroad("teams"),
            with(2, |it| {
                it.admits = Admits::Selector(vec![Requirement {
                    label: "team".into(),
                    operator: Operator::Exists,
                }]);
            }),
        ),
        (lock("deploy"), plain(LOCK_UNITS)),
        (
            lock("schema"),
            with(LOCK_UNITS, |it| it.idle = Some(Span::seconds(20))),
        ),
    ]
}

impl World {
    fn some_limit(&mut self) -> Option<LimitKey> {
        let keys: Vec<LimitKey> = furniture().into_iter().map(|it| it.0).collect();
        self.rng.pick(&keys).cloned()
    }

    pub(super) fn resize(&mut self) {
        let slots = self.rng.roll(5);
        if let Some(key) = self.some_limit().filter(|key| key.kind == LimitKind::Limit) {
            self.server.edit_spec(&key, |spec| spec.capacity = slots);
            self.reach("people: resized a limit");
        }
    }

    /// People at their desks use some slots, and report that.
    pub(super) fn report_outside(&mut self) {
        let units = self.rng.roll(5);
        if let Some(key) = self.some_limit() {
            self.server.report(&key, Some(units).filter(|it| *it < 4));
            self.reach("people: reported uses outside Sluice");
        }
    }

    /// Makes slots of a limit come back faster, slower, or not at all.
    pub(super) fn change_decay(&mut self) {
        let key = limit(self.rng.one_of(&["api", "trickle"]));
        let slots = u32::try_from(self.rng.between(1, 4)).unwrap_or(1);
        let seconds = self.rng.between(1, 12);
        let none = self.rng.one_in(4);
        self.server.edit_spec(&key, |spec| {
            spec.decay = decay(slots, seconds).filter(|_| !none);
        });
        self.reach("people: changed a decay");
    }

    pub(super) fn flip_mode(&mut self) {
        let modes = [Mode::Active, Mode::Active, Mode::Paused, Mode::Disabled];
        let mode = self.rng.one_of(&modes);
        if let Some(key) = self.some_limit() {
            let is_accepted = self.server.edit_spec(&key, |spec| spec.mode = mode);
            self.reach(if is_accepted {
                "people: changed a mode"
            } else {
                "names: the server rejected a spec"
            });
        }
    }

    pub(super) fn delete_limit(&mut self) {
        if let Some(key) = self.some_limit()
            && self.server.delete_limit(&key)
        {
            self.reach("people: deleted a limit or lock");
            if self.rng.one_in(2) {
                self.create_limits();
            }
        }
    }

    pub(super) fn create_limits(&mut self) {
        for (key, spec) in self.manifests() {
            if self.server.create_limit(&key, spec) {
                self.reach("people: re-created a limit or lock");
            }
        }
    }

    /// Replaces a whole object, as `kubectl replace` does. The server keeps the status.
    pub(super) fn replace_limit(&mut self) {
        let all = self.manifests();
        if let Some((key, fresh)) = self.rng.pick(&all).cloned() {
            self.server.edit_spec(&key, |spec| *spec = fresh);
            self.reach("people: replaced a limit or lock");
        }
    }

    pub(super) fn touch(&mut self) {
        if let Some(key) = self.some_limit() {
            for _ in 0..self.rng.between(1, 4) {
                self.server.touch_limit(&key, []);
            }
            self.reach("people: touched a limit or lock");
        }
    }

    /// An operator releases a holder by hand, whether it is gone or still runs.
    pub(super) fn release_by_word(&mut self) {
        let Some(key) = self.some_limit() else { return };
        let Some(limit) = self.server.limit(&key) else {
            return;
        };
        let holders: Vec<Uid> = entries(limit).map(|lease| lease.uid.clone()).collect();
        if let Some(uid) = self.rng.pick(&holders).cloned() {
            self.server.touch_limit(&key, [uid]);
            self.reach("people: an operator released a holder");
        }
    }

    pub(super) fn change_namespace(&mut self) {
        let labels = if self.rng.one_in(2) {
            BTreeMap::new()
        } else {
            BTreeMap::from([("team".into(), "a".into())])
        };
        self.server.set_namespace(&home(), labels);
        self.reach("people: changed labels of a namespace");
    }

    pub(super) fn meddle_with_family(&mut self) {
        let child = limit("fam").child(&format!("w{}", 1 + self.rng.roll(3)).as_str().into());
        if self.server.limit(&child).is_none() {
            if self.rng.one_in(4) {
                self.server.create_limit(&child, plain(1));
                self.reach("people: took the name of a derived limit");
            }
        } else if self.rng.one_in(2) {
            self.server.edit_spec(&child, |spec| spec.capacity = 3);
            self.reach("people: edited a derived limit");
        } else {
            self.server.delete_limit(&child);
            self.reach("people: deleted a derived limit");
        }
    }

    /// An operator sets a limit or lock aside, or brings it back.
    pub(super) fn quarantine(&mut self) {
        let Some(key) = self.some_limit() else { return };
        let Some(limit) = self.server.limit(&key) else {
            return;
        };
        let is_aside = limit.set_aside.is_some();
        self.server.set_quarantine(&key, !is_aside);
        self.reach(if is_aside {
            "people: ended a quarantine"
        } else {
            "people: set a limit or lock aside"
        });
    }
}
