"""Support for gevent: a waiting greenlet lets the others in its thread run. Imported only if gevent is in use.

All greenlets of a thread share one waker, and so one socket. The hub watches that socket only while a greenlet is
waiting, because `gevent.wait()` would otherwise never return.
"""

import os
import weakref
from collections.abc import Callable
from types import FrameType
from typing import Any

import gevent
from gevent import monkey
from gevent.event import Event

# Import this eagerly, because several threads might otherwise import it concurrently.
from . import _log as _log
from ._sluice import LoopWaker


class GreenletWaiter:
    """The event that one greenlet waits on. It has the parts of `asyncio.Future` that `LoopWaker` uses."""

    def __init__(self) -> None:
        self._event = Event()
        self.done = self._event.is_set

    def set_result(self, _: None) -> None:
        """Wakes the greenlet."""
        self._event.set()


class GeventWaker:
    """Wakes the waiting greenlets of one thread."""

    def __init__(self, hub: Any) -> None:
        self.loop_waker = LoopWaker()
        self._watcher = hub.loop.io(self.loop_waker.fileno(), 1)
        self._waiting = 0
        self.create_waiter = GreenletWaiter

    def wait(self, waiter: GreenletWaiter) -> None:
        """Yields to other greenlets until `waiter` is woken or an exception is raised in this greenlet."""
        if not self._waiting:
            self._watcher.start(self.loop_waker)
        self._waiting += 1
        try:
            waiter._event.wait()
        finally:
            self._waiting -= 1
            if not self._waiting:
                self._watcher.stop()

    def stop(self) -> None:
        """Stops watching the socket, even if greenlets are waiting."""
        self._watcher.stop()


class Interruptible:
    """Lets another thread raise an exception in the current greenlet."""

    def __init__(self) -> None:
        self._greenlet = weakref.ref(gevent.getcurrent())
        self._loop = gevent.get_hub().loop
        self._is_scheduled = False

    def frame(self) -> FrameType | None:
        """Returns the greenlet's innermost frame, or `None` unless it is suspended."""
        greenlet = self._greenlet()
        return greenlet.gr_frame if greenlet else None

    def interrupt_soon(self, attempt: Callable[[FrameType], BaseException | None]) -> None:
        """Makes the hub call `attempt` with the greenlet's innermost frame, and throw the result into the greenlet."""
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.run_callback_threadsafe(self._throw, attempt)

    def _throw(self, attempt: Callable[[FrameType], BaseException | None]) -> None:
        self._is_scheduled = False
        greenlet = self._greenlet()
        if greenlet and greenlet.gr_frame and (exception := attempt(greenlet.gr_frame)):
            greenlet.throw(exception)


def current_greenlet() -> Interruptible | None:
    """Returns the `Interruptible` of the current greenlet, or `None` if gevent does not schedule it."""
    current = gevent.getcurrent()
    if isinstance(current, gevent.Greenlet) or monkey.is_module_patched("threading"):
        return Interruptible()
    return None


# One waker per hub, and so per thread.
_wakers: weakref.WeakKeyDictionary[Any, GeventWaker] = weakref.WeakKeyDictionary()
# The process that created them.
_process = os.getpid()


def gevent_waker() -> GeventWaker | None:
    """Returns this thread's waker, or `None` if `threading` is not patched and so its locks block the thread too."""
    if not monkey.is_module_patched("threading"):
        return None
    if _process != os.getpid():
        _after_fork()  # uWSGI forks without running Python's hooks.
    hub = gevent.get_hub()
    found = _wakers.get(hub)
    if found is None:
        found = _wakers[hub] = GeventWaker(hub)
    return found


def _after_fork() -> None:
    """Discards the inherited wakers, because the child would otherwise consume its parent's wakeups."""
    global _process
    _process = os.getpid()
    for inherited in list(_wakers.values()):
        inherited.stop()
    _wakers.clear()


os.register_at_fork(after_in_child=_after_fork)
