"""Tests that the interruption of a block leaves Python's own locks, queues and pools usable by other threads."""

import itertools
import logging
import multiprocessing
import os
import queue
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT, wait_for_usage
from losing import SETTLE, NewLosable, losables, spin_for, spin_until


@pytest.fixture
def new() -> Iterator[NewLosable]:
    with losables() as new:
        yield new


def lose_during(new: NewLosable, blocked: Callable[[], object], unblock: Callable[[], object]) -> None:
    """Runs `blocked` in a block, which loses its slots before `unblock` is called."""
    first, entered = new(), []

    def block() -> None:
        with first.request as slots:
            entered.append(slots)
            blocked()

    with ThreadPoolExecutor(1) as thread:
        ended = thread.submit(block)
        try:
            spin_until(lambda: bool(entered))
            spin_for(SETTLE)
            first.lose()
            spin_until(lambda: entered[0].state != "held")
            spin_for(SETTLE)
        finally:
            unblock()
        assert isinstance(ended.exception(TIMEOUT), sluice.SlotsLost)
        assert type(ended.exception().__cause__).__name__ == "BlockInterrupted"  # type: ignore[union-attr]


def enter(lock: Any) -> None:
    with lock:
        pass


def log_under(lock: Any) -> None:
    handler = logging.StreamHandler()
    handler.lock = lock
    handler.flush()


@pytest.mark.parametrize(
    ("create", "use"),
    [
        pytest.param(threading.Lock, enter, id="lock"),
        pytest.param(threading.Condition, enter, id="condition"),
        pytest.param(multiprocessing.get_context("fork").Lock, enter, id="multiprocessing"),
        pytest.param(threading.RLock, log_under, id="logging"),
    ],
)
def test_contended_lock_is_released(new: NewLosable, create: Callable[[], Any], use: Callable[[Any], None]) -> None:
    lock = create()
    lock.acquire()

    def work() -> None:
        use(lock)
        spin_until()

    lose_during(new, work, lock.release)
    assert lock.acquire(False)


@pytest.mark.parametrize("wait", ["event", "multiprocessing", "queue", "future", "semaphore", "thread"])
def test_step_after_a_wait_does_not_start(new: NewLosable, wait: str) -> None:
    event, shared_event = threading.Event(), multiprocessing.get_context("fork").Event()
    items: queue.Queue[None] = queue.Queue()
    future: Future[None] = Future()
    semaphore, thread = threading.Semaphore(0), threading.Thread(target=event.wait)
    waits: dict[str, tuple[Callable[[], object], Callable[[], object]]] = {
        "event": (event.wait, event.set),
        "multiprocessing": (shared_event.wait, shared_event.set),
        "queue": (items.get, lambda: items.put(None)),
        "future": (future.result, lambda: future.set_result(None)),
        "semaphore": (semaphore.acquire, semaphore.release),
        "thread": (thread.join, event.set),
    }
    (blocked, unblock), steps = waits[wait], []
    if wait == "thread":
        thread.start()

    lose_during(new, lambda: steps.append(blocked()), unblock)
    assert not steps


@pytest.mark.parametrize("wait", ["semaphore", "get", "put", "multiprocessing"])
def test_next_waiter_gets_the_notification(new, wait):
    semaphore, empty, full = threading.Semaphore(0), queue.Queue(), queue.Queue(1)
    full.put(None)
    condition = multiprocessing.get_context("fork").Condition()

    def wait_for_condition():
        with condition:
            condition.wait()

    def notify():
        with condition:
            condition.notify()

    blocked, unblock = {
        "semaphore": (semaphore.acquire, semaphore.release),
        "get": (empty.get, lambda: empty.put(None)),
        "put": (lambda: full.put(None), full.get),
        "multiprocessing": (wait_for_condition, notify),
    }[wait]
    other = threading.Thread(target=blocked, daemon=True)

    def queue_and_unblock():
        other.start()
        spin_for(SETTLE)
        unblock()

    lose_during(new, blocked, queue_and_unblock)
    other.join(TIMEOUT)
    assert not other.is_alive()


@pytest.mark.parametrize("wait", ["event", "future"])
def test_wait_that_times_out_wakes_no_other_waiter(new, wait):
    event, future = threading.Event(), Future()
    blocked, unblock = {"event": (event.wait, event.set), "future": (future.result, lambda: future.set_result(1))}[wait]
    with ThreadPoolExecutor(1) as thread:
        other = thread.submit(blocked)
        lose_during(new, lambda: blocked(5 * SETTLE), int)
        spin_for(SETTLE)
        assert not other.done()
        unblock()


def test_multiprocessing_queue_stays_readable(new):
    items = multiprocessing.get_context("fork").Queue()
    lose_during(new, items.get, lambda: [items.put("first"), items.put("second")])
    assert items.get(timeout=TIMEOUT) == "second"


def compute_under(lock: Any) -> None:
    with lock:
        sum(range(10**6))


def return_under(lock: Any) -> int:
    with lock:
        return sum(range(10**6))


@pytest.mark.parametrize("use", [compute_under, return_under])
def test_lock_is_released_after_a_call_that_keeps_the_gil(new: NewLosable, use: Callable[[Any], object]) -> None:
    first, lock = new(), threading.Condition(threading.Lock())
    deadline = time.monotonic() + TIMEOUT
    with pytest.raises(sluice.SlotsLost), first.request:
        first.lose()
        while time.monotonic() < deadline:
            use(lock)
    assert time.monotonic() < deadline
    assert lock.acquire(False)


def test_monitoring_ends_with_the_interruption(new: NewLosable) -> None:
    lock = threading.Lock()
    lose_during(new, lambda: list(map(return_under, itertools.repeat(lock))), int)

    (tool,) = (tool for tool in range(6) if sys.monitoring.get_tool(tool) == "sluice")
    spin_until(lambda: sys.monitoring.get_local_events(tool, return_under.__code__) == 0)


def test_wait_for_an_inner_block_is_interrupted(new: NewLosable) -> None:
    with sluice.embedded({"db": 1}) as client, client.concurrency("db"):
        lose_during(new, lambda: enter(client.concurrency("db")), lambda: wait_for_usage(client, "db", 1, 0))


def test_loops_over_the_standard_library_leave_it_usable() -> None:
    program = os.path.join(os.path.dirname(__file__), "programs", "interrupted_loops.py")
    result = subprocess.run([sys.executable, program], capture_output=True, text=True, timeout=4 * TIMEOUT)
    assert (result.returncode, result.stderr) == (0, "")
