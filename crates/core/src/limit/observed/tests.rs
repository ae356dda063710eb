//! Explores every interleaving of the watch, lists, reads and writes with a server on which one name
//! has two incarnations. Expectations come only from the server's [`HISTORY`].

use std::collections::{BTreeSet, VecDeque};

use super::{Observation, Observed, Revision, State, Ticket, Verdict};
use crate::data::{LimitObject, Tick, Version};
use crate::server::created;
use crate::testing::limit_spec;
use crate::testing::server::limit;

/// The UID that exists at each resource version.
const HISTORY: [Option<&str>; 7] = [None, Some("a"), Some("a"), None, Some("b"), Some("b"), None];
const NOW: Tick = Tick(1);

fn object(uid: &str, version: usize) -> LimitObject {
    let version = Version(version as u128);
    created(limit("gpu"), uid.into(), version, limit_spec(1))
}

fn stored_at(version: usize) -> Option<LimitObject> {
    HISTORY[version].map(|uid| object(uid, version))
}

/// Returns the version at which the incarnation that exists at `version` is deleted.
fn deletion_of(version: usize) -> usize {
    (version..).find(|it| HISTORY[*it].is_none()).unwrap()
}

impl Observed {
    /// Returns the state after the watch has delivered `object`.
    pub(in crate::limit) fn of(object: LimitObject) -> Self {
        Self {
            state: State::Present(object),
            ..Self::default()
        }
    }
}

/// A request in flight.
#[derive(Clone, Copy, Debug)]
struct Call {
    ticket: Ticket,
    /// The version at which the server executed the request, once it has.
    executed_at: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    /// Another client makes the next change.
    Change,
    DeliverEvent,
    StartRead,
    ExecuteRead,
    FinishRead,
    /// The controller makes the next change. A deletion is conditional on the cached version.
    Write,
    FinishWrite,
    /// The watch restarts with a list.
    List,
    FinishList,
    Audit,
    /// The ledger drops the entry of an unused name.
    Forget,
    /// The read in flight gets a 404 although the object may exist.
    Wrong404,
    /// The server returns to this version, which closes all connections.
    Restore(usize),
}

const STEPS: [Step; 16] = [
    Step::Change,
    Step::DeliverEvent,
    Step::StartRead,
    Step::ExecuteRead,
    Step::FinishRead,
    Step::Write,
    Step::FinishWrite,
    Step::List,
    Step::FinishList,
    Step::Audit,
    Step::Forget,
    Step::Wrong404,
    Step::Restore(0),
    Step::Restore(1),
    Step::Restore(3),
    Step::Restore(4),
];

#[derive(Clone, Debug, Default)]
struct World {
    observed: Observed,
    is_disputed: bool,
    server: usize,
    /// The version up to which the watch has delivered events.
    watch: usize,
    read: Option<Call>,
    write: Option<Call>,
    /// The version of the list in flight.
    list: Option<usize>,
    /// The highest version that was cached, or at which a cached object was deleted.
    reached: usize,
    has_fault: bool,
    is_restored: bool,
}

impl World {
    /// Takes a step. Returns `None` if it is not possible now.
    fn step(&mut self, step: Step) -> Option<()> {
        let ticket = self.observed.ticket();
        match step {
            Step::Change => self.change()?,
            Step::DeliverEvent => self.deliver_event()?,
            Step::StartRead if self.read.is_none() => {
                self.is_disputed = false;
                self.read = Some(Call {
                    ticket,
                    executed_at: None,
                });
            }
            Step::ExecuteRead => {
                self.read.as_mut()?.executed_at.get_or_insert(self.server);
            }
            Step::FinishRead => {
                let read = self.read.take()?;
                self.observe(match stored_at(read.executed_at?) {
                    Some(object) => Observation::Read(read.ticket, object),
                    None => Observation::Absent(read.ticket),
                });
            }
            Step::Write if self.write.is_none() => self.write()?,
            Step::FinishWrite => {
                let write = self.write.take()?;
                let written = stored_at(write.executed_at?);
                self.observe(
                    written.map_or(Observation::Absent(write.ticket), Observation::Written),
                );
            }
            Step::List if self.list.is_none() => self.list = Some(self.server),
            Step::FinishList => {
                self.watch = self.list.take()?;
                self.observe(
                    stored_at(self.watch).map_or(Observation::Omitted, Observation::Listed),
                );
            }
            Step::Audit if self.list.is_none() && self.watch == self.server => {
                self.observe(
                    HISTORY[self.watch].map_or(Observation::Omitted, |_| Observation::Audited),
                );
            }
            Step::Forget if self.is_unused() => self.observed = Observed::default(),
            Step::Wrong404 if !self.is_restored => {
                let read = self.read.take()?;
                self.has_fault = true;
                self.observe(Observation::Absent(read.ticket));
            }
            Step::Restore(version) if version < self.server && !self.has_fault => {
                self.restore(version);
            }
            _ => return None,
        }
        Some(())
    }

    fn change(&mut self) -> Option<()> {
        // A restored server would not reuse a UID, so the history ends there.
        if self.is_restored || self.server + 1 == HISTORY.len() {
            return None;
        }
        self.server += 1;
        Some(())
    }

    fn write(&mut self) -> Option<()> {
        let is_current = self.observed.object() == stored_at(self.server).as_ref();
        self.change()?;
        if HISTORY[self.server].is_none() && !is_current {
            return None;
        }
        self.write = Some(Call {
            ticket: self.observed.ticket(),
            executed_at: Some(self.server),
        });
        Some(())
    }

    fn deliver_event(&mut self) -> Option<()> {
        if self.list.is_some() || self.watch == self.server {
            return None;
        }
        let previous = HISTORY[self.watch];
        self.watch += 1;
        self.observe(match stored_at(self.watch) {
            Some(object) => Observation::Event(object),
            None => Observation::DeletionEvent(Revision::of(&object(previous?, self.watch))),
        });
        Some(())
    }

    fn restore(&mut self, version: usize) {
        self.is_restored = true;
        self.has_fault = true;
        self.server = version;
        self.list = Some(version);
        self.read = None;
        self.write = None;
    }

    fn is_unused(&self) -> bool {
        let is_idle = self.read.is_none() && self.write.is_none() && !self.is_disputed;
        is_idle && self.observed.can_forget()
    }

    /// Applies an observation as the ledger does, and checks that the cache never goes backwards.
    fn observe(&mut self, observation: Observation) {
        match self.observed.observe(observation, NOW) {
            Verdict::Ignore => {}
            Verdict::ReadAgain => self.is_disputed = true,
            Verdict::Update(update) => {
                let version = update.object().version.0 as usize;
                assert!(self.has_fault || version > self.reached, "went backwards");
                self.reached = version;
                self.observed.update(update);
            }
            Verdict::Delete(deletion) => {
                let cached = self.observed.object().unwrap();
                self.reached = deletion_of(cached.version.0 as usize);
                assert!(
                    self.has_fault || self.reached <= self.server,
                    "still exists"
                );
                self.observed.delete(deletion);
            }
            Verdict::Restore(deletion, update) => {
                assert!(self.is_restored, "no backup was restored");
                self.observed.delete(deletion);
                self.observed.update(update);
            }
        }
    }

    /// Completes the requests in flight, lets the watch catch up, and decides all disputes.
    fn drain(&mut self) {
        self.step(Step::FinishList);
        while self.step(Step::DeliverEvent).is_some() {}
        self.step(Step::FinishWrite);
        self.finish_read();
        if self.is_disputed {
            self.step(Step::StartRead);
            self.finish_read();
        }
        assert!(!self.is_disputed, "a fresh read must decide");
    }

    fn finish_read(&mut self) {
        self.step(Step::ExecuteRead);
        self.step(Step::FinishRead);
    }

    /// Checks that the cache ends up equal to the server, and retains nothing of a deleted name.
    /// Only a wrong 404 may need an audit.
    fn assert_converges(mut self) {
        self.drain();
        if self.has_fault && !self.is_restored {
            self.step(Step::Audit);
        } else {
            // The timer of an unwatched creation or deletion fires.
            self.is_disputed = self.observed.unwatched_since().is_some();
        }
        self.drain();
        let stored = stored_at(self.server);
        assert_eq!(self.observed.object(), stored.as_ref(), "did not converge");

        self.step(Step::Audit);
        self.step(Step::Audit);
        assert_eq!(self.is_unused(), stored.is_none(), "leaked");
    }

    /// Returns a value that is equal for worlds that behave alike.
    fn fingerprint(&self) -> Fingerprint {
        let observed = &self.observed;
        let cached = match &observed.state {
            State::Unknown => Cached::Unknown,
            State::Present(_) => Cached::Present,
            State::Deleted { last, was_omitted } => Cached::Deleted {
                was_omitted: *was_omitted,
                is_first_incarnation: last.uid.as_str() == "a",
            },
        };
        let progress = |call: Call| CallProgress {
            executed_at: call.executed_at,
            is_current: call.ticket.changes == observed.changes,
        };
        Fingerprint {
            cached,
            cached_version: observed.ticket().version,
            is_unwatched: observed.unwatched_since.is_some(),
            is_disputed: self.is_disputed,
            server: self.server,
            watch: self.watch,
            read: self.read.map(progress),
            version_before_read: self.read.and_then(|call| call.ticket.version),
            write: self.write.map(progress),
            list: self.list,
            reached_without_fault: (!self.has_fault).then_some(self.reached),
            is_restored: self.is_restored,
        }
    }
}

/// The part of a [`World`] that determines its behaviour.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Fingerprint {
    cached: Cached,
    cached_version: Option<Version>,
    is_unwatched: bool,
    is_disputed: bool,
    server: usize,
    watch: usize,
    read: Option<CallProgress>,
    version_before_read: Option<Version>,
    write: Option<CallProgress>,
    list: Option<usize>,
    reached_without_fault: Option<usize>,
    is_restored: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Cached {
    Unknown,
    Present,
    Deleted {
        was_omitted: bool,
        is_first_incarnation: bool,
    },
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CallProgress {
    executed_at: Option<usize>,
    /// Whether the cache is unchanged since the call started.
    is_current: bool,
}

/// The steps that led to the world being checked, printed if a check fails.
struct Trace(Vec<Step>);

impl Drop for Trace {
    #[expect(clippy::disallowed_macros, reason = "only a failed test prints")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("steps: {:?}", self.0);
        }
    }
}

#[test]
fn short_interleavings_move_forwards_and_converge() {
    explore(7);
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn every_interleaving_moves_forwards_and_converges() {
    explore(usize::MAX);
}

/// Visits every world that is reachable in `max_steps`, shortest paths first. A path has either one
/// restore, or any number of wrong 404s.
fn explore(max_steps: usize) {
    let mut visited = BTreeSet::new();
    let mut pending = VecDeque::from([(World::default(), Vec::new())]);
    let mut taken = Vec::new();
    while let Some((world, steps)) = pending.pop_front() {
        let mut trace = Trace(steps);
        world.clone().assert_converges();
        if trace.0.len() == max_steps {
            continue;
        }

        for step in &STEPS {
            let mut next = world.clone();
            trace.0.push(*step);
            if next.step(*step).is_some() && visited.insert(next.fingerprint()) {
                pending.push_back((next, trace.0.clone()));
                if !taken.contains(step) {
                    taken.push(*step);
                }
            }
            trace.0.pop();
        }
    }
    assert_eq!(taken.len(), STEPS.len(), "{taken:?}");
}

/// Returns a world in which the controller has deleted the first incarnation, ahead of the watch.
fn after_deletion() -> World {
    let mut world = World::default();
    for _ in 0..3 {
        world.step(Step::Write).unwrap();
        world.step(Step::FinishWrite).unwrap();
    }
    assert_eq!(world.observed.object(), None);
    world
}

#[test]
fn lagging_watch_costs_no_read() {
    let mut world = after_deletion();
    while world.step(Step::DeliverEvent).is_some() {}
    assert!(world.is_unused());
}

#[test]
fn object_that_a_finalizer_retains_is_read_again() {
    let mut world = after_deletion();
    let mut retained = object("a", 3);
    retained.deleting = true;

    world.observe(Observation::Event(retained.clone()));
    assert!(world.is_disputed);
    let read = Observation::Read(world.observed.ticket(), retained);

    assert!(matches!(
        world.observed.observe(read, NOW),
        Verdict::Update(_)
    ));
}

#[test]
fn creation_with_a_reused_version_is_read_again() {
    let mut world = after_deletion();
    world.restore(0);

    world.observe(Observation::Event(object("c", 1)));
    assert!(world.is_disputed);
    world.observe(Observation::Read(world.observed.ticket(), object("c", 1)));

    assert_eq!(world.observed.object(), Some(&object("c", 1)));
}

#[test]
fn other_contents_for_the_cached_version_reveal_a_restore() {
    let mut world = World::default();
    world.observe(Observation::Event(object("a", 1)));
    let mut other = object("a", 1);
    other.generation += 1;

    world.observe(Observation::Listed(other.clone()));
    assert!(world.is_disputed);
    let read = Observation::Read(world.observed.ticket(), other);

    assert!(matches!(
        world.observed.observe(read, NOW),
        Verdict::Restore(..)
    ));
}

#[test]
fn deletion_of_a_later_incarnation_reveals_lost_events() {
    let mut world = World::default();
    world.observe(Observation::Event(object("a", 1)));

    world.observe(Observation::DeletionEvent(Revision::of(&object("b", 6))));

    assert!(world.is_disputed);
}
