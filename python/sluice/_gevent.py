"""Waits under gevent: the other greenlets of the thread run meanwhile. Only imported where gevent is in use.

All greenlets of a thread share one waker, so that a thousand of them need no thousand sockets. The loop listens to it
only while one of them waits: else `gevent.wait()` would never end.
"""

from __future__ import annotations

import os
import weakref
from typing import Any

import gevent
from gevent import monkey
from gevent.event import Event

# Else these are imported when they are first needed, perhaps by several threads at once.
from . import _deadlock as _deadlock
from . import _log as _log
from ._sluice import LoopWaker


class Turn:
    """What one greenlet waits for. The loop's waker treats it as a future of asyncio."""

    def __init__(self) -> None:
        self._event = Event()
        self.done = self._event.is_set

    def set_result(self, _: None) -> None:
        """Wakes the greenlet."""
        self._event.set()


class Hall:
    """Where the greenlets of one thread wait."""

    def __init__(self, hub: Any) -> None:
        self.loop_waker = LoopWaker()
        self._watcher = hub.loop.io(self.loop_waker.fileno(), 1)
        self._waiting = 0
        self.turn = Turn

    def wait(self, turn: Turn) -> None:
        """Lets other greenlets run until the loop's waker has woken this one, or an exception is raised in it."""
        if not self._waiting:
            self._watcher.start(self.loop_waker)
        self._waiting += 1
        try:
            turn._event.wait()
        finally:
            self._waiting -= 1
            if not self._waiting:
                self._watcher.stop()

    def leave(self) -> None:
        """Stops listening, even if greenlets wait."""
        self._watcher.stop()


# By the hub of the thread.
_halls: weakref.WeakKeyDictionary[Any, Hall] = weakref.WeakKeyDictionary()


def hall() -> Hall | None:
    """That of this thread; `None` if gevent has not replaced `threading`, whose locks then block the thread too."""
    if not monkey.is_module_patched("threading"):
        return None
    hub = gevent.get_hub()
    found = _halls.get(hub)
    if found is None:
        found = _halls[hub] = Hall(hub)
    return found


def _after_fork() -> None:
    """A child would take from the sockets what is meant for its parent."""
    for of_parent in list(_halls.values()):
        of_parent.leave()
    _halls.clear()


os.register_at_fork(after_in_child=_after_fork)
