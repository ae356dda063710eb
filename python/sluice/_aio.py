"""Waiting in asyncio, with any event loop that can read a socket: asyncio's own on Linux and macOS, and uvloop."""

from __future__ import annotations

import asyncio
import weakref
from typing import TypeVar

from ._options import Options
from ._sluice import Client, LoopWaker, Pending, Request, concurrency

T = TypeVar("T")

# An event loop alone refers to its waker, so that the two end together.
_loop_wakers: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, weakref.ref[LoopWaker]] = weakref.WeakKeyDictionary()


def loop_waker() -> LoopWaker:
    """The waker of the running loop: it is called when something that the loop waits for may be there."""
    loop = asyncio.get_running_loop()
    known = _loop_wakers.get(loop)
    found = known and known()
    if not found:
        found = LoopWaker()
        loop.add_reader(found.fileno(), found)
        _loop_wakers[loop] = weakref.ref(found)
    return found


def look() -> None:
    """Lets the interpreter raise what another thread has injected into this one."""


async def given(value: T) -> T:
    """What is there already."""
    return value


async def settled(pending: Pending[T]) -> T:
    """Waits for it. Whatever ends this coroutine gives up, and gives back what came in the same moment."""
    try:
        # No variable keeps the waker: it owns the future, and so the task that runs this.
        future = pending.start(asyncio.get_running_loop(), loop_waker())
        if future is not None:
            await future
        return pending.take()
    finally:
        pending.close()


def remade(client: Client | None, names: dict[str, int], options: Options | None) -> Request:
    """A request that comes out of a pickle."""
    return (client.concurrency if client else concurrency)(names, **(options or {}))
