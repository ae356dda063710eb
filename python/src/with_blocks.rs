//! Registry of open blocks and acquired locks. An entry lasts until it is released, whatever the garbage collector does.
//!
//! An entry refers to no frame, task or generator, so it never keeps a suspended block alive. A block normally finds its
//! entry by the ID that `exit` assigns. `Lock.release()` and direct calls of `__exit__` have no ID, and search by caller.
//! Tested by `tests/test_blocks.py` and `tests/test_model.py`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::thread::ThreadId;

use pyo3::prelude::*;

use crate::cancel_on_loss::{Watch, current_task};
use crate::held::Held;
use crate::site::{caller_of, frame};
use crate::slots::Slots;
use crate::util::locked;
use crate::wait::{os_thread, this_thread};

/// One open block, or one `Lock.acquire()`.
pub(crate) struct Entry {
    pub(crate) slots: Py<Slots>,
    pub(crate) watch: Option<Arc<Watch>>,
    /// The request or lock that was entered. Kept alive so that its address is not reused.
    pub(crate) owner: Py<PyAny>,
    /// Address of the frame that runs the `with` statement, if there is one.
    pub(crate) frame: Option<usize>,
    /// The thread that entered.
    pub(crate) thread: ThreadId,
    /// The ID of the asyncio task that entered, if any.
    pub(crate) task: Option<usize>,
    /// The task or thread that entered, if others may release the entry.
    pub(crate) caller: Option<u64>,
    /// Whether an exit stack will release the entry by its ID. A release without an ID prefers other entries.
    pub(crate) is_reserved: bool,
    /// Whether the entry ends when its `__exit__` method is destroyed without being called.
    pub(crate) is_scoped: bool,
}

/// An index key for entries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Frame(usize),
    Owner {
        owner: usize,
        is_reserved: bool,
        caller: Option<u64>,
    },
}

struct Registry {
    entries: BTreeMap<u64, Entry>,
    index: BTreeSet<(Key, u64)>,
}

/// Never locked while Python code runs, so it is always unlocked at a fork. Dropping an entry can
/// run Python code.
static REGISTRY: Mutex<Registry> = Mutex::new(Registry {
    entries: BTreeMap::new(),
    index: BTreeSet::new(),
});

impl Entry {
    fn keys(&self) -> impl Iterator<Item = Key> + use<> {
        let owner = self.owner.as_ptr().addr();
        let is_reserved = self.is_reserved;
        let key = |caller| Key::Owner {
            owner,
            is_reserved,
            caller,
        };
        let keys = [
            self.frame.map(Key::Frame),
            self.caller.map(|_| key(None)),
            self.caller.map(|caller| key(Some(caller))),
        ];
        keys.into_iter().flatten()
    }
}

impl Registry {
    /// Returns the IDs under a key, oldest first.
    fn ids(&self, key: Key) -> impl DoubleEndedIterator<Item = u64> {
        self.index
            .range((key, 0)..=(key, u64::MAX))
            .map(|(_, id)| *id)
    }

    /// Removes the caller's newest entry, or else the oldest entry of any caller.
    fn remove_for(&mut self, owner: usize, caller: u64, is_reserved: bool) -> Option<Entry> {
        let key = |caller| Key::Owner {
            owner,
            is_reserved,
            caller,
        };
        let own = self.ids(key(Some(caller))).next_back();
        let id = own.or_else(|| self.ids(key(None)).next())?;
        self.remove_if(id, |_| true)
    }

    fn remove_if(&mut self, id: u64, is_wanted: impl FnOnce(&Entry) -> bool) -> Option<Entry> {
        self.entries.get(&id).filter(|entry| is_wanted(entry))?;
        let entry = self.entries.remove(&id)?;
        for key in entry.keys() {
            self.index.remove(&(key, id));
        }
        Some(entry)
    }
}

/// Identifies the running asyncio task, or else the thread or greenlet.
pub(crate) fn caller(py: Python<'_>) -> PyResult<u64> {
    match current_task(py)? {
        Some(task) => Ok(task.as_ptr().addr() as u64),
        None => this_thread(py),
    }
}

/// Identifies the running asyncio task.
pub(crate) fn task_id(py: Python<'_>) -> PyResult<Option<usize>> {
    Ok(current_task(py)?.map(|task| task.as_ptr().addr()))
}

/// Registers an entry under an unused ID.
pub(crate) fn insert(id: u64, entry: Entry) {
    let mut registry = locked(&REGISTRY);
    registry.index.extend(entry.keys().map(|key| (key, id)));
    registry.entries.insert(id, entry);
}

/// Removes and returns the entry with this ID, if it matches.
pub(crate) fn remove_if(id: u64, is_wanted: impl FnOnce(&Entry) -> bool) -> Option<Entry> {
    locked(&REGISTRY).remove_if(id, is_wanted)
}

/// Returns whether a lock has an entry.
pub(crate) fn has_entry(owner: &Bound<'_, PyAny>) -> bool {
    let key = Key::Owner {
        owner: owner.as_ptr().addr(),
        is_reserved: false,
        caller: None,
    };
    locked(&REGISTRY).ids(key).next().is_some()
}

/// Removes the entry that a release without an ID refers to, and passes it to `release`.
///
/// This is the caller's newest entry, so that a thread whose lock was lost does not release the next thread's lock.
/// Otherwise it is the oldest entry of another caller, or else that of an enclosing `with` statement or exit stack.
pub(crate) fn release_any<T>(
    owner: &Bound<'_, PyAny>,
    release: impl FnOnce(Option<Entry>) -> PyResult<T>,
) -> PyResult<T> {
    // Identifying the caller runs Python code. If a signal handler raises there, the exception is
    // deferred until after the release.
    let (caller, interrupt) = match caller(owner.py()) {
        Ok(caller) => (caller, None),
        Err(interrupt) => (caller(owner.py())?, Some(interrupt)),
    };

    let address = owner.as_ptr().addr();
    let remove = |is_reserved| locked(&REGISTRY).remove_for(address, caller, is_reserved);
    let entry = remove(false).or_else(|| {
        enclosing(owner.py())
            .into_iter()
            .find_map(|id| remove_if(id, |entry| entry.owner.is(owner)))
    });

    let released = release(entry.or_else(|| remove(true)));
    interrupt.map_or(released, Err)
}

/// Returns the IDs of the `with` statements that enclose this call, innermost first.
fn enclosing(py: Python<'_>) -> Vec<u64> {
    let mut ids = Vec::new();
    for frame in std::iter::successors(frame(py), caller_of) {
        let key = Key::Frame(frame.as_ptr().addr());
        ids.extend(locked(&REGISTRY).ids(key).rev());
    }
    ids
}

/// Returns the slots of the selected `with` statements that enclose this call. `is_selected` must not run Python code.
pub(crate) fn enclosing_slots(
    py: Python<'_>,
    is_selected: impl Fn(&Entry) -> bool,
) -> Vec<Arc<Held>> {
    let ids = enclosing(py);
    let registry = locked(&REGISTRY);
    ids.iter()
        .filter_map(|id| registry.entries.get(id))
        .filter(|entry| is_selected(entry))
        .map(|entry| Arc::clone(entry.slots.get().held()))
        .collect()
}

/// Returns the slots of the `with` statements in which tasks of this thread are suspended.
pub(crate) fn suspended_slots(py: Python<'_>) -> Vec<Arc<Held>> {
    let enclosing = enclosing(py);
    let thread = os_thread();
    locked(&REGISTRY)
        .entries
        .iter()
        .filter(|(id, entry)| entry.thread == thread && !enclosing.contains(id))
        .filter(|(_, entry)| entry.frame.is_some() && entry.watch.is_some())
        .map(|(_, entry)| Arc::clone(entry.slots.get().held()))
        .collect()
}
