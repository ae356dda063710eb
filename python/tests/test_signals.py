"""Tests waiting threads under Ctrl-C, exceptions from other threads, and a long-held GIL."""

import ctypes
import functools
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

import sluice
from conftest import TIMEOUT, wait_for_usage


@pytest.fixture
def ctrl_c() -> Iterator[None]:
    """Makes Ctrl-C raise KeyboardInterrupt, even if a shell started the tests in the background with SIGINT ignored."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.mark.usefixtures("ctrl_c")
def test_ctrl_c_cancels_a_wait_without_leaking() -> None:
    with sluice.embedded({"gpu": 1}) as client:
        # With a reference to the slots, a late signal cannot make the wait a proven deadlock.
        with sluice.concurrency("gpu") as _slots:
            timer = threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGINT))
            timer.start()
            started = time.monotonic()
            with pytest.raises(KeyboardInterrupt):
                sluice.concurrency("gpu").acquire()
            assert time.monotonic() - started < 5
        wait_for_usage(client, "gpu", 0, 0)


def test_async_exception_cancels_a_wait() -> None:
    with sluice.embedded({"gpu": 1}) as client, ThreadPoolExecutor() as threads:
        with sluice.concurrency("gpu"):
            ident: list[int] = []

            def wait() -> None:
                ident.append(threading.get_ident())
                sluice.concurrency("gpu").acquire()

            waiting = threads.submit(wait)
            wait_for_usage(client, "gpu", 1, 1)
            ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(ident[0]), ctypes.py_object(TimeoutError))
            with pytest.raises(TimeoutError):
                waiting.result(TIMEOUT)
        wait_for_usage(client, "gpu", 0, 0)


def test_waiting_daemon_threads_do_not_block_or_crash_exit() -> None:
    program = """
import sluice, threading, time
sluice.use(sluice.embedded({"gpu": 1}))
held = sluice.concurrency("gpu").acquire()
for _ in range(20):
    threading.Thread(target=sluice.concurrency("gpu").acquire, daemon=True).start()
time.sleep(0.1)
print("ends")
"""
    # Runs them concurrently, so that the CPU is busy while they exit.
    with ThreadPoolExecutor(6) as threads:
        command = [sys.executable, "-c", program]
        run = functools.partial(subprocess.run, command, capture_output=True, text=True, timeout=TIMEOUT)
        for result in threads.map(lambda _: run(), range(12)):
            assert (result.returncode, result.stdout, result.stderr) == (0, "ends\n", "")


def test_import_starts_no_thread() -> None:
    program = "import sluice, os; print(len(os.listdir('/proc/self/task')))"
    if sys.platform != "linux":
        pytest.skip("threads are counted in /proc")
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=TIMEOUT)
    assert result.stdout == "1\n", result.stderr
