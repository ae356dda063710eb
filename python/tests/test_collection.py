"""Garbage collection never ends a hold silently, and a block that can never resume holds nothing."""

import asyncio
import gc
import inspect
import subprocess
import sys
import threading
import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, suppress
from typing import Any

import pytest
import uvloop

import sluice
from conftest import TIMEOUT, Backend, Cluster, wait_for_usage

NewLoop = Callable[[], asyncio.AbstractEventLoop]
each_loop = pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uv"])


@pytest.fixture
def local() -> Iterator[sluice.Client]:
    with sluice.embedded({"gpu": 1, "disk:*": 1}, ["deploy"]) as client:
        yield client


@pytest.fixture(params=["gpu", "deploy"])
def target(request: pytest.FixtureRequest, local: sluice.Client) -> tuple[str, Any]:
    """A key, and a request or lock for it."""
    return request.param, sluice.concurrency("gpu") if request.param == "gpu" else sluice.lock("deploy")


def silence_errors(loop: asyncio.AbstractEventLoop) -> asyncio.AbstractEventLoop:
    """Stops the loop from logging the tasks that these tests abandon."""
    loop.set_exception_handler(lambda *_: None)
    return loop


def test_acquired_lock_outlives_its_object_and_client(backend: Backend) -> None:
    backend.create({}, ("sync", "async"))
    assert backend.client().lock("sync").acquire(timeout=TIMEOUT)
    assert asyncio.run(backend.client().lock("async").aacquire(timeout=TIMEOUT))
    gc.collect()
    other = backend.client()
    assert not other.lock("sync").acquire(timeout=0.5)
    assert not other.lock("async").acquire(blocking=False)


def test_released_lock_is_collected(local: sluice.Client) -> None:
    lock = sluice.lock("deploy")
    assert lock.acquire()
    lock.release()
    reference = weakref.ref(lock)
    del lock
    assert reference() is None


def test_managed_lock_outlives_its_client(backend: Backend) -> None:
    if not isinstance(backend, Cluster):
        pytest.skip("an unreachable embedded client has no contenders")
    backend.create({}, ("report",))
    assert sluice.Locks(backend.client()).acquire("report", "a")
    gc.collect()
    other = backend.client()
    assert not other.locks.acquire("report", "b", 0.5)
    assert other.locks.acquire("other", "b")
    assert other.locks.release("other", "b")
    reference = weakref.ref(other)
    del other
    gc.collect()
    assert reference() is None


def test_threads_that_race_to_create_the_manager_keep_their_locks(local: sluice.Client) -> None:
    barrier, create = threading.Barrier(2), local._lock_manager

    def create_together() -> Any:
        barrier.wait(TIMEOUT)
        return create()

    local._lock_manager = create_together  # type: ignore[method-assign]
    with ThreadPoolExecutor(2) as threads:
        assert all(threads.map(lambda key: local.locks.acquire(key, "a"), ["one", "two"]))
    gc.collect()
    assert not any(local.locks.acquire(key, "b", 0.1) for key in ("one", "two"))


def detached() -> str:
    return sluice.concurrency("gpu", own_claim=True).acquire().detach()


async def by_aacquire() -> None:
    await sluice.concurrency("gpu").aacquire()


async def by_aresume() -> None:
    await sluice.aresume(detached())


def by_acquire() -> None:
    sluice.concurrency("gpu").acquire()


def by_resume() -> None:
    sluice.resume(detached())


def by_worker() -> None:
    sluice.worker("one").concurrency("disk").acquire()


@pytest.mark.parametrize("drop", [by_acquire, by_aacquire, by_resume, by_aresume, by_worker])
def test_dropped_slots_warn_at_the_line_that_acquired(local: sluice.Client, drop: Callable[[], Any]) -> None:
    with pytest.warns(RuntimeWarning, match=r"released \S+=1 because .* garbage-collected") as warned:
        asyncio.run(drop()) if inspect.iscoroutinefunction(drop) else drop()
    assert [(it.filename, it.lineno) for it in warned] == [(__file__, drop.__code__.co_firstlineno + 1)]
    wait_for_usage(local, "disk:one" if drop is by_worker else "gpu", 0, 0)


def test_warning_preserves_a_propagating_exception(local: sluice.Client) -> None:
    with pytest.warns(RuntimeWarning, match="garbage-collected"), pytest.raises(ZeroDivisionError):
        print(sluice.concurrency("gpu").acquire(), 1 / 0)


def test_warning_is_displayed_by_default_once_and_not_at_exit() -> None:
    program = """import sluice
sluice.use(sluice.embedded({"gpu": 1}))
for _ in range(3):
    sluice.concurrency("gpu").acquire()
held_until_exit = sluice.concurrency("gpu").acquire()
"""
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=TIMEOUT)
    assert result.stderr.startswith("<string>:4: RuntimeWarning: released gpu=1")
    assert result.stderr.count("Warning") == 1


def test_discarded_exit_stack_releases_nothing(local: sluice.Client, target: tuple[str, Any]) -> None:
    key, block = target
    with ExitStack() as stack:
        stack.enter_context(block)
        stack.pop_all()
    gc.collect()
    wait_for_usage(local, key, 1, 0)
    block.__exit__(None, None, None)
    wait_for_usage(local, key, 0, 0)


def test_collected_task_holds_nothing(local: sluice.Client, target: tuple[str, Any]) -> None:
    key, block = target

    async def hold() -> None:
        async with block:
            await asyncio.Future()

    async def main() -> None:
        task = silence_errors(asyncio.get_running_loop()).create_task(hold())
        await asyncio.sleep(0.01)
        wait_for_usage(local, key, 1, 0)
        del task
        gc.collect()
        wait_for_usage(local, key, 0, 0)

    asyncio.run(main())


@each_loop
@pytest.mark.parametrize("rounds", [1, 3])
def test_task_of_a_closed_loop_holds_nothing(
    local: sluice.Client, target: tuple[str, Any], new_loop: NewLoop, rounds: int
) -> None:
    (key, block), loop = target, silence_errors(new_loop())

    async def hold() -> None:
        async with block:
            for _ in range(rounds - 1):
                await asyncio.sleep(0)
            loop.stop()
            await asyncio.sleep(TIMEOUT)

    task = loop.create_task(hold())
    loop.run_forever()
    wait_for_usage(local, key, 1, 0)
    with pytest.warns(RuntimeWarning, match="event loop was closed"):
        loop.close()
    wait_for_usage(local, key, 0, 0)
    assert not task.done()


@each_loop
def test_waiting_task_of_a_closed_loop_is_granted_nothing(local: sluice.Client, new_loop: NewLoop) -> None:
    loop = silence_errors(new_loop())
    with sluice.concurrency("gpu"):
        task = loop.create_task(sluice.concurrency("gpu").aacquire())
        loop.run_until_complete(asyncio.sleep(0))
        wait_for_usage(local, "gpu", 1, 1)
        loop.close()
    wait_for_usage(local, "gpu", 0, 0)
    assert not task.done()


def test_handed_over_block_outlives_its_loop(local: sluice.Client) -> None:
    stack = AsyncExitStack()
    slots = asyncio.run(stack.enter_async_context(sluice.concurrency("gpu")))
    gc.collect()
    slots.check()
    asyncio.run(stack.aclose())
    wait_for_usage(local, "gpu", 0, 0)


@pytest.mark.parametrize("how", ["statement", "stack", "slots"])
def test_destroyed_async_generator_holds_nothing(local: sluice.Client, how: str) -> None:
    request = sluice.concurrency("gpu")

    async def stream() -> AsyncIterator[None]:
        if how == "stack":
            async with AsyncExitStack() as stack:
                await stack.enter_async_context(request)
                yield
        else:
            async with request if how == "statement" else await request.aacquire():
                yield

    async def start() -> AsyncIterator[None]:
        await anext(generator := stream())
        return generator

    loop = asyncio.new_event_loop()
    generator = loop.run_until_complete(start())
    loop.close()
    wait_for_usage(local, "gpu", 1, 0)
    with pytest.warns(RuntimeWarning, match="released gpu=1"):
        del generator
    wait_for_usage(local, "gpu", 0, 0)


def test_stopped_loop_does_not_hide_a_loss_in_the_next_loop(local: sluice.Client) -> None:
    stopped = asyncio.new_event_loop()

    async def stop() -> None:
        async with sluice.concurrency("gpu"):
            stopped.stop()

    async def lose() -> None:
        with suppress(sluice.SlotsLost):
            async with sluice.concurrency("gpu"):
                await local.aclose(0)
                await asyncio.sleep(TIMEOUT)
                pytest.fail("the block was not cancelled")

    stopped.run_until_complete(stop())
    asyncio.run(lose())
    stopped.close()
