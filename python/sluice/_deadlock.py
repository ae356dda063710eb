"""Self-deadlock detection, for a caller that waits for slots that it or its event loop holds.

The call raises if `python/src/request/deadlock/proof.rs` proves that it cannot succeed, and otherwise warns once per
call site.
"""

import asyncio
import gc
import math
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from types import FrameType
from typing import Any, Literal, NamedTuple

from ._aio import loop_waker, settled
from ._errors import AcquireError, Denied
from ._limits import Limit
from ._sluice import Client, Pending, Request, Slots, _warn

_OWN_READERS = 2
"""The sockets of an idle event loop: its own wakeup socket, and that of Sluice."""


class HeldEntry(NamedTuple):
    """A limit or lock that the caller is waiting for and already holds."""

    is_lock: bool
    key: str
    held: int
    requested: int
    holder: Literal["block", "thread", "task"]
    """An enclosing block, an `acquire()` call of this thread, or a task of this thread's event loop."""


type RawEntries = list[dict[str, Any]]
type Limits = tuple[Limit | None, ...]


class Suspension(NamedTuple):
    """The code that cannot run during a wait."""

    frames: list[int]
    """The IDs of the frames that cannot resume."""
    is_complete: bool
    """Whether no other code of the application can run either, apart from signal handlers."""


def suspension_of_thread() -> Suspension:
    """Returns what a synchronous wait suspends."""
    return Suspension([id(frame) for frame in _stack()], _is_single_threaded())


def suspension_of_loop() -> Suspension:
    """Returns what a synchronous wait suspends on the thread of an event loop."""
    frames, is_complete = suspension_of_thread()
    for task in asyncio.all_tasks():
        awaited: object = task.get_coro()
        while frame := getattr(awaited, "cr_frame", None):
            frames.append(id(frame))
            awaited = getattr(awaited, "cr_await", None)
    return Suspension(frames, is_complete)


def suspension_of_task() -> Suspension:
    """Returns what an `await` of the running task suspends. That excludes the frames that run or started it."""
    task = asyncio.current_task()
    outermost = getattr(task and task.get_coro(), "cr_frame", None)
    frames = []
    for frame in _stack():
        frames.append(id(frame))
        if frame is outermost:
            return Suspension(frames, _is_single_threaded() and _is_loop_idle())
    return Suspension([], False)


def _stack() -> Iterator[FrameType]:
    """Yields the frames of the running code, innermost first."""
    frame = sys._getframe().f_back
    while frame:
        yield frame
        frame = frame.f_back


def _is_single_threaded() -> bool:
    """Returns whether this is the only thread or greenlet. Unlike for a warning, a daemon thread counts."""
    return "gevent.monkey" not in sys.modules and threading.active_count() == len(sys._current_frames()) == 1


def _is_loop_idle() -> bool:
    """Returns whether the event loop has no other task, callback, timer or socket. asyncio has no public query."""
    loop: Any = asyncio.get_running_loop()
    try:
        has_work = loop._ready or loop._scheduled or loop._stopping or len(loop._selector.get_map()) > _OWN_READERS
    except AttributeError:
        return False
    return not has_work and len(asyncio.all_tasks()) == 1


def denial(entry: dict[str, Any], slots: int, keys: list[str]) -> Denied:
    """Returns the exception for a proven deadlock."""
    return Denied(f"deadlock: {_describe(HeldEntry(**entry), slots)}", request=", ".join(keys), keys=tuple(keys))


def is_only_thread() -> bool:
    """Returns whether no other thread could release this thread's slots. Ignores daemon threads, as in notebooks."""
    others = [thread for thread in threading.enumerate() if thread is not threading.current_thread()]
    has_greenlets = "gevent.monkey" in sys.modules
    return not has_greenlets and not any(map(_may_release, others))


def _may_release(thread: threading.Thread) -> bool:
    """Returns whether the thread runs application code. The threads of a `multiprocessing` pool are daemons that do."""
    is_of_pool = getattr(getattr(thread, "_target", None), "__module__", None) == "multiprocessing.pool"
    return not thread.daemon or is_of_pool or isinstance(thread, threading._DummyThread)


def _blocking(entries: list[HeldEntry], sizes: dict[str, int]) -> list[tuple[HeldEntry, int]]:
    """Returns each entry that leaves too few slots for the request, with the size of its limit."""
    sized = [(entry, 1 if entry.is_lock else sizes.get(entry.key)) for entry in entries]
    return [(entry, slots) for entry, slots in sized if slots is not None and entry.held + entry.requested > slots]


def _check(entries: list[HeldEntry], sizes: dict[str, int], only_thread: bool = False) -> bool:
    """Warns about each entry that leaves too few slots for the request. Returns whether there was one."""
    has_warned = False
    for entry, slots in _blocking(entries, sizes):
        if entry.holder != "thread" or only_thread:
            _warn(f"possible deadlock: {_describe(entry, slots)}")
            has_warned = True
    return has_warned


def _describe(entry: HeldEntry, slots: int) -> str:
    return f"waiting for {'lock' if entry.is_lock else 'limit'} {entry.key}, but {_cause(entry, slots)}"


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


async def acheck_and_wait(
    request: Request, client: Client, entries: RawEntries, pending: Pending[Slots], warns: bool
) -> Slots:
    """Raises or warns if a waiting task is blocked by slots that it holds, and then awaits the acquisition."""
    try:
        # The check must not delay the request.
        finished = pending.start(asyncio.get_running_loop(), loop_waker())
        if finished is not None:
            await _acheck(request, client, [HeldEntry(**entry) for entry in entries], warns)
            await finished
        return pending.take()
    finally:
        pending.close()


async def _acheck(request: Request, client: Client, entries: list[HeldEntry], warns: bool) -> None:
    limits: Limits = ()
    with suppress(AcquireError):
        limits = await settled(client._look(_limits(entries), False))

    # A shared request for a lock has no entry.
    if request._locks or _blocking(entries, _sizes(limits)):
        # Sluice's own callback for the enclosing block must run first, or the loop is not idle.
        await asyncio.sleep(0)
        try:
            await settled(request._prove_deadlock(client))
        except Denied:
            if not _has_deadline():
                raise

    if warns:
        _check(entries, _sizes(limits))


def _has_deadline() -> bool:
    """Returns whether the running task is inside a timeout of asyncio or AnyIO. Slow, so it comes after the proof."""
    if (anyio := sys.modules.get("anyio")) and anyio.current_effective_deadline() < math.inf:
        return True
    # A task has no list of its timeouts.
    timeouts: list[Any] = [found for found in gc.get_objects() if type(found) is asyncio.Timeout]
    task = asyncio.current_task()
    return any(timeout._task is task and timeout._timeout_handler for timeout in timeouts)
