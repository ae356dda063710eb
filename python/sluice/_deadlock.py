"""Self-deadlock detection: warns once per call site when a caller waits for slots it already holds."""

from __future__ import annotations

import sys
import threading
from typing import Any, NamedTuple, TypeAlias

from ._aio import settled
from ._limits import Limit
from ._sluice import Pending, Request, Slots, _warn


class Own(NamedTuple):
    """A limit or lock that the caller is waiting for and already holds."""

    is_lock: bool
    key: str
    held: int
    asked: int
    is_around: bool
    """Whether an enclosing block holds it, rather than an `acquire()` call."""


Owns: TypeAlias = list[dict[str, Any]]
Limits: TypeAlias = tuple[Limit | None, ...]


def _is_alone() -> bool:
    """Returns whether no other thread could release this thread's slots. Ignores daemon threads, as in notebooks."""
    others = [thread for thread in threading.enumerate() if thread is not threading.current_thread()]
    has_greenlets = "gevent.monkey" in sys.modules
    return not has_greenlets and all(it.daemon and not isinstance(it, threading._DummyThread) for it in others)


def _check(owns: list[Own], limits: Limits) -> None:
    sizes = {limit.key: limit.slots for limit in limits if limit}
    for own in owns:
        slots = 1 if own.is_lock else sizes.get(own.key)
        if slots is None or own.held + own.asked <= slots:
            continue
        what = f"lock {own.key}" if own.is_lock else f"limit {own.key}"
        share = "it" if own.is_lock else f"{own.held} of {slots} slots"
        if own.is_around:
            at_once = "" if own.is_lock else "request all slots together, or "
            why = f"an enclosing block holds {share}; {at_once}exit the outer block first"
        elif _is_alone():
            why = f"this thread already holds {share}; call release() first"
        else:
            continue
        _warn(f"possible deadlock: waiting for {what}, but {why}")


def _limits(owns: list[Own]) -> list[str]:
    return [own.key for own in owns if not own.is_lock]


def tell(request: Request, owns: Owns) -> None:
    """Warns if a waiting thread is blocked by slots that it holds."""
    found = [Own(**own) for own in owns]
    _check(found, request._client._look(_limits(found), False).wait())


async def awarn_and_wait(request: Request, owns: Owns, pending: Pending[Slots]) -> Slots:
    """Warns if a waiting task is blocked by slots that it holds, and then awaits the acquisition."""
    try:
        found = [Own(**own) for own in owns]
        _check(found, await settled(request._client._look(_limits(found), False)))
        return await settled(pending)
    finally:
        pending.close()
