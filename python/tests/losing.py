"""Holders that lose their slots to a second one, for the table "When a holder loses its slots" in the manual."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, NamedTuple

import sluice
from conftest import TIMEOUT

LEASE = 15
STEP = 0.02


class _Nap:
    __contains__ = staticmethod(time.sleep)


NAP: Any = _Nap()
"""`seconds in NAP` releases the GIL and leaves an asynchronous exception pending, unlike a call."""


class Work:
    """The work of a first holder. Unless it is stopped, it ends after one step beside the second holder."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.started, self.replaced = threading.Event(), threading.Event()
        self.overlapped = False
        self._deadline = time.monotonic() + 3 * TIMEOUT

    def _continues(self) -> bool:
        self.started.set()
        self.overlapped = self.replaced.is_set()
        return not self.overlapped and time.monotonic() < self._deadline

    def run(self) -> None:
        while self._continues():
            with suppress(Exception):
                time.sleep(STEP)

    async def arun(self) -> None:
        while self._continues():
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
