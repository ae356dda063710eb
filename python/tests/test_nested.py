"""Tests self-deadlock detection: waiting for slots that the caller already holds warns at the call site."""

import asyncio
import subprocess
import sys
import threading
import warnings

import pytest

import sluice
from conftest import TIMEOUT


def expect_warning(match: str) -> pytest.WarningsRecorder:
    return pytest.warns(RuntimeWarning, match=match)


def test_nested_block_warns() -> None:
    request = sluice.concurrency("gpu", timeout=0.1)
    with sluice.embedded({"gpu": 1}), request:
        with (
            expect_warning("gpu, but an enclosing block holds 1 of 1 slots") as warned,
            pytest.raises(TimeoutError),
            request,
        ):
            pass
        assert warned[0].filename == __file__


def test_nested_lock_warns() -> None:
    expected, lock = r"lock deploy, but an enclosing block holds it; exit", sluice.lock("deploy", timeout=0.1)
    with sluice.embedded(locks=["deploy"]), lock:
        with expect_warning(expected) as first, pytest.raises(TimeoutError), lock:
            pass
        with expect_warning(expected) as second:
            assert not lock.acquire(timeout=0.1)
        assert {it.filename for it in (*first, *second)} == {__file__}


def test_nested_block_of_a_worker_warns() -> None:
    with sluice.embedded({"gpu:*": 1}):
        request = sluice.worker("a").concurrency("gpu", timeout=0.1)
        with request, expect_warning("gpu:a, but an enclosing block"), pytest.raises(TimeoutError), request:
            pass


def test_unreadable_limit_does_not_fail_a_nested_block(monkeypatch: pytest.MonkeyPatch) -> None:
    def deny(*_: object) -> None:
        raise sluice.Forbidden("permission denied")

    async def enter_twice() -> None:
        async with request, request:
            pass

    monkeypatch.setattr(sluice.Client, "_look", deny)
    request = sluice.concurrency("gpu", timeout=0.1)
    with sluice.embedded({"gpu": 1}):
        with pytest.raises(sluice.AcquireTimeout), request, request:
            pass
        with pytest.raises(sluice.AcquireTimeout):
            asyncio.run(enter_twice())


def test_release_through_a_new_object_names_the_way_out() -> None:
    with sluice.embedded(locks=["deploy"]):
        sluice.lock("deploy").acquire()
        with pytest.raises(RuntimeError, match="If that object is gone, exit the process or restart"):
            sluice.lock("deploy").release()


def test_zero_timeout_does_not_warn() -> None:
    with sluice.embedded({"gpu": 1}), sluice.concurrency("gpu"), warnings.catch_warnings():
        warnings.simplefilter("error")
        with pytest.raises(TimeoutError):
            sluice.concurrency("gpu", timeout=0).acquire()


def test_nested_shared_lock_does_not_warn() -> None:
    with sluice.embedded(locks=["deploy"]), sluice.lock("deploy", shared=True), warnings.catch_warnings():
        warnings.simplefilter("error")
        with sluice.lock("deploy", shared=True):
            pass


# Simulates re-running a notebook cell. IPython's threads are daemon threads.
TWICE = """
import multiprocessing.pool, sluice, sys, threading, warnings
ends = threading.Event()
threading.Thread(target=ends.wait, daemon=sys.argv[1] != "thread").start()
pool = getattr(multiprocessing.pool, sys.argv[1])(1) if sys.argv[1].endswith("Pool") else None
with sluice.embedded({"gpu": 1}, ["deploy"]):
    for request in sluice.concurrency("gpu", timeout=0.1), sluice.lock("deploy", timeout=0.1):
        slots = request.acquire()
        try:
            slots = request.acquire()
        except sluice.AcquireTimeout:
            (slots if isinstance(slots, sluice.Slots) else request).release()
ends.set()
if pool:
    pool.terminate()
"""


@pytest.mark.parametrize("other_thread", ["daemon", "thread", "Pool", "ThreadPool"])
def test_acquiring_twice_warns(other_thread: str) -> None:
    result = subprocess.run(
        [sys.executable, "-c", TWICE, other_thread], capture_output=True, text=True, timeout=TIMEOUT
    )
    assert result.returncode == 0, result.stderr
    messages = [line.partition("RuntimeWarning: ")[2] for line in result.stderr.splitlines()]
    own = [
        "possible deadlock: waiting for limit gpu, but this thread already holds 1 of 1 slots; call release() first",
        "possible deadlock: waiting for lock deploy, but this thread already holds it; call release() first. "
        "If the object that acquired it is gone, exit the process or restart the notebook's kernel",
    ]
    # A non-daemon thread or a pool could still release this thread's slots.
    assert list(filter(None, messages)) == (own if other_thread == "daemon" else [])


def test_no_warning_if_another_thread_may_release() -> None:
    with sluice.embedded({"gpu": 1}):
        slots = sluice.concurrency("gpu").acquire()
        timer = threading.Timer(0.1, slots.release)
        timer.start()
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            with sluice.concurrency("gpu", timeout=TIMEOUT):
                limit = sluice.look("gpu")
        assert limit
        assert limit.held == 1


def test_no_warning_if_the_releasing_thread_exits_during_the_check(monkeypatch: pytest.MonkeyPatch) -> None:
    with sluice.embedded({"gpu": 1}):
        releaser = threading.Thread(target=sluice.concurrency("gpu").acquire().release)

        def is_only_thread() -> bool:
            releaser.start()
            releaser.join()
            return True

        monkeypatch.setattr("sluice._deadlock.is_only_thread", is_only_thread)
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            sluice.concurrency("gpu", timeout=TIMEOUT).acquire().release()
        assert releaser.ident is not None, "the request did not wait"
