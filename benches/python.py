"""Acquire/release cycles from Python, against the same cycle of the Rust SDK in the same run.

    pip install ./python prefect
    python benches/python.py            # limits inside the process
    python benches/python.py cluster    # the ambient cluster
    python benches/python.py prefect    # also Prefect's own function, on the server that it starts by default

Rounds of all kinds are interleaved, so that other processes on the machine slow all kinds equally. The output shows
CPU time, because nothing here waits, and the ratio of medians.
"""

import asyncio
import atexit
import os
import shutil
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Callable

import sluice
from sluice import _sluice

ROUNDS = 15
CYCLES = 10_000
TASKS = 50
SLOTS = 2 * TASKS

GPU = sluice.concurrency("gpu")
SEMAPHORE = threading.Semaphore(SLOTS)


def seconds(function: Callable[[], None]) -> float:
    """Returns the CPU time that the function uses."""
    begun = time.process_time()
    function()
    return time.process_time() - begun


def rust_sdk() -> None:
    _sluice._cycles(CYCLES)


def created_once() -> None:
    for _ in range(CYCLES):
        with GPU:
            pass


def created_each_time() -> None:
    for _ in range(CYCLES):
        with sluice.concurrency("gpu"):
            pass


def threading_semaphore() -> None:
    for _ in range(CYCLES):
        with SEMAPHORE:
            pass


def tasks(entered: sluice.Request | asyncio.Semaphore) -> Callable[[], None]:
    """Tasks that share the cycles, each in a loop."""

    async def work() -> None:
        for _ in range(CYCLES // TASKS):
            async with entered:
                pass

    async def together() -> None:
        await asyncio.gather(*(work() for _ in range(TASKS)))

    return lambda: asyncio.run(together())


KINDS: dict[str, tuple[Callable[[], float], float | None]] = {
    "with GPU": (lambda: seconds(created_once), 1.25),
    'with sluice.concurrency("gpu")': (lambda: seconds(created_each_time), 1.4),
    "async with GPU, 50 tasks": (lambda: seconds(tasks(GPU)), 1.6),
    "threading.Semaphore": (lambda: seconds(threading_semaphore), None),
    "asyncio.Semaphore, 50 tasks": (lambda: seconds(tasks(asyncio.Semaphore(SLOTS))), None),
}


def prefect_cycle() -> float:
    """Returns the microseconds per Prefect cycle, on a freshly installed server."""
    home = tempfile.mkdtemp(prefix="prefect-")
    os.environ["PREFECT_HOME"] = home
    # Prefect's own threads write there until the process exits.
    atexit.register(shutil.rmtree, home, ignore_errors=True)
    from prefect.client.orchestration import get_client
    from prefect.client.schemas.actions import GlobalConcurrencyLimitCreate
    from prefect.concurrency.sync import concurrency

    name = f"gpu-{time.time()}"
    with get_client(sync_client=True) as client:
        client.create_global_concurrency_limit(GlobalConcurrencyLimitCreate(name=name, limit=SLOTS))
    times = []
    for _ in range(100):
        begun = time.perf_counter()
        with concurrency(name):
            pass
        times.append(time.perf_counter() - begun)
    return statistics.median(times) * 1e6


def main(arguments: list[str]) -> None:
    if "cluster" in arguments:
        # From the second acquisition on, the client pools its slots, like any client that acquires often.
        with sluice.concurrency("gpu", create=SLOTS):
            pass
    else:
        sluice.use(sluice.embedded({"gpu": SLOTS}))
    _sluice._cycles(CYCLES)
    times: dict[str, list[float]] = {kind: [] for kind in ["Rust", *KINDS]}
    for _ in range(ROUNDS):
        times["Rust"].append(seconds(rust_sdk))
        for kind, (measure, _) in KINDS.items():
            times[kind].append(measure())
    rust = statistics.median(times["Rust"])
    for kind, measured in times.items():
        middle = statistics.median(measured)
        goal = KINDS.get(kind, (None, None))[1]
        verdict = f" <= {goal}: {'reached' if middle / rust <= goal else 'MISSED'}" if goal else ""
        print(f"{kind:32} {middle / CYCLES * 1e6:8.2f} µs {middle / rust:8.2f}{verdict}")
    if "prefect" in arguments:
        own = prefect_cycle()
        print(f"{'Prefect, concurrency':32} {own:8.0f} µs {own / rust * CYCLES / 1e6:8.0f}")


if __name__ == "__main__":
    main(sys.argv[1:])
