"""Reports why a request is waiting, for integrations whose users read only the log of a run."""

from __future__ import annotations

import contextvars
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ._client import Client, client
from ._errors import AcquireError

FIRST_REPORT = 2.0
"""Seconds of waiting before the first report. The interval then doubles."""
INTERVAL_MAX = 30.0


@contextmanager
def reporting(keys: list[str], report: Callable[[str], object]) -> Iterator[None]:
    """Calls `report` with the reason, and with each new one, while the body waits for slots of these limits.

    `report` runs on another thread, in a copy of the caller's context.
    """
    done = threading.Event()
    arguments = (_poll, client(), keys, report, done)
    threading.Thread(target=contextvars.copy_context().run, args=arguments, name="sluice-waiting", daemon=True).start()
    try:
        yield
    finally:
        done.set()


def _poll(client: Client, keys: list[str], report: Callable[[str], object], done: threading.Event) -> None:
    started, interval, reported = time.monotonic(), FIRST_REPORT, ""
    while not done.wait(interval):
        try:
            why = client._why(keys, time.monotonic() - started).wait()
        except AcquireError:
            return  # The request fails with the same error.
        if why and why != reported and not done.is_set():
            report("".join(it if it.isprintable() else ascii(it)[1:-1] for it in why))
            reported = why
        interval = min(2 * interval, INTERVAL_MAX)
