"""Self-deadlock detection: warns once per call site when a caller waits for slots it already holds."""

from __future__ import annotations

import sys
import threading
from typing import Any, NamedTuple, TypeAlias

from ._aio import settled
from ._limits import Limit
from ._sluice import Pending, Request, Slots, _warn


class HeldEntry(NamedTuple):
    """A limit or lock that the caller is waiting for and already holds."""

    is_lock: bool
    key: str
    held: int
    requested: int
    is_enclosing: bool
    """Whether an enclosing block holds it, rather than an `acquire()` call."""


RawEntries: TypeAlias = list[dict[str, Any]]
Limits: TypeAlias = tuple[Limit | None, ...]


def is_only_thread() -> bool:
    """Returns whether no other thread could release this thread's slots. Ignores daemon threads, as in notebooks."""
    others = [thread for thread in threading.enumerate() if thread is not threading.current_thread()]
    has_greenlets = "gevent.monkey" in sys.modules
    return not has_greenlets and all(it.daemon and not isinstance(it, threading._DummyThread) for it in others)


def _check(entries: list[HeldEntry], limits: Limits, only_thread: bool = False) -> None:
    sizes = {limit.key: limit.slots for limit in limits if limit}
    for entry in entries:
        slots = 1 if entry.is_lock else sizes.get(entry.key)
        if slots is None or entry.held + entry.requested <= slots:
            continue
        what = f"lock {entry.key}" if entry.is_lock else f"limit {entry.key}"
        amount = "it" if entry.is_lock else f"{entry.held} of {slots} slots"
        if entry.is_enclosing:
            alternative = "" if entry.is_lock else "request all slots together, or "
            why = f"an enclosing block holds {amount}; {alternative}exit the outer block first"
        elif only_thread:
            why = f"this thread already holds {amount}; call release() first"
        else:
            continue
        _warn(f"possible deadlock: waiting for {what}, but {why}")


def _limits(entries: list[HeldEntry]) -> list[str]:
    return [entry.key for entry in entries if not entry.is_lock]


def warn_if_deadlock(request: Request, entries: RawEntries, only_thread: bool) -> None:
    """Warns if a waiting thread is blocked by slots that it holds. `only_thread` must be read before `entries`."""
    found = [HeldEntry(**entry) for entry in entries]
    _check(found, request._client._look(_limits(found), False).wait(), only_thread)


async def awarn_and_wait(request: Request, entries: RawEntries, pending: Pending[Slots]) -> Slots:
    """Warns if a waiting task is blocked by slots that it holds, and then awaits the acquisition."""
    try:
        found = [HeldEntry(**entry) for entry in entries]
        _check(found, await settled(request._client._look(_limits(found), False)))
        return await settled(pending)
    finally:
        pending.close()
