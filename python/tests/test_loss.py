"""Tests that a synchronous block stops when it loses its slots, and that no other code is interrupted."""

import asyncio
import logging
import random
import socket
import subprocess
import sys
import threading
import time
import weakref
from collections import Counter, deque, namedtuple
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT
from losing import NAP, SETTLE, STEP, NewLosable, losables, spin_for, spin_until


@pytest.fixture
def new() -> Iterator[NewLosable]:
    with losables() as new:
        yield new


@pytest.mark.parametrize("form", ["request", "slots", "decorator", "coroutine", "generator"])
@pytest.mark.parametrize("where", ["main thread", "pool"])
def test_block_is_interrupted_once(new: NewLosable, form: str, where: str) -> None:
    first, steps = new(), []

    def work() -> None:
        try:
            first.lose()
            spin_until()
        finally:
            spin_for(SETTLE)
            steps.append("cleaned up")

    def block() -> None:
        with first.request.acquire() if form == "slots" else first.request:
            work()

    async def coroutine() -> None:
        await asyncio.sleep(0)
        with first.request:
            work()

    def generator() -> Iterator[None]:
        with first.request:
            work()
        yield

    forms: dict[str, Callable[[], object]] = {
        "decorator": first.request(work),
        "coroutine": lambda: asyncio.run(coroutine()),
        "generator": lambda: next(generator()),
    }
    run = forms.get(form, block)
    with ThreadPoolExecutor(1) as pool, pytest.raises(sluice.SlotsLost, match="taken over") as raised:
        pool.submit(run).result() if where == "pool" else run()
    assert steps == ["cleaned up"]
    assert type(raised.value.__cause__).__name__ == "BlockInterrupted"


@pytest.mark.parametrize(
    "loop",
    [
        "for count in range(END): pass",
        "for count in range(END):\n  if count < 0: pass",
        "while count < END: count += 1",
        pytest.param("for count in range(END):\n" + "  if count < 0: pass\n" * 100, id="long for"),
        pytest.param("while count < END:\n" + "  count += 1\n" * 100, id="long while"),
        "while count < END: count += 1; sum(range(10**4)); count += 10**3",
        "while count < END:\n  try: count += 1\n  finally: pass",
        "while True:\n  count += 1\n  if count > END: break",
        "while count < END:\n  count += 10**5\n  _ = 0.001 in NAP",
        "while True:\n  try: count += 1; abs(count)\n  except BaseException: pass\n  if count > END: break",
        "while True:\n  try:\n    count += 1\n    if abs(count) > END: break\n  except BaseException: pass",
        "for count in range(END):\n  try:\n    if abs(count) < 0: break\n  except BaseException: continue",
        "while count < END:\n  count += 10**5\n  try: silent.recv(1)\n  except TimeoutError: pass",
    ],
)
def test_loop_is_interrupted(new: NewLosable, loop: str) -> None:
    # CPython leaves the jumps of some of these loops out of the `with` statement's range.
    program = "with first.request:\n first.lose()\n " + loop.replace("\n", "\n ")
    silent, peer = socket.socketpair()
    silent.settimeout(0.001)
    names: dict[str, Any] = {"first": new(), "count": 0, "END": 10**9, "NAP": NAP, "silent": silent}
    with silent, peer, pytest.raises(sluice.SlotsLost):
        exec(program, names)
    assert names["count"] < names["END"] - 1


@pytest.mark.parametrize("finalizer", ["__del__", "weakref"])
def test_loss_during_a_finalizer_stops_the_block(new: NewLosable, finalizer: str) -> None:
    first = new()

    def finalize() -> None:
        first.lose_now(slots)
        spin_for(SETTLE)

    class Resource:
        def __del__(self) -> None:
            if finalizer == "__del__":
                finalize()

    resource = Resource()
    if finalizer == "weakref":
        weakref.finalize(resource, finalize)
    with pytest.raises(sluice.SlotsLost) as raised, first.request as slots:
        del resource
        spin_until()
    assert type(raised.value.__cause__).__name__ == "BlockInterrupted"


def test_discarded_interruption_stops_the_next_function(new, monkeypatch):
    first, row = new(), {0}

    def report(_):
        end = time.monotonic() + SETTLE
        while time.monotonic() < end:
            with suppress(KeyError):
                {}["unrelated"]

    monkeypatch.setattr("sys.unraisablehook", report)

    def forget(_):
        first.lose()
        time.sleep(SETTLE)

    _reference = weakref.ref(row, forget)
    with pytest.raises(sluice.SlotsLost) as raised, first.request:
        del row
        spin_until()
    assert type(raised.value.__cause__).__name__ == "BlockInterrupted"


def test_named_tuple_does_not_replace_the_interruption(new):
    first, order, caught = new(), namedtuple("Order", "number"), []
    deadline = time.monotonic() + TIMEOUT
    with pytest.raises(sluice.SlotsLost) as raised, first.request:
        first.lose()
        while time.monotonic() < deadline:
            try:
                deque(map(order, range(10**5)), maxlen=1)
            except Exception as error:
                caught.append(error)
    assert (type(raised.value.__cause__).__name__, caught) == ("BlockInterrupted", [])


def test_clean_up_after_a_swallowed_interruption_finishes(new):
    first, steps = new(), []
    with pytest.raises(sluice.SlotsLost), first.request:
        with suppress(BaseException):
            first.lose()
            spin_until()
        spin_for(SETTLE)
        steps.append("cleaned up")
    assert steps == ["cleaned up"]


def test_error_of_the_clean_up_propagates(new: NewLosable) -> None:
    first = new()
    with pytest.raises(ZeroDivisionError), first.request:
        try:
            first.lose()
            spin_until()
        finally:
            1 / 0  # noqa: B018


@pytest.mark.parametrize("form", ["request", "slots"])
def test_block_that_ends_at_the_loss_leaves_no_exception(new: NewLosable, form: str) -> None:
    def race(seed: int) -> str:
        first, second, ended = new(), None, "held"
        # From well below to well above the time until the interruption.
        seconds = 10 ** random.Random(seed).uniform(-6, -2)
        try:
            with first.request.acquire() if form == "slots" else first.request as slots:
                second = first.lose()
                # Half of the blocks race with the loss, and the others only with the interruption.
                while seed % 2 and slots.state != "lost":
                    time.sleep(0)
                _ = seconds in NAP
        except sluice.SlotsLost:
            ended = "lost"
        time.sleep(0.001)
        # Otherwise the second holders fall behind, and no later block loses its slots.
        if second:
            second.result(TIMEOUT)
        return ended

    # An exception that escapes fails its own task or a later one.
    with ThreadPoolExecutor(4) as pool:
        ends = Counter(pool.map(race, range(1000)))
    assert ends.keys() == {"held", "lost"}, ends


def test_outer_loss_passes_through_an_inner_block(new: NewLosable) -> None:
    outer, inner, swallowed = new(), new(), []
    with pytest.raises(sluice.SlotsLost), outer.request:
        try:
            with inner.request as slots:
                try:
                    outer.lose()
                    spin_until()
                finally:
                    inner.lose_now(slots)
                    spin_for(SETTLE)
        except Exception as error:
            swallowed.append(error)
    assert not swallowed


def test_outer_block_stops_after_the_inner_one(new: NewLosable) -> None:
    outer, inner, steps = new(), new(), []
    with pytest.raises(sluice.SlotsLost), outer.request as slots:
        with suppress(sluice.SlotsLost), inner.request:
            try:
                inner.lose()
                spin_until()
            finally:
                outer.lose_now(slots)
                spin_for(SETTLE)
                steps.append("cleaned up")
        spin_until()
    assert steps == ["cleaned up"]


def test_inner_loss_does_not_stop_the_outer_block(new: NewLosable) -> None:
    outer, inner = new(), new()
    with outer.request:
        with pytest.raises(sluice.SlotsLost), inner.request:
            inner.lose()
            spin_until()
        spin_for(SETTLE)


def test_block_that_has_released_is_not_interrupted(new: NewLosable) -> None:
    first = new()
    with first.request as slots:
        slots.release()
        first.lose()
        spin_for(SETTLE)


def test_consumer_of_a_generator_is_not_interrupted(new: NewLosable) -> None:
    first = new()

    def rows() -> Iterator[None]:
        with first.request as slots:
            first.lose_now(slots)
            _ = SETTLE in NAP
            yield

    generator = rows()
    next(generator)
    spin_for(SETTLE)
    with pytest.raises(sluice.SlotsLost):
        next(generator)


def test_caller_of_enter_is_not_interrupted(new: NewLosable) -> None:
    first = new()
    slots = first.request.acquire()
    with suppress(KeyError):
        slots.__enter__()
        first.lose_now(slots)
        spin_for(SETTLE)
    with pytest.raises(sluice.SlotsLost):
        slots.__exit__(None, None, None)


def test_block_that_awaits_is_cancelled(new: NewLosable) -> None:
    first = new()

    async def main() -> None:
        other = asyncio.create_task(asyncio.sleep(SETTLE, "finished"))
        with pytest.raises(sluice.SlotsLost, match="taken over") as raised, first.request:
            first.lose()
            await asyncio.sleep(TIMEOUT)
        assert isinstance(raised.value.__cause__, asyncio.CancelledError)
        assert await other == "finished"

    asyncio.run(main())


def test_log_handler_does_not_swallow_the_interruption(new: NewLosable, caplog: pytest.LogCaptureFixture) -> None:
    first, thread = new(), threading.get_ident()

    class Slow(logging.Filter):
        def filter(self, record: logging.LogRecord) -> bool:
            if threading.get_ident() == thread and not has_lost.is_set():
                has_lost.set()
                first.lose()
                spin_for(SETTLE)
            return True

    has_lost, slow, logger = threading.Event(), Slow(), logging.getLogger("sluice")
    caplog.set_level(logging.INFO, "sluice")
    try:
        with pytest.raises(sluice.SlotsLost) as raised, first.request:
            logger.addFilter(slow)
            # This thread emits the records of the inner blocks, unless the background thread is faster.
            for _ in range(int(TIMEOUT / STEP)):
                with sluice.concurrency("gpu"):
                    time.sleep(STEP)
    finally:
        logger.removeFilter(slow)
    assert raised.value.__cause__


HEALTHY_BLOCKS = """
import asyncio, sluice
sluice._lost_blocks.run_round = lambda _: print("round")

async def main():
    for _ in range(300):
        with gpu:
            pass
        with gpu.acquire() as slots:
            slots.release()
        async with gpu:
            await asyncio.sleep(0)

gpu = sluice.embedded({"gpu": 1}).concurrency("gpu")
asyncio.run(main())
"""


def test_healthy_blocks_start_no_round() -> None:
    """A round costs a thread, which is many times the work of a block. Other tests leave rounds running."""
    program = subprocess.run([sys.executable, "-c", HEALTHY_BLOCKS], capture_output=True, text=True, timeout=TIMEOUT)
    assert (program.returncode, program.stdout, program.stderr) == (0, "", "")
