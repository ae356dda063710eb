"""Reports why a request is waiting, for integrations whose users read only the log of a run.

One thread serves all waits of the process, one at a time, which also bounds the load on the API server.
"""

import contextvars
import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ._client import client
from ._errors import AcquireError
from ._log import LOGGER

FIRST_REPORT = 2.0
"""Seconds of waiting before the first report. The interval then doubles."""
INTERVAL_MAX = 30.0
TICK = 0.25
"""Seconds between checks for waits whose report is due."""


@contextmanager
def reporting(keys: list[str], report: Callable[[str], object]) -> Iterator[None]:
    """Calls `report` with the reason, and with each new one, while the body waits for slots of these limits.

    `report` runs on another thread, in a copy of the caller's context.
    """
    wait, pid = _Wait(keys, report), os.getpid()
    reporter = _reporters.get(pid) or _reporters.setdefault(pid, _Reporter())
    try:
        reporter.add(wait)
        yield
    finally:
        wait.is_done = True
        reporter.remove(wait)


class _Wait:
    """One waiting request, and the last reason that was reported for it."""

    def __init__(self, keys: list[str], report: Callable[[str], object]) -> None:
        self._client, self._keys, self._report = client(), keys, report
        self._context = contextvars.copy_context()
        self._started, self._interval, self._reported = time.monotonic(), FIRST_REPORT, ""
        self.due = self._started + FIRST_REPORT
        self.is_done = False

    def poll(self) -> None:
        """Reports the reason if it has changed, and schedules the next poll."""
        try:
            why = self._client._why(self._keys, time.monotonic() - self._started).wait()
            if why and why != self._reported and not self.is_done:
                self._context.run(self._report, "".join(it if it.isprintable() else ascii(it)[1:-1] for it in why))
                self._reported = why
        except AcquireError:
            self.is_done = True  # The request fails with the same error.
        except Exception:
            self.is_done = True
            LOGGER.exception("failed to report why the request for %r is waiting", self._keys)
        self._interval = min(2 * self._interval, INTERVAL_MAX)
        self.due = time.monotonic() + self._interval


class _Reporter:
    """Polls the waits on a thread that runs only while there are any."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waits: set[_Wait] = set()
        self._is_running = False

    def add(self, wait: _Wait) -> None:
        with self._lock:
            self._waits.add(wait)
            if not self._is_running:
                threading.Thread(target=self._run, name="sluice-waiting", daemon=True).start()
                self._is_running = True

    def remove(self, wait: _Wait) -> None:
        # No lock: the garbage collector can call this, for an abandoned coroutine, on a thread that holds it.
        self._waits.discard(wait)

    def _run(self) -> None:
        while True:
            time.sleep(TICK)
            with self._lock:
                waits = self._waits.copy()
                if not waits:
                    self._is_running = False
                    return
            now = time.monotonic()
            for wait in sorted((it for it in waits if it.due <= now), key=lambda it: it.due):
                if not wait.is_done:
                    wait.poll()


# By process ID, because a reporter's thread does not exist in a forked child.
_reporters: dict[int, _Reporter] = {}
