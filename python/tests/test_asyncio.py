"""Tests asyncio support: nothing leaks, however a wait finishes."""

import asyncio
import gc
import random
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import AsyncExitStack
from typing import Any

import pytest
import uvloop

import sluice
from conftest import TIMEOUT, wait_for_usage

Run = Callable[[Coroutine[Any, Any, Any]], Any]


@pytest.fixture(params=[asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Run:
    """Runs a coroutine to completion, on each event loop implementation."""
    return request.param  # type: ignore[no-any-return]


@pytest.fixture
def gpu() -> Iterator[sluice.Client]:
    """A client with one slot."""
    with sluice.embedded({"gpu": 1}) as client:
        yield client
        gc.collect()
        wait_for_usage(client, "gpu", 0, 0)


def test_tasks_are_mutually_exclusive(gpu: sluice.Client, run: Run) -> None:
    request, inside = sluice.concurrency("gpu"), 0

    @request
    async def work() -> None:
        nonlocal inside
        inside += 1
        assert inside == 1
        await asyncio.sleep(0)
        inside -= 1

    async def main() -> None:
        await asyncio.gather(*(work() for _ in range(200)))

    run(main())


def test_asyncio_timeout_cancels_a_wait(gpu: sluice.Client, run: Run) -> None:
    async def main() -> None:
        async with sluice.concurrency("gpu"):
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.02):
                    async with sluice.concurrency("gpu"):
                        pass

    run(main())


def test_cancellation_racing_a_grant_leaks_nothing(gpu: sluice.Client, run: Run) -> None:
    async def enter() -> None:
        async with sluice.concurrency("gpu"):
            pass

    async def main() -> None:
        choices = random.Random(1)
        for _ in range(500):
            held = await sluice.concurrency("gpu").aacquire()
            waiting = asyncio.create_task(enter())
            await asyncio.sleep(0)
            assert not waiting.done()
            parts: list[Callable[[], object]] = [held._end, waiting.cancel]
            choices.shuffle(parts)
            for part in parts:
                part()
                if choices.random() < 0.5:
                    await asyncio.sleep(0)
            await asyncio.gather(waiting, return_exceptions=True)

    run(main())


def test_closed_loop_cancels_its_waits(gpu: sluice.Client) -> None:
    for make in (asyncio.new_event_loop, uvloop.new_event_loop):
        loop = make()
        held = loop.run_until_complete(sluice.concurrency("gpu").aacquire())
        waiting = loop.create_task(sluice.concurrency("gpu").aacquire())
        loop.run_until_complete(asyncio.sleep(0.01))
        wait_for_usage(gpu, "gpu", 1, 1)
        loop.close()
        waiting._log_destroy_pending = False  # type: ignore[attr-defined]
        del waiting, loop
        gc.collect()
        wait_for_usage(gpu, "gpu", 1, 0)
        held.release()


def test_waiting_task_is_not_collected(gpu: sluice.Client, run: Run) -> None:
    async def main() -> None:
        held = await sluice.concurrency("gpu").aacquire()
        done = asyncio.Event()

        async def wait() -> None:
            async with sluice.concurrency("gpu"):
                done.set()

        asyncio.get_running_loop().call_soon(lambda: asyncio.ensure_future(wait()) and None)
        await asyncio.sleep(0.01)
        gc.collect()
        assert not done.is_set()
        await held.arelease()
        await asyncio.wait_for(done.wait(), TIMEOUT)

    run(main())


def test_generators_have_their_own_blocks(run: Run) -> None:
    async def hold(request: sluice.Request) -> AsyncIterator[sluice.Slots]:
        async with request as slots:
            yield slots

    async def main() -> None:
        request = sluice.concurrency("gpu")
        one, two = hold(request), hold(request)
        first, second = await anext(one), await anext(two)
        await one.aclose()  # type: ignore[attr-defined]
        assert (first.state, second.state) == ("released", "held")
        async with AsyncExitStack() as stack:
            third = await stack.enter_async_context(request)
            await two.aclose()  # type: ignore[attr-defined]
            assert (second.state, third.state) == ("released", "held")
        assert third.state == "released"

    with sluice.embedded({"gpu": 3}):
        run(main())


def test_other_task_can_wait_for_the_slots_of_a_block(run: Run) -> None:
    request = sluice.concurrency("gpu")

    async def main() -> None:
        async with request:
            waiting = asyncio.create_task(request.aacquire())
            await asyncio.sleep(1)
        await (await waiting).arelease()

    with sluice.embedded({"gpu": 1}):
        run(main())


def test_outer_cancellation_propagates(run: Run) -> None:
    async def hold() -> None:
        async with sluice.concurrency("gpu", max_hold=1):
            await asyncio.sleep(TIMEOUT)

    async def main() -> None:
        task = asyncio.create_task(hold())
        await asyncio.sleep(0.01)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    with sluice.embedded({"gpu": 1}):
        run(main())
