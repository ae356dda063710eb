"""A caller that waits for what it holds itself never goes on: it is warned, once for each place."""

from __future__ import annotations

import sys
import threading
from typing import Any, NamedTuple, TypeAlias

from ._aio import settled
from ._limits import Limit
from ._sluice import Pending, Request, Slots, _warn


class Own(NamedTuple):
    """What the caller holds of something that it waits for."""

    is_lock: bool
    key: str
    held: int
    asked: int
    is_around: bool
    """Whether a block around the caller holds it. Else it comes from `acquire()`."""


Owns: TypeAlias = list[dict[str, Any]]
Limits: TypeAlias = tuple[Limit | None, ...]


def _is_alone() -> bool:
    """Whether no other thread can give back what this one has acquired. Notebooks have threads, but only daemons."""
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
            at_once = "" if own.is_lock else "ask for all slots at once, or "
            why = f"a block around it holds {share}: {at_once}end the outer block first"
        elif _is_alone():
            why = f"this thread has acquired {share} already: release() that first"
        else:
            continue
        _warn(f"this waits for {what}, and {why}")


def _limits(owns: list[Own]) -> list[str]:
    return [own.key for own in owns if not own.is_lock]


def tell(request: Request, owns: Owns) -> None:
    """Warns a thread that waits."""
    found = [Own(**own) for own in owns]
    _check(found, request._client._look(_limits(found), False).wait())


async def awarn_and_wait(request: Request, owns: Owns, pending: Pending[Slots]) -> Slots:
    """Warns a task that is waiting, and then waits for its slots."""
    try:
        found = [Own(**own) for own in owns]
        _check(found, await settled(request._client._look(_limits(found), False)))
        return await settled(pending)
    finally:
        pending.close()
