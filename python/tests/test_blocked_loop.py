"""Tests the deadlock warning for a synchronous wait that blocks the event loop whose tasks hold the slots."""

import asyncio
import threading
import time
import warnings
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, asynccontextmanager

import pytest

import sluice
from conftest import TIMEOUT, Backend

# A warning then ends the wait. Every test that does not expect one fails.
pytestmark = pytest.mark.filterwarnings("error:possible deadlock")

LONG_WAIT = 10
"""The wait after which the manual promises a warning for a limit of any size, in seconds."""

type Limiter = sluice.Request | sluice.Lock


@asynccontextmanager
async def hold(limiter: Limiter, form: str) -> AsyncIterator[None]:
    """Holds the slots or the lock through one of the calls that can acquire them."""
    if form == "with":
        with limiter:
            yield
    elif form == "async with":
        async with limiter:
            yield
    elif form == "ExitStack":
        with ExitStack() as stack:
            stack.enter_context(limiter)
            yield
    elif form == "AsyncExitStack":
        async with AsyncExitStack() as async_stack:
            await async_stack.enter_async_context(limiter)
            yield
    else:
        acquired = limiter.acquire() if form == "acquire" else await limiter.aacquire()
        try:
            yield
        finally:
            (limiter if isinstance(limiter, sluice.Lock) else acquired).release()  # type: ignore[union-attr]


FORMS = ["with", "async with", "ExitStack", "AsyncExitStack", "acquire", "aacquire"]


def call_beside(blocks: list[AbstractAsyncContextManager[None]], call: Callable[[], object]) -> None:
    """Makes a synchronous call in one task while other tasks of its loop are suspended inside `blocks`."""

    async def suspend(block: AbstractAsyncContextManager[None], barrier: asyncio.Barrier) -> None:
        async with block:
            await barrier.wait()
            await barrier.wait()

    async def main() -> None:
        barrier = asyncio.Barrier(len(blocks) + 1)
        tasks = [asyncio.create_task(suspend(block, barrier)) for block in blocks]
        await barrier.wait()
        try:
            call()
        finally:
            await barrier.wait()
            await asyncio.gather(*tasks)

    asyncio.run(main())


def enter(limiter: Limiter) -> None:
    with limiter:
        pass


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("kind", ["limit", "lock"])
def test_wait_for_tasks_warns_before_its_timeout(kind: str, form: str) -> None:
    limiter = sluice.lock("deploy", timeout=0.1) if kind == "lock" else sluice.concurrency("gpu", timeout=0.1)
    amount, holders = ("it", 1) if kind == "lock" else ("2 of 2 slots", 2)
    expected = f"blocks the event loop whose tasks hold {amount}; use `async with`"
    with (
        sluice.embedded({"gpu": 2}, ["deploy"]),
        pytest.warns(RuntimeWarning, match=expected) as warned,
        pytest.raises(sluice.AcquireTimeout),
    ):
        call_beside([hold(limiter, form) for _ in range(holders)], lambda: enter(limiter))
    assert [warning.filename for warning in warned] == [__file__]


def test_wait_for_tasks_warns_while_it_hangs(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 2})
    request = sluice.concurrency("gpu", timeout=TIMEOUT)

    def block_the_loop() -> None:
        with pytest.raises(RuntimeWarning, match="limit gpu, but this call blocks the event loop"):
            request.acquire()

    started = time.monotonic()
    call_beside([hold(request, "with"), hold(request, "async with")], block_the_loop)
    assert time.monotonic() - started < TIMEOUT


def test_slots_of_tasks_and_of_an_enclosing_block_add_up() -> None:
    request = sluice.concurrency("gpu", timeout=0.1)

    def enter_twice() -> None:
        with request, pytest.raises(RuntimeWarning, match="2 of 2 slots"):
            enter(request)

    with sluice.embedded({"gpu": 2}):
        call_beside([hold(request, "async with")], enter_twice)


@pytest.mark.parametrize("form", FORMS)
def test_no_warning_if_another_thread_can_free_a_slot(form: str) -> None:
    request = sluice.concurrency("gpu", timeout=0.1)
    entered, finished = threading.Event(), threading.Event()

    def hold_until_finished() -> None:
        entered.set()
        finished.wait(TIMEOUT)

    with sluice.embedded({"gpu": 2}), ThreadPoolExecutor() as threads:
        # The other holder is a task too, but of another loop.
        other = threads.submit(call_beside, [hold(request, form)], hold_until_finished)
        assert entered.wait(TIMEOUT)
        try:
            with pytest.raises(sluice.AcquireTimeout):
                call_beside([hold(request, form)], lambda: enter(request))
        finally:
            finished.set()
        other.result(TIMEOUT)


def test_no_warning_if_tasks_hold_another_limit() -> None:
    with sluice.embedded({"gpu": 1, "closed": 0}), pytest.raises(sluice.AcquireTimeout):
        call_beside([hold(sluice.concurrency("gpu"), "with")], sluice.concurrency("closed", timeout=1.5).acquire)


def test_finished_task_counts_as_the_caller(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sluice._deadlock.is_only_thread", lambda: True)
    lock = sluice.lock("deploy", timeout=0.1)

    async def cell() -> None:
        lock.acquire()

    async def notebook() -> None:
        previous = asyncio.create_task(cell())
        await previous
        with pytest.raises(RuntimeWarning, match=r"call release\(\) first"):
            await cell()
        lock.release()

    with sluice.embedded(locks=["deploy"]):
        asyncio.run(notebook())


def test_lock_of_a_previous_cell_advises_a_release() -> None:
    lock = sluice.lock("deploy", timeout=0.1)

    async def notebook() -> None:
        await asyncio.create_task(lock.aacquire())
        with pytest.raises(RuntimeWarning, match=r"call release\(\) first"):
            enter(lock)
        lock.release()

    with sluice.embedded(locks=["deploy"]):
        asyncio.run(notebook())


def time_warnings(blocks: list[AbstractAsyncContextManager[None]], call: Callable[[], object]) -> dict[str, float]:
    """Makes a call that times out beside `blocks`. Returns each warning, with the seconds for which it had waited."""
    found: dict[str, float] = {}

    def timed() -> None:
        def record(message: Warning | str, _category: object, filename: str, *_: object) -> None:
            assert filename == __file__
            assert str(message) not in found
            found[str(message)] = time.monotonic() - started

        started = time.monotonic()
        with warnings.catch_warnings(action="always", category=RuntimeWarning), pytest.raises(sluice.AcquireTimeout):
            warnings.showwarning = record  # type: ignore[assignment]
            call()

    call_beside(blocks, timed)
    return found


@pytest.mark.parametrize("form", ["with", "aacquire"])
def test_long_wait_warns_if_another_replica_holds_the_rest(backend: Backend, client: sluice.Client, form: str) -> None:
    backend.create({"gpu": 2})
    request = sluice.concurrency("gpu", timeout=LONG_WAIT + 4)
    replica = backend.client().concurrency("gpu", timeout=TIMEOUT)

    # Another thread holds the replica's slot, so that this thread's blocks do not include it.
    with ThreadPoolExecutor(1) as threads:
        slots = threads.submit(replica.acquire).result(TIMEOUT)
        try:
            [(message, waited)] = time_warnings([hold(request, form)], lambda: enter(request)).items()
        finally:
            slots.release()
    assert "limit gpu has waited 10 s while tasks of its event loop hold that limit" in message
    assert "deadlock" not in message
    assert waited >= LONG_WAIT


def test_long_wait_for_a_shared_lock_warns() -> None:
    reader = sluice.lock("deploy", shared=True, timeout=LONG_WAIT + 4)
    with sluice.embedded(locks=["deploy"]):
        [message] = time_warnings([hold(sluice.lock("deploy"), "async with")], lambda: enter(reader))
    assert "lock deploy has waited 10 s" in message


def test_long_wait_does_not_repeat_the_deadlock_warning() -> None:
    request = sluice.concurrency("gpu", timeout=LONG_WAIT + 4)
    with sluice.embedded({"gpu": 1}):
        [message] = time_warnings([hold(request, "async with")], lambda: enter(request))
    assert message.startswith("possible deadlock")


def test_long_wait_does_not_warn_if_tasks_hold_none_of_the_limit() -> None:
    closed = sluice.concurrency("closed", timeout=LONG_WAIT + 4)
    with sluice.embedded({"gpu": 1, "closed": 0}):
        assert not time_warnings([hold(sluice.concurrency("gpu"), "with")], lambda: enter(closed))


@pytest.mark.parametrize("form", ["with", "async with"])
def test_long_wait_ignores_blocks_of_the_calling_task(form: str) -> None:
    request = sluice.concurrency("gpu", timeout=LONG_WAIT + 4)

    async def cell() -> None:
        async with hold(request, form):
            with pytest.raises(sluice.AcquireTimeout):
                enter(request)

    with sluice.embedded({"gpu": 2}), ThreadPoolExecutor(1) as threads, warnings.catch_warnings(action="error"):
        slots = threads.submit(request.acquire).result(TIMEOUT)
        try:
            asyncio.run(cell())
        finally:
            slots.release()


@pytest.mark.parametrize("form", ["with", "async with", "AsyncExitStack"])
def test_deadlock_with_a_block_of_the_calling_task_blames_no_other_task(form: str) -> None:
    request = sluice.concurrency("gpu", timeout=0.1)

    async def cell() -> None:
        async with hold(request, form):
            with pytest.raises(RuntimeWarning, match="an enclosing block holds 1 of 1 slots"):
                enter(request)

    with sluice.embedded({"gpu": 1}):
        asyncio.run(cell())


def test_grant_after_three_seconds_does_not_warn() -> None:
    request = sluice.concurrency("gpu", timeout=TIMEOUT)
    with sluice.embedded({"gpu": 2}), ThreadPoolExecutor(1) as threads, warnings.catch_warnings(action="error"):
        release = threading.Timer(3, threads.submit(request.acquire).result(TIMEOUT).release)
        release.start()
        call_beside([hold(request, "async with")], lambda: enter(request))
        release.join()
