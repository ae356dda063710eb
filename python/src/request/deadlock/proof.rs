//! The proof of a self-deadlock: no code can release the slots that a waiting request needs.
//!
//! Whatever is uncertain counts as releasable. Slots are *stuck* in two cases:
//!
//! - Their `with` statement cannot resume during the wait, and the application has no reference
//!   through which it could release them earlier.
//! - The process has no other thread or task that could run.
//!
//! The limit must then confirm that it counts those slots, and is too small for the request beside them.

use std::collections::HashSet;
use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyList;
use sluice_client::{self as client, Found, LookupKind, Token};

use super::{Holder, Overlap};
use crate::client::Client;
use crate::held::Held;
use crate::request_args::RequestArgs;
use crate::thread_holds;
use crate::with_blocks::{self, Entry};

/// What a wait suspends.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Waiter {
    /// A thread.
    Thread,
    /// A thread, and so all tasks of its event loop.
    EventLoop,
    /// One task.
    Task,
}

/// The code that cannot run during a wait. The field names match `sluice._deadlock.Suspension`.
#[derive(FromPyObject)]
struct Suspension {
    /// The addresses of the frames that cannot resume.
    frames: Vec<usize>,
    /// Whether no other code of the application can run either.
    is_complete: bool,
}

/// Slots that cannot be released during the wait.
struct Stuck {
    held: Arc<Held>,
    holder: Holder,
}

/// A requested limit or lock of which some slots are stuck.
struct Suspect {
    overlap: Overlap,
    /// The names of their claims. A token would not do, because each use of a pooled claim has its own.
    claims: Vec<String>,
}

/// The part of a proof that needs no read.
pub(super) struct Suspects {
    client: client::Client,
    suspects: Vec<Suspect>,
}

/// A proven deadlock.
pub(super) struct Deadlock {
    overlap: Overlap,
    /// The size of the limit; 1 for a lock.
    slots: i64,
}

impl Suspects {
    /// Finds the stuck slots that the request is waiting for.
    pub(super) fn find(
        py: Python<'_>,
        args: &RequestArgs,
        client: &Client,
        waiter: Waiter,
    ) -> PyResult<Self> {
        let mut found = Self {
            client: client.with(py, Clone::clone)?,
            suspects: Vec::new(),
        };
        if !args.waits_until_free(client.has_timeout()) {
            return Ok(found);
        }

        for Stuck { held, holder } in stuck(py, waiter)? {
            let Some(origin) = held.origin.get() else {
                continue;
            };
            if origin.client != client.id || origin.has_max_hold {
                continue;
            }
            let Some(claim) = held.read(client::Slots::claim).flatten() else {
                continue;
            };

            for token in held.valid_tokens() {
                // An exclusive holder blocks a shared request too.
                let blocks_any_mode = token.lock && !origin.may_have_shared_lock;
                let requested = if blocks_any_mode {
                    args.requests(&token).then_some(1)
                } else {
                    args.slots_needed(&token)
                };
                if let Some(requested) = requested
                    && token.namespace == found.client.namespace()
                {
                    found.add(token, claim.clone(), requested, holder);
                }
            }
        }
        Ok(found)
    }

    fn add(&mut self, token: Token, claim: String, requested: u32, holder: Holder) {
        let held = token.slots.max(1);
        let is_same = |known: &&mut Suspect| {
            known.overlap.is_lock == token.lock && known.overlap.key == token.key
        };
        match self.suspects.iter_mut().find(is_same) {
            Some(known) => {
                known.overlap.held = known.overlap.held.saturating_add(held);
                known.claims.push(claim);
            }
            None => self.suspects.push(Suspect {
                claims: vec![claim],
                overlap: Overlap {
                    is_lock: token.lock,
                    key: token.key,
                    held,
                    requested,
                    holder,
                },
            }),
        }
    }

    /// Reads the limits and locks, and returns the first deadlock. An unreadable one proves nothing.
    pub(super) async fn prove(self) -> Option<Deadlock> {
        for suspect in self.suspects {
            let kind = if suspect.overlap.is_lock {
                LookupKind::LockKey
            } else {
                LookupKind::Limit
            };
            let keys = vec![suspect.overlap.key.clone()];
            let lookup = self.client.look_up(kind, keys).await.pop();

            if let Some(found) = lookup.and_then(|lookup| lookup.status.found)
                && suspect.blocks_request(&found)
            {
                return Some(Deadlock {
                    overlap: suspect.overlap,
                    slots: found.slots.unwrap_or(1),
                });
            }
        }
        None
    }
}

impl Suspect {
    fn blocks_request(&self, found: &Found) -> bool {
        let is_counted = |claim| {
            let mut holders = found.holders.iter();
            holders.any(|holder| holder.claim.as_ref() == Some(claim))
        };
        if found.is_disabled || !self.claims.iter().all(is_counted) {
            return false;
        }
        let Some(slots) = found.slots else {
            return self.overlap.is_lock;
        };

        let held = i64::from(self.overlap.held);
        let requested = i64::from(self.overlap.requested);
        // A limit below either amount was lowered, as for a drain, and the wait is for its owner.
        held.max(requested) <= slots && held + requested > slots
    }
}

impl Deadlock {
    /// Returns the exception for a request of `keys`.
    pub(super) fn error(self, py: Python<'_>, keys: Vec<String>) -> PyErr {
        let arguments = (self.overlap, self.slots, keys);
        py.import("sluice._deadlock")
            .and_then(|module| module.call_method1("denial", arguments))
            .map_or_else(|error| error, PyErr::from_value)
    }
}

/// Returns the slots that no code can release during the wait, each once.
fn stuck(py: Python<'_>, waiter: Waiter) -> PyResult<Vec<Stuck>> {
    let function = match waiter {
        Waiter::Thread => "suspension_of_thread",
        Waiter::EventLoop => "suspension_of_loop",
        Waiter::Task => "suspension_of_task",
    };
    let suspension: Suspension = py
        .import("sluice._deadlock")?
        .call_method0(function)?
        .extract()?;

    let task = with_blocks::task_id(py)?;
    let of_entry = |entry: &Entry| Stuck {
        held: Arc::clone(entry.slots.get().held()),
        holder: match entry.task {
            Some(holder) if Some(holder) != task => Holder::Task,
            _ if entry.frame.is_some() => Holder::EnclosingBlock,
            _ => Holder::Thread,
        },
    };

    let mut stuck = Vec::new();
    if suspension.is_complete {
        stuck.extend(with_blocks::map_all(of_entry));
        stuck.extend(thread_holds::all().into_iter().map(|(held, is_awaited)| {
            let holder = if is_awaited && waiter == Waiter::EventLoop {
                Holder::Task
            } else {
                Holder::Thread
            };
            Stuck { held, holder }
        }));
    } else {
        let with_objects = |entry: &Entry| {
            let is_lock = !entry.is_reserved;
            let lock = is_lock.then(|| entry.owner.bind(py).clone());
            (of_entry(entry), entry.slots.bind(py).clone(), lock)
        };
        for frame in suspension.frames {
            for (block, slots, lock) in with_blocks::map_in_frame(frame, with_objects) {
                if !is_reachable(slots.as_any(), lock.as_ref())? {
                    stuck.push(block);
                }
            }
        }
    }

    let mut seen = HashSet::new();
    stuck.retain(|stuck| seen.insert(Arc::as_ptr(&stuck.held)));
    Ok(stuck)
}

/// Returns whether the application may have an object whose `release()` frees a block's slots: the
/// result of `as`, or the lock. Any reference besides our own counts.
fn is_reachable(slots: &Bound<'_, PyAny>, lock: Option<&Bound<'_, PyAny>>) -> PyResult<bool> {
    // The block's entry refers to both objects, and its `__exit__` method to the lock.
    Ok(other_references(slots)? > 1 || lock.map_or(Ok(0), other_references)? > 2)
}

/// Returns the number of references to an object, besides the caller's.
fn other_references(object: &Bound<'_, PyAny>) -> PyResult<isize> {
    let py = object.py();
    let count = py.import("sys")?.getattr("getrefcount")?;
    // The call itself adds references, whose number depends on the interpreter.
    let of_new_object: isize = count.call1((&PyList::empty(py),))?.extract()?;
    Ok(count.call1((object,))?.extract::<isize>()? - of_new_object)
}
