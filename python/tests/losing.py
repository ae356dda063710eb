"""Holders that lose their slots to a second one, for the table "When a holder loses its slots" in the manual."""

import asyncio
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

import pytest

import sluice
from conftest import TIMEOUT

LEASE = 15
STEP = 0.02
SETTLE = 0.3
"""How long a test waits for an exception that must not come, in seconds. Sluice retries several times in it."""


class Losable:
    """A request whose slots are lost on demand, to a second holder that takes over its ID."""

    def __init__(self, client: sluice.Client, threads: ThreadPoolExecutor) -> None:
        self.request = client.concurrency("gpu", id=uuid.uuid4().hex, timeout=TIMEOUT)
        self.is_taken_over = threading.Event()
        """Set once the second holder has finished. The loss can interrupt `lose` before it returns."""
        self._threads = threads

    def lose(self) -> Future[None]:
        return self._threads.submit(self._take_over)

    def _take_over(self) -> None:
        self.request.acquire().release()
        self.is_taken_over.set()

    def lose_now(self, slots: sluice.Slots) -> None:
        self.lose()
        spin_until(lambda: slots.state == "lost")


NewLosable = Callable[[], Losable]


@contextmanager
def losables() -> Iterator[NewLosable]:
    """Yields a factory of requests on an embedded limit."""
    with sluice.embedded({"gpu": 100}) as client, ThreadPoolExecutor(8) as threads:
        yield lambda: Losable(client, threads)


def spin_until(is_done: Callable[[], bool] = lambda: False) -> None:
    """Runs bytecode, and swallows every `Exception`."""
    deadline = time.monotonic() + TIMEOUT
    while not is_done():
        if time.monotonic() > deadline:
            pytest.fail("timed out")
        with suppress(Exception):
            time.sleep(0.001)


def spin_for(seconds: float) -> None:
    end = time.monotonic() + seconds
    spin_until(lambda: time.monotonic() > end)


class _Nap:
    __contains__ = staticmethod(time.sleep)


NAP: Any = _Nap()
"""`seconds in NAP` releases the GIL and leaves an asynchronous exception pending, unlike a call."""


class Work:
    """The work of a first holder. Unless it is stopped, it ends after one step beside the second holder."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.started, self.replaced = threading.Event(), threading.Event()
        self.overlapped = self.is_clean = False
        self._deadline = time.monotonic() + 3 * TIMEOUT

    def continues(self) -> bool:
        self.started.set()
        self.overlapped = self.replaced.is_set() or time.monotonic() > self._deadline
        return not self.overlapped

    def run(self) -> None:
        while self.continues():
            with suppress(Exception):
                time.sleep(STEP)

    async def arun(self) -> None:
        while self.continues():
            with suppress(Exception):
                await asyncio.sleep(STEP)


class Outcome(NamedTuple):
    """What happened to a first holder."""

    overlapped: bool
    raised: type[BaseException] | None


STOPPED = Outcome(overlapped=False, raised=sluice.SlotsLost)
RAISES_AT_ITS_END = Outcome(overlapped=True, raised=sluice.SlotsLost)
CONTINUES = Outcome(overlapped=True, raised=None)


def outcomes(
    holders: Mapping[str, Callable[[Work], object]],
    lose: Callable[[], object],
    second: Callable[[str], sluice.Request],
) -> dict[str, Outcome]:
    """Runs all holders concurrently, each on the key of its name, and makes them lose their slots to `second`."""

    def replace(work: Work) -> None:
        with second(work.key):
            work.replaced.set()
            # Longer than a step, so that work which is still running overlaps.
            time.sleep(10 * STEP)

    works = [Work(key) for key in holders]
    with ThreadPoolExecutor(2 * len(works)) as threads:
        firsts = [threads.submit(holders[work.key], work) for work in works]
        for work, first in zip(works, firsts, strict=True):
            assert work.started.wait(TIMEOUT), first.exception(0)
        seconds = [threads.submit(replace, work) for work in works]
        lose()
        for future in seconds:
            future.result()
        errors = [first.exception() for first in firsts]
    return {
        work.key: Outcome(work.overlapped, type(error) if error else None)
        for work, error in zip(works, errors, strict=True)
    }
