//! Simulated operators and owners of limits and locks.
//!
//! They resize, delete, re-create, replace and quarantine limits, switch modes, occupy the names of
//! derived limits, and release holders manually.

use std::collections::BTreeMap;

use sluice::api::names;
use sluice::ledger::testing::lock;
use sluice::ledger::testing::server::{entries, limit};
use sluice::ledger::testing::set_worker_paused;
use sluice::ledger::{
    Admits, Decay, FamilySpec, LOCK_SLOTS, LimitKey, LimitKind, LimitSpec, Mode, NamespaceShare,
    Operator, Order, ReleasePolicy, Requirement, Sharing, Span, Uid,
};

use super::{Simulation, main_namespace, other_namespace};

/// A limit with defaults for everything but its slots.
pub(crate) fn plain(slots: u64) -> LimitSpec {
    LimitSpec {
        order: Order::Backfill {
            reserve_after: Span::seconds(20),
        },
        ..LimitSpec::new(slots)
    }
}

/// Returns a decay that refills `slots` every `seconds`.
fn decay(slots: u32, seconds: u64) -> Option<Decay> {
    let period = Span::seconds(seconds);
    Some(Decay { slots, period })
}

/// Returns all limits and locks, as they are at the start and after healing.
pub(super) fn default_manifests() -> Vec<(LimitKey, LimitSpec)> {
    let with = |slots, edit: fn(&mut LimitSpec)| {
        let mut spec = plain(slots);
        edit(&mut spec);
        spec
    };

    let other_namespace =
        |name: &str| LimitKey::new(LimitKind::Limit, other_namespace(), name.into());
    vec![
        (limit("gpu"), plain(2)),
        (
            limit("db"),
            with(1, |spec| {
                spec.lease = Some(Span::seconds(20));
                spec.lock_delay = Span::seconds(4);
            }),
        ),
        (limit("net"), plain(3)),
        (limit("api"), with(4, |it| it.decay = decay(1, 2))),
        (limit("trickle"), with(2, |it| it.decay = decay(3, 10))),
        (limit("strict"), with(2, |it| it.order = Order::Strict)),
        (
            limit("fam"),
            with(1, |spec| {
                spec.family = Some(FamilySpec {
                    label: names::WORKER.into(),
                    overrides: [("w2".into(), 2)].into(),
                    paused: Default::default(),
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
            other_namespace("wide"),
            with(3, |spec| {
                spec.admits = Admits::All;
                spec.namespace_max = Some(2);
                spec.sharing = Sharing::Fair;
            }),
        ),
        (
            other_namespace("teams"),
            with(2, |spec| {
                spec.admits = Admits::Selector(vec![Requirement {
                    label: "team".into(),
                    operator: Operator::Exists,
                }]);
            }),
        ),
        (lock("deploy"), plain(LOCK_SLOTS)),
        (
            lock("schema"),
            with(LOCK_SLOTS, |it| it.idle = Some(Span::seconds(20))),
        ),
    ]
}

impl Simulation {
    fn random_limit(&mut self) -> Option<LimitKey> {
        let keys: Vec<LimitKey> = default_manifests().into_iter().map(|it| it.0).collect();
        self.rng.pick(&keys).cloned()
    }

    pub(super) fn resize(&mut self) {
        let slots = self.rng.roll(5);
        if let Some(key) = self
            .random_limit()
            .filter(|key| key.kind == LimitKind::Limit)
        {
            self.server.edit_spec(&key, |spec| spec.capacity = slots);
            self.reach("users: resized a limit");
        }
    }

    /// Gives one namespace its own weight and maximum, in the shared limit or in a family.
    pub(super) fn change_share(&mut self) {
        let key = if self.rng.one_in(3) {
            limit("fam")
        } else {
            LimitKey::new(LimitKind::Limit, other_namespace(), "wide".into())
        };
        let namespace = self.rng.one_of(&["ns", "other"]);
        let weight = self.rng.one_of(&[None, Some(2), Some(100)]);
        let max = self.rng.one_of(&[None, Some(1), Some(3)]);
        self.server.edit_spec(&key, |spec| {
            let weight = weight.filter(|_| spec.sharing == Sharing::Fair);
            let share = NamespaceShare { weight, max };
            spec.namespace_shares.insert(namespace.into(), share);
        });
        self.reach("users: changed a namespace's share");
    }

    /// Reports slots that are in use outside Sluice.
    pub(super) fn report_external_usage(&mut self) {
        let slots = self.rng.roll(5);
        if let Some(key) = self.random_limit() {
            self.server.report(&key, Some(slots).filter(|it| *it < 4));
            self.reach("users: reported usage outside Sluice");
        }
    }

    /// Changes or removes the refill rate of a limit.
    pub(super) fn change_decay(&mut self) {
        let key = limit(self.rng.one_of(&["api", "trickle"]));
        let slots = u32::try_from(self.rng.between(1, 4)).unwrap_or(1);
        let seconds = self.rng.between(1, 12);
        let none = self.rng.one_in(4);
        self.server.edit_spec(&key, |spec| {
            spec.decay = if none { None } else { decay(slots, seconds) };
        });
        self.reach("users: changed a decay");
    }

    pub(super) fn flip_mode(&mut self) {
        let modes = [Mode::Active, Mode::Active, Mode::Paused, Mode::Disabled];
        let mode = self.rng.one_of(&modes);
        if let Some(key) = self.random_limit() {
            let is_accepted = self.server.edit_spec(&key, |spec| spec.mode = mode);
            self.reach(if is_accepted {
                "users: changed a mode"
            } else {
                "names: the server rejected a spec"
            });
        }
    }

    pub(super) fn delete_limit(&mut self) {
        if let Some(key) = self.random_limit()
            && self.server.delete_limit(&key)
        {
            self.reach("users: deleted a limit or lock");
            if self.rng.one_in(2) {
                self.create_limits();
            }
        }
    }

    pub(super) fn create_limits(&mut self) {
        for (key, spec) in self.manifests() {
            if self.server.create_limit(&key, spec) {
                self.reach("users: re-created a limit or lock");
            }
        }
    }

    /// Replaces a whole object, as `kubectl replace` does. The server keeps the status.
    pub(super) fn replace_limit(&mut self) {
        let all = self.manifests();
        if let Some((key, fresh)) = self.rng.pick(&all).cloned() {
            self.server.edit_spec(&key, |spec| *spec = fresh);
            self.reach("users: replaced a limit or lock");
        }
    }

    pub(super) fn touch(&mut self) {
        if let Some(key) = self.random_limit() {
            for _ in 0..self.rng.between(1, 4) {
                self.server.touch_limit(&key, []);
            }
            self.reach("users: touched a limit or lock");
        }
    }

    /// An operator releases a holder manually, whether it is gone or still running.
    pub(super) fn release_manually(&mut self) {
        let Some(key) = self.random_limit() else {
            return;
        };
        let Some(limit) = self.server.limit(&key) else {
            return;
        };
        let holders: Vec<Uid> = entries(limit).map(|lease| lease.uid.clone()).collect();
        if let Some(uid) = self.rng.pick(&holders).cloned() {
            self.server.touch_limit(&key, [uid]);
            self.reach("users: an operator released a holder");
        }
    }

    pub(super) fn change_namespace(&mut self) {
        let labels = if self.rng.one_in(2) {
            BTreeMap::new()
        } else {
            BTreeMap::from([("team".into(), "a".into())])
        };
        self.server.set_namespace(&main_namespace(), labels);
        self.reach("users: changed namespace labels");
    }

    pub(super) fn edit_family(&mut self) {
        let child = limit("fam").child(&format!("w{}", 1 + self.rng.roll(3)).as_str().into());
        if self.server.limit(&child).is_none() {
            if self.rng.one_in(4) {
                self.server.create_limit(&child, plain(1));
                self.reach("users: took the name of a derived limit");
            }
        } else if self.rng.one_in(2) {
            self.server.edit_spec(&child, |spec| spec.capacity = 3);
            self.reach("users: edited a derived limit");
        } else {
            self.server.delete_limit(&child);
            self.reach("users: deleted a derived limit");
        }
    }

    /// Pauses or resumes one of the family's workers, which need not have a limit.
    pub(super) fn pause_worker(&mut self) {
        let worker = self.rng.one_of(&["w1", "w2", "w3"]);
        let reason = (!self.rng.one_in(3)).then_some("maintenance");
        self.server.edit_spec(&limit("fam"), |spec| {
            set_worker_paused(spec, worker, reason);
        });
        self.reach(match reason {
            Some(_) => "users: paused a worker",
            None => "users: resumed a worker",
        });
    }

    /// An operator quarantines a limit or lock, or lifts its quarantine.
    pub(super) fn quarantine(&mut self) {
        let Some(key) = self.random_limit() else {
            return;
        };
        let Some(limit) = self.server.limit(&key) else {
            return;
        };
        let is_quarantined = limit.quarantine.is_some();
        self.server.set_quarantine(&key, !is_quarantined);
        self.reach(if is_quarantined {
            "users: lifted a quarantine"
        } else {
            "users: quarantined a limit or lock"
        });
    }
}
