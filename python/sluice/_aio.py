"""Support for asyncio. Works with any event loop that has `add_reader`: the default on Linux and macOS, and uvloop."""

import asyncio
import weakref

from ._options import Options
from ._sluice import Client, LoopWaker, Pending, Request, Slots, concurrency

# Only the event loop references its waker strongly, so they are collected together.
_loop_wakers: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, weakref.ref[LoopWaker]] = weakref.WeakKeyDictionary()


def loop_waker() -> LoopWaker:
    """Returns the running loop's waker, which is called when a pending operation may have finished."""
    loop = asyncio.get_running_loop()
    known = _loop_wakers.get(loop)
    found = known and known()
    if not found:
        found = LoopWaker()
        loop.add_reader(found.fileno(), found)
        _loop_wakers[loop] = weakref.ref(found)
    return found


async def resolved[T](value: T) -> T:
    """Returns `value` without yielding to the event loop."""
    return value


async def settled[T](pending: Pending[T]) -> T:
    """Awaits an operation. On any exit it is cancelled, and a result that arrived at the same moment is released."""
    try:
        # Do not store the waker in a variable: it owns the future, and so the task that is running this coroutine.
        future = pending.start(asyncio.get_running_loop(), loop_waker())
        if future is not None:
            await future
        return pending.take()
    finally:
        pending.close()


async def settled_checked(
    request: Request, client: Client, pending: Pending[Slots], check_after: float, warn_after: float
) -> Slots:
    """Like `settled`, for a request that a block of the awaiting task may block."""
    try:
        if (future := pending.start(asyncio.get_running_loop(), loop_waker())) is not None:
            await asyncio.wait([future], timeout=check_after)
            if not future.done():
                await settled(request._check_deadlock(client))
                await asyncio.wait([future], timeout=warn_after - check_after)
            if not future.done():
                request._warn_of_deadlock()
            await future
        return pending.take()
    finally:
        pending.close()


def remade(client: Client | None, names: dict[str, int], options: Options | None) -> Request:
    """Rebuilds a pickled request. Pickles refer to this function by name."""
    return (client.concurrency if client else concurrency)(names, **(options or {}))
