"""Self-deadlock detection: warns once per call site when a caller waits for slots that it or its event loop holds."""

from __future__ import annotations

import sys
import threading
from contextlib import suppress
from typing import Any, Literal, NamedTuple, TypeAlias

from ._aio import settled
from ._errors import AcquireError
from ._limits import Limit
from ._sluice import Pending, Request, Slots, _warn


class HeldEntry(NamedTuple):
    """A limit or lock that the caller is waiting for and already holds."""

    is_lock: bool
    key: str
    held: int
    requested: int
    holder: Literal["block", "thread", "task"]
    """An enclosing block, an `acquire()` call of this thread, or a task of this thread's event loop."""


RawEntries: TypeAlias = list[dict[str, Any]]
Limits: TypeAlias = tuple[Limit | None, ...]


def is_only_thread() -> bool:
    """Returns whether no other thread could release this thread's slots. Ignores daemon threads, as in notebooks."""
    others = [thread for thread in threading.enumerate() if thread is not threading.current_thread()]
    has_greenlets = "gevent.monkey" in sys.modules
    return not has_greenlets and not any(map(_may_release, others))


def _may_release(thread: threading.Thread) -> bool:
    """Returns whether the thread runs application code. The threads of a `multiprocessing` pool are daemons that do."""
    is_of_pool = getattr(getattr(thread, "_target", None), "__module__", None) == "multiprocessing.pool"
    return not thread.daemon or is_of_pool or isinstance(thread, threading._DummyThread)


def _check(entries: list[HeldEntry], sizes: dict[str, int], only_thread: bool = False) -> bool:
    """Warns about each entry that leaves too few slots for the request. Returns whether there was one."""
    has_warned = False
    for entry in entries:
        slots = 1 if entry.is_lock else sizes.get(entry.key)
        if slots is None or entry.held + entry.requested <= slots:
            continue
        if entry.holder == "thread" and not only_thread:
            continue
        what = f"lock {entry.key}" if entry.is_lock else f"limit {entry.key}"
        _warn(f"possible deadlock: waiting for {what}, but {_cause(entry, slots)}")
        has_warned = True
    return has_warned


def _cause(entry: HeldEntry, slots: int) -> str:
    """Returns who holds the slots, and the fix."""
    amount = "it" if entry.is_lock else f"{entry.held} of {slots} slots"
    if entry.holder == "block":
        alternative = "" if entry.is_lock else "request all slots together, or "
        return f"an enclosing block holds {amount}; {alternative}exit the outer block first"
    if entry.holder == "task":
        cause = f"this call blocks the event loop whose tasks hold {amount}; use `async with` or `await aacquire()`"
        return f"{cause}. If you acquired it earlier, as in a previous notebook cell, call release() first"
    cause = f"this thread already holds {amount}; call release() first"
    if entry.is_lock:
        cause += ". If the object that acquired it is gone, exit the process or restart the notebook's kernel"
    return cause


def _sizes(limits: Limits) -> dict[str, int]:
    return {limit.key: limit.slots for limit in limits if limit and limit.slots is not None}


def _limits(entries: list[HeldEntry]) -> list[str]:
    return [entry.key for entry in entries if not entry.is_lock]


def warn_if_deadlock(request: Request, entries: RawEntries, only_thread: bool) -> None:
    """Warns if a waiting thread is blocked by slots that it holds. `only_thread` must be read before `entries`."""
    found = [HeldEntry(**entry) for entry in entries]
    limits: Limits = ()
    # A diagnosis must not fail the acquisition, which needs no permission to read limits.
    with suppress(AcquireError):
        limits = request._client._look(_limits(found), False).wait()
    _check(found, _sizes(limits), only_thread)


def warn_if_loop_is_blocked(entries: RawEntries, sizes: dict[str, int]) -> bool:
    """Warns if a synchronous call is waiting for slots that tasks of its event loop hold. Returns whether it warned."""
    return _check([HeldEntry(**entry) for entry in entries], sizes)


def warn_of_long_wait(is_lock: bool, key: str, seconds: int) -> None:
    """Reports a blocked event loop. Only the other holders could reveal whether this is a deadlock."""
    kind = "lock" if is_lock else "limit"
    _warn(
        f"a synchronous request for {kind} {key} has waited {seconds} s while tasks of its event loop hold "
        f"that {kind}; use `async with` or `await aacquire()`"
    )


async def awarn_and_wait(request: Request, entries: RawEntries, pending: Pending[Slots]) -> Slots:
    """Warns if a waiting task is blocked by slots that it holds, and then awaits the acquisition."""
    try:
        found = [HeldEntry(**entry) for entry in entries]
        limits: Limits = ()
        with suppress(AcquireError):
            limits = await settled(request._client._look(_limits(found), False))
        _check(found, _sizes(limits))
        return await settled(pending)
    finally:
        pending.close()
