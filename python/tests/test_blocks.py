"""Exiting a block releases that block's slots or raises: from any thread or task, and with a pending signal."""

import asyncio
import logging
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT, TRIPWIRE, Interrupted, wait_for_usage


@pytest.fixture
def local() -> Iterator[sluice.Client]:
    with sluice.embedded({"db": 3}, ["schema"]) as client:
        yield client


@pytest.fixture(params=["db", "schema"])
def key(request: pytest.FixtureRequest, local: sluice.Client) -> str:
    return str(request.param)


@pytest.fixture
def block(key: str) -> Any:
    """A request or lock that can be entered three times concurrently."""
    return sluice.concurrency(key) if key == "db" else sluice.lock(key, shared=True)


def states(all_slots: list[sluice.Slots]) -> str:
    """Returns the first letter of each state: h for held, r for released."""
    return "".join(slots.state[0] for slots in all_slots)


def test_another_thread_closes_an_exit_stack(block: Any) -> None:
    stacks = [ExitStack() for _ in range(3)]
    slots = [stack.enter_context(block) for stack in stacks]
    with ThreadPoolExecutor() as threads:
        for index, expected in ((1, "hrh"), (0, "rrh"), (2, "rrr")):
            threads.submit(stacks[index].close).result(TIMEOUT)
            assert states(slots) == expected


def test_another_task_closes_an_exit_stack(block: Any) -> None:
    async def main() -> None:
        stacks = [AsyncExitStack() for _ in range(3)]
        slots = await asyncio.gather(*(stack.enter_async_context(block) for stack in stacks))
        for index, expected in ((1, "hrh"), (0, "rrh"), (2, "rrr")):
            await stacks[index].aclose()
            assert states(slots) == expected

    asyncio.run(main())


def test_exit_stack_that_cannot_be_paired_warns(local: sluice.Client, key: str, block: Any) -> None:
    # A future `contextlib` that looks up `__exit__` only when its stack closes.
    enter = eval("lambda block: block.__enter__()", {"__name__": "contextlib"})
    with pytest.warns(RuntimeWarning, match="cannot pair .* with its exit stack") as warned:
        slots = enter(block)
    assert [warning.filename for warning in warned] == [__file__]
    block.__exit__(None, None, None)
    assert states([slots]) == "r"

    # These tests turn warnings into errors.
    with pytest.raises(RuntimeWarning):
        enter(block)
    wait_for_usage(local, key, 0, 0)


def test_exit_stack_accepts_an_overridden_exit(local: sluice.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sluice.Lock, "__exit__", lambda lock, *_: lock.release())
    with ExitStack() as stack:
        slots = stack.enter_context(sluice.lock("schema"))
    assert states([slots]) == "r"


def test_direct_exit_prefers_the_entry_of_its_thread(block: Any) -> None:
    with ThreadPoolExecutor(1) as one, ThreadPoolExecutor(1) as two:
        slots = [thread.submit(block.__enter__).result(TIMEOUT) for thread in (one, two)]
        two.submit(block.__exit__, None, None, None).result(TIMEOUT)
    assert states(slots) == "hr"
    block.__exit__(None, None, None)
    assert states(slots) == "rr"
    with pytest.raises(RuntimeError, match="not acquired"):
        block.__exit__(None, None, None)


def test_direct_exit_does_not_affect_other_blocks(local: sluice.Client) -> None:
    request = sluice.concurrency("db")
    slots = [request.__enter__()]
    with ExitStack() as stack, request as own:
        slots += [stack.enter_context(request), own]
        request.__exit__(None, None, None)
        assert states(slots) == "rhh"
    assert states(slots) == "rrr"


def test_block_can_be_exited_and_reentered(local: sluice.Client, key: str, block: Any) -> None:
    def step_out() -> None:
        block.__exit__(None, None, None)
        wait_for_usage(local, key, 0, 0)
        block.__enter__()

    with block:
        step_out()
    with ExitStack() as stack:
        stack.enter_context(block)
        step_out()
    wait_for_usage(local, key, 0, 0)


def test_earlier_exit_lookup_is_not_paired(local: sluice.Client) -> None:
    request = sluice.concurrency("db")
    earlier = request.__exit__
    slots = request.__enter__()
    del earlier
    slots.check()
    request.__exit__(None, None, None)


@pytest.mark.usefixtures("interrupts")
@pytest.mark.parametrize("level", [logging.WARNING, logging.INFO])
def test_signal_at_block_exit_still_releases(
    local: sluice.Client, key: str, block: Any, caplog: pytest.LogCaptureFixture, level: int
) -> None:
    caplog.set_level(level, "sluice")

    async def in_a_task() -> None:
        async with block:
            _ = signal.SIGUSR1 in TRIPWIRE
        await asyncio.sleep(0)

    # The exceptions are retained, so that the release cannot depend on the destruction of their frames.
    with pytest.raises(Interrupted) as first, block:
        _ = signal.SIGUSR1 in TRIPWIRE
    wait_for_usage(local, key, 0, 0)
    with pytest.raises(Interrupted) as second:
        asyncio.run(in_a_task())
    wait_for_usage(local, key, 0, 0)
    assert first.value is not second.value


@pytest.mark.usefixtures("interrupts")
def test_signal_before_release_still_releases(local: sluice.Client) -> None:
    lock = sluice.lock("schema")

    async def in_a_task() -> None:
        assert await lock.aacquire()
        _ = signal.SIGUSR1 in TRIPWIRE
        lock.release()

    assert lock.acquire()
    with pytest.raises(Interrupted):
        _ = signal.SIGUSR1 in TRIPWIRE
        lock.release()
    wait_for_usage(local, "schema", 0, 0)
    with pytest.raises(Interrupted):
        asyncio.run(in_a_task())
    wait_for_usage(local, "schema", 0, 0)
