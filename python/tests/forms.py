"""The forms of a synchronous block, and the bodies that make it hard to stop. Every combination must stop."""

import asyncio
import itertools
import subprocess
import time
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import sluice
from conftest import TIMEOUT
from losing import SETTLE, STEP, Work, spin_for

type Limiter = sluice.Request | sluice.Lock
type Repeat = Callable[[Callable[[], object]], None]
"""Repeats a step for as long as the work continues."""


def busy_loop(_: Work, repeat: Repeat) -> None:
    repeat(int)


def process(work: Work, repeat: Repeat) -> None:
    try:
        repeat(lambda: subprocess.run(["sleep", str(3 * TIMEOUT)], check=True))
    finally:
        work.continues()


def swallowing_handler(work: Work, repeat: Repeat) -> None:
    while work.continues():
        with suppress(BaseException):
            repeat(lambda: time.sleep(STEP))


def weak_reference(_: Work, repeat: Repeat) -> None:
    def drop_row() -> None:
        row: set[int] = set()
        _reference = weakref.ref(row, lambda _: time.sleep(STEP))
        del row

    repeat(drop_row)


def slow_clean_up(work: Work, repeat: Repeat) -> None:
    try:
        repeat(lambda: time.sleep(STEP))
    finally:
        for _ in range(5):
            time.sleep(STEP)
        subprocess.run(["sleep", "0.1"], check=True)
        asyncio.run(asyncio.sleep(0.1))
        work.is_clean = True


def statement(limiter: Limiter, body: Callable[[], None]) -> None:
    with limiter:
        body()


def decorator(limiter: Limiter, body: Callable[[], None]) -> None:
    limiter(body)()


@contextmanager
def wrapped(limiter: Limiter) -> Iterator[None]:
    with limiter:
        yield


@contextmanager
def wrapped_twice(limiter: Limiter) -> Iterator[None]:
    with wrapped(limiter):
        yield


def wrapper(limiter: Limiter, body: Callable[[], None]) -> None:
    with wrapped_twice(limiter):
        body()


def wrapper_as_decorator(limiter: Limiter, body: Callable[[], None]) -> None:
    wrapped(limiter)(body)()


def thread(limiter: Limiter, body: Callable[[], None]) -> None:
    with ThreadPoolExecutor(1) as pool:
        pool.submit(statement, limiter, body).result()


FORMS = {form.__name__: form for form in (statement, decorator, wrapper, wrapper_as_decorator, thread)}
FORMS["event_loop"] = statement
BODIES = {body.__name__: body for body in (busy_loop, process, swallowing_handler, weak_reference, slow_clean_up)}
COMBINATIONS = list(itertools.product(FORMS, BODIES))


def run(form: str, body: str, limiter: Limiter, work: Work) -> None:
    """Runs the work in a block, and then code that no exception may reach."""

    def repeat(step: Callable[[], object]) -> None:
        while work.continues():
            step()

    async def repeat_in_task(step: Callable[[], object]) -> None:
        while work.continues():
            step()
            await asyncio.sleep(0)

    def cleaning_up() -> None:
        try:
            BODIES[body](work, (lambda step: asyncio.run(repeat_in_task(step))) if form == "event_loop" else repeat)
        finally:
            work.is_clean = work.is_clean or body != "slow_clean_up"

    try:
        FORMS[form](limiter, cleaning_up)
    finally:
        spin_for(SETTLE)
        assert work.is_clean
