//! Each kind of limit in each state, with the holders and waiters that the manual promises for it.
//!
//! A limit has three slots, of which pod `a` takes two and pod `b` one. A lock is shared by both.
//! Then the state changes, and pod `w` requests a slot, or the lock exclusively. In a family, these
//! pods belong to worker `one`, and pod `c` holds a slot of worker `two`. A disabled limit is
//! disabled from the start.

use futures::future::join_all;
use serde_json::{Value, json};
use sluice::api::names;

use crate::support::{Fixture, TestNamespace};

/// A pod that requests a limit which does not exist, and that limit.
pub(super) const LOST_POD: &str = "lost";
pub(super) const MISSING_LIMIT: &str = "nowhere";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Plain,
    /// Worker `one` of the family.
    Worker,
    Family,
    Named,
    Rate,
    /// A limit whose pods `b` and `w` are in another namespace.
    Shared,
    Lock,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    Active,
    Paused,
    /// Set to zero slots.
    Drained,
    Disabled,
}

pub(super) const STATES: [State; 4] = [
    State::Active,
    State::Paused,
    State::Drained,
    State::Disabled,
];

#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) kind: Kind,
    pub(super) state: State,
}

impl Shape {
    /// Returns the name of the object that the user has created.
    pub(super) fn name(self) -> String {
        let kind = match self.kind {
            Kind::Worker => Kind::Family,
            other => other,
        };
        format!("{kind:?}-{:?}", self.state).to_lowercase()
    }

    /// Returns the key of that object on a command line.
    pub(super) fn owner_key(self) -> String {
        match self.kind {
            Kind::Lock => format!("lock/{}", self.name()),
            _ => self.name(),
        }
    }

    /// Returns the key on a command line.
    pub(super) fn key(self) -> String {
        match self.kind {
            Kind::Worker => format!("{}:one", self.name()),
            _ => self.owner_key(),
        }
    }

    pub(super) fn object_name(self) -> String {
        match self.kind {
            Kind::Worker => format!("{}--one", self.name()),
            _ => self.name(),
        }
    }

    pub(super) fn mode(self) -> &'static str {
        match self.state {
            State::Paused => "Paused",
            State::Disabled => "Disabled",
            State::Active | State::Drained => "Active",
        }
    }

    pub(super) fn pod(self, suffix: &str) -> String {
        format!("{}-{suffix}", self.name())
    }

    /// Returns the names of the holders, in alphabetical order.
    pub(super) fn holders(self) -> Vec<String> {
        let suffixes: &[&str] = match (self.kind, self.state) {
            (_, State::Disabled) | (Kind::Rate, _) => &[],
            (Kind::Family, _) => &["a", "b", "c"],
            _ => &["a", "b"],
        };
        suffixes.iter().map(|it| self.pod(it)).collect()
    }

    pub(super) fn waiters(self) -> Vec<String> {
        match self.state {
            State::Disabled => Vec::new(),
            _ => vec![self.pod("w")],
        }
    }

    pub(super) fn waiting(self) -> u64 {
        self.waiters().len().try_into().unwrap()
    }

    /// Returns the slots that are held, or the holders of a lock.
    pub(super) fn held(self) -> u64 {
        match (self.kind, self.state) {
            (_, State::Disabled) | (Kind::Rate, _) => 0,
            (Kind::Lock, _) => 2,
            (Kind::Family, _) => 4,
            _ => 3,
        }
    }

    /// Like [`Self::held`], including the slots that a rate limit has not refilled.
    pub(super) fn in_use(self) -> u64 {
        match (self.kind, self.state) {
            (Kind::Rate, State::Active | State::Paused | State::Drained) => 3,
            _ => self.held(),
        }
    }

    /// Returns the slots of the limit, or of all of its workers. A lock has none.
    pub(super) fn total_slots(self) -> u64 {
        match (self.kind, self.state) {
            (Kind::Lock, _) | (_, State::Drained) => 0,
            (Kind::Family, _) => 6,
            _ => 3,
        }
    }

    /// Returns the command that makes the limit or lock active.
    pub(super) fn resume_command(self, namespace: &str) -> String {
        format!("sluice resume {} -n {namespace}", self.owner_key())
    }

    /// Returns whether the manual allows this combination.
    fn exists(self) -> bool {
        !matches!(
            (self.kind, self.state),
            (Kind::Named, State::Disabled) | (Kind::Lock, State::Drained)
        )
    }

    fn spec(self) -> Value {
        let mut spec = match self.kind {
            Kind::Plain => json!({"slots": 3}),
            Kind::Family | Kind::Worker => json!({"slots": 3, "perWorker": {}}),
            Kind::Named => json!({"slots": 3, "slotNames": ["x", "y", "z"]}),
            Kind::Rate => json!({"slots": 3, "decay": {"slots": 1, "perSeconds": 86_400}}),
            Kind::Shared => json!({"slots": 3, "allowedNamespaces": {"from": "All"}}),
            Kind::Lock => json!({}),
        };
        if self.state == State::Disabled {
            spec["mode"] = "Disabled".into();
        }
        spec
    }

    async fn create(self, fixture: &Fixture) {
        let name = self.name();
        match self.kind {
            Kind::Worker => return,
            Kind::Lock => fixture.create_lock(&name, self.spec()).await,
            _ => fixture.create_limit(&name, self.spec()).await,
        }

        let mut holders = vec![("a", 2), ("b", 1)];
        if self.kind == Kind::Family {
            holders.push(("c", 1));
        }
        for (suffix, slots) in &holders {
            self.create_pod(fixture, suffix, *slots).await;
        }
        for (suffix, _) in &holders {
            let namespace = self.namespace_of(fixture, suffix);
            namespace.wait_for_granted(&self.pod(suffix)).await;
        }

        match (self.state, self.kind) {
            (State::Paused, Kind::Lock) => {
                fixture.edit_lock(&name, json!({"mode": "Paused"})).await
            }
            (State::Paused, _) => fixture.edit_limit(&name, json!({"mode": "Paused"})).await,
            (State::Drained, _) => fixture.edit_limit(&name, json!({"slots": 0})).await,
            (State::Active | State::Disabled, _) => {}
        }
        self.create_pod(fixture, "w", 1).await;
        if self.state == State::Disabled {
            let namespace = self.namespace_of(fixture, "w");
            namespace.wait_for_granted(&self.pod("w")).await;
        }
    }

    async fn create_pod(self, fixture: &Fixture, suffix: &str, slots: u32) {
        let name = self.name();
        let amount = format!("{}/{name}={slots}", fixture.namespace());
        let pod = self.namespace_of(fixture, suffix).pod(&self.pod(suffix));
        let pod = match (self.kind, suffix) {
            (Kind::Lock, "w") => pod.locks(&name),
            (Kind::Lock, _) => pod.locks(&format!("{name}:shared")),
            (Kind::Rate, _) => pod.annotation(names::RATE_LIMITS, &amount),
            (Kind::Family, "c") => pod.slots(&amount).worker("two"),
            (Kind::Family, _) => pod.slots(&amount).worker("one"),
            _ => pod.slots(&amount),
        };
        pod.create().await;
    }

    fn namespace_of<'a>(self, fixture: &'a Fixture, suffix: &str) -> &'a TestNamespace {
        let is_foreign = self.kind == Kind::Shared && suffix != "a";
        fixture.nth_namespace(usize::from(is_foreign))
    }
}

/// Creates all shapes, and a pod that names a missing limit.
pub(super) async fn build(fixture: &Fixture) -> Vec<Shape> {
    use Kind::{Family, Lock, Named, Plain, Rate, Shared, Worker};

    let mut shapes = Vec::new();
    for state in STATES {
        let kinds = [Plain, Worker, Family, Named, Rate, Shared, Lock];
        shapes.extend(kinds.map(|kind| Shape { kind, state }));
    }
    shapes.retain(|it| it.exists());

    fixture.pod(LOST_POD).slots(MISSING_LIMIT).create().await;
    join_all(shapes.iter().map(|it| it.create(fixture))).await;
    shapes
}
