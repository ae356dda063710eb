"""Interrupts loops at arbitrary instructions, and then repeats each loop's step on another thread."""

import importlib
import io
import logging
import multiprocessing
import os
import queue
import sys
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import sluice

ROUNDS = 25
TIMEOUT = 30

event, condition, lock = threading.Event(), threading.Condition(), threading.Lock()
shared_lock = multiprocessing.get_context("fork").Lock()
items: queue.Queue[None] = queue.Queue()
pool = ThreadPoolExecutor(2)
logger = logging.Logger("application")
logger.addHandler(logging.StreamHandler(io.StringIO()))


def enter(entered: Any) -> None:
    with entered:
        abs(0)


def notify() -> None:
    with condition:
        condition.notify_all()
        condition.wait(0)


def compute() -> int:
    with condition:
        return sum(range(10**5))


def pass_item() -> None:
    items.put(None)
    items.get()


def import_module() -> None:
    sys.modules.pop("__future__", None)
    importlib.import_module("__future__")


STEPS: dict[str, Callable[[], object]] = {
    "return": compute,
    "event": event.set,
    "condition": notify,
    "lock": lambda: enter(lock),
    "multiprocessing": lambda: enter(shared_lock),
    "queue": pass_item,
    "pool": lambda: pool.submit(int).result(),
    "logging": lambda: logger.warning("working"),
    "import": import_module,
}


def interrupt(client: sluice.Client, step: Callable[[], object]) -> None:
    request = client.concurrency("gpu", id=uuid.uuid4().hex)
    second = threading.Thread(target=lambda: request.acquire().release())
    deadline = time.monotonic() + TIMEOUT
    with suppress(sluice.SlotsLost), request:
        second.start()
        while time.monotonic() < deadline:
            step()
    assert time.monotonic() < deadline, "the loop was not interrupted"
    second.join()


logging.getLogger("sluice").setLevel(logging.ERROR)
# Frequent switches let a thread lose the GIL at every instruction that can, not only in blocking calls.
sys.setswitchinterval(1e-6)
with sluice.embedded({"gpu": 100}) as client:
    for name, step in STEPS.items():
        for _ in range(ROUNDS):
            interrupt(client, step)
            other = threading.Thread(target=step)
            other.start()
            other.join(TIMEOUT)
            if other.is_alive():
                print(f"{name}: another thread is deadlocked", file=sys.stderr, flush=True)
                os._exit(1)
