"""Stateful property test: locks and limits behave like the locks and semaphores of `threading` and `asyncio`.

Every step is applied to a Sluice object and to its model. Both must raise the same exceptions, and have the same number
of holders afterwards. `SLUICE_SEED` selects the seed, and `SLUICE_SEEDS` the number of histories.
"""

import asyncio
import gc
import inspect
import os
import signal
import threading
from collections.abc import Awaitable, Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, suppress
from dataclasses import dataclass
from typing import Any

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

import sluice
from conftest import TIMEOUT, TRIPWIRE, Interrupted, wait_for_usage

SLOTS = 3
MODELS: dict[str, Callable[[], Any]] = {
    "threading.Lock": threading.Lock,
    "threading.Semaphore": lambda: threading.Semaphore(SLOTS),
    "asyncio.Lock": asyncio.Lock,
    "asyncio.Semaphore": lambda: asyncio.Semaphore(SLOTS),
}


@dataclass
class Acquisition:
    """An acquisition: the function that ends it, and the value that it returned."""

    end: Callable[[], Any]
    value: object = None


def decorate(target: Any, function: Callable[[], Any]) -> Callable[[], Any]:
    """Uses Sluice's decorator, or the equivalent block for a model."""

    def run() -> None:
        with target:
            function()

    async def run_async() -> None:
        async with target:
            await function()

    if callable(target):
        return target(function)  # type: ignore[no-any-return]
    return run_async if inspect.iscoroutinefunction(function) else run


def by_with(target: Any) -> Acquisition:
    def block() -> Generator[object]:
        with target as value:
            yield value

    generator = block()
    return Acquisition(generator.close, next(generator))


def by_stack(target: Any) -> Acquisition:
    stack = ExitStack()
    return Acquisition(stack.close, stack.enter_context(target))


def by_enter(target: Any) -> Acquisition:
    # A direct `__exit__` cannot identify its acquisition, so the value is not checked.
    target.__enter__()
    return Acquisition(lambda: target.__exit__(None, None, None))


def by_acquire(target: Any) -> Acquisition:
    value = target.acquire()
    return Acquisition(target.release if value is True else value.release, value)


async def by_task(target: Any, *, is_decorated: bool = False) -> Acquisition:
    loop = asyncio.get_running_loop()
    entered, finished = loop.create_future(), loop.create_future()

    async def body(value: object = None) -> None:
        entered.set_result(value)
        await finished

    async def block() -> None:
        async with target as value:
            await body(value)

    task = loop.create_task(decorate(target, body)() if is_decorated else block())

    async def cancel() -> None:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task

    return Acquisition(cancel, await entered)


async def by_decorator(target: Any) -> Acquisition:
    return await by_task(target, is_decorated=True)


async def by_async_stack(target: Any) -> Acquisition:
    stack = AsyncExitStack()
    return Acquisition(stack.aclose, await stack.enter_async_context(target))


async def by_aacquire(target: Any) -> Acquisition:
    value = await getattr(target, "aacquire", target.acquire)()
    owner = target if value is True else value
    return Acquisition(getattr(owner, "arelease", owner.release), value)


class Machine(RuleBasedStateMachine):
    """Applies the same steps to a Sluice object and to its model."""

    def __init__(self) -> None:
        super().__init__()
        self.client = sluice.embedded({"limit": SLOTS}, ["lock"])
        self.threads = [ThreadPoolExecutor(1), ThreadPoolExecutor(1)]
        self.loop = asyncio.new_event_loop()
        self.loop.set_exception_handler(lambda *_: None)  # steps abandon tasks
        self.is_dropped = False
        self.holds: list[tuple[Callable[..., Any], Acquisition, Acquisition]] = []

    @initialize(name=st.sampled_from(list(MODELS)))
    def choose(self, name: str) -> None:
        self.is_lock, self.is_async = name.endswith("Lock"), name.startswith("asyncio")
        self.model = MODELS[name]()
        self.real: Any = self.client.lock("lock") if self.is_lock else self.client.concurrency("limit")

    def held(self) -> int:
        return int(self.model.locked() if self.is_lock else SLOTS - self.model._value)

    def is_full(self) -> bool:
        return self.held() == (1 if self.is_lock else SLOTS)

    def run(self, where: int, function: Callable[..., Any], *arguments: Any) -> Any:
        """Calls the function in a new task or in one of three threads. Returns its result, or `RuntimeError`."""

        async def in_a_task() -> Any:
            result = function(*arguments)
            return await asyncio.wait_for(result, TIMEOUT) if isinstance(result, Awaitable) else result

        try:
            if self.is_async:
                return self.loop.run_until_complete(in_a_task())
            return (
                self.threads[where - 1].submit(function, *arguments).result(TIMEOUT) if where else function(*arguments)
            )
        except RuntimeError:
            return RuntimeError

    @precondition(lambda self: not self.is_full())
    @rule(variant=st.integers(0, 3), where=st.integers(0, 2))
    def acquire(self, variant: int, where: int) -> None:
        in_threads = (by_with, by_stack, by_enter, by_acquire)
        in_tasks = (by_task, by_async_stack, by_decorator, by_aacquire)
        how: Callable[..., Any] = in_tasks[variant] if self.is_async else in_threads[variant]
        self.holds.append((how, self.run(where, how, self.real), self.run(where, how, self.model)))

    @precondition(lambda self: self.holds)
    @rule(index=st.integers(0, SLOTS), where=st.integers(0, 2))
    def release(self, index: int, where: int) -> None:
        _, real, model = self.holds.pop(index % len(self.holds))
        assert (self.run(where, real.end) is RuntimeError) == (self.run(where, model.end) is RuntimeError)

    @precondition(lambda self: self.is_lock and not self.is_dropped)
    @rule(where=st.integers(0, 2))
    def release_the_lock_of_any_holder(self, where: int) -> None:
        assert self.run(where, self.real.release) == self.run(where, self.model.release)

    @precondition(lambda self: self.holds and self.held())
    @rule(index=st.integers(0, SLOTS))
    def collect(self, index: int) -> None:
        how, real, model = self.holds.pop(index % len(self.holds))
        if how in (by_acquire, by_aacquire) and not self.is_lock:
            # The one difference from the model: collected slots are released, with a warning.
            self.run(0, model.end)
            with pytest.warns(RuntimeWarning, match="garbage-collected"):  # noqa: PT031
                del real
                gc.collect()
        else:
            del real, model
            gc.collect()

    @precondition(lambda self: self.is_lock and self.is_full())
    @rule()
    def drop_the_acquired_lock(self) -> None:
        if [how for how, *_ in self.holds] in ([by_acquire], [by_aacquire]):
            # Nothing can release the lock from here on.
            self.holds.clear()
            self.real, self.is_dropped = self.client.lock("lock"), True
            gc.collect()

    @precondition(lambda self: not self.is_async and not self.is_full())
    @rule(is_decorated=st.booleans())
    def interrupt(self, is_decorated: bool) -> None:
        def body() -> None:
            self.holders_match(extra=1)
            _ = signal.SIGUSR1 in TRIPWIRE

        # `threading.Semaphore.__exit__` is written in Python and can be interrupted, so the model is skipped.
        with pytest.raises(Interrupted):
            if is_decorated:
                decorate(self.real, body)()
            else:
                with self.real:
                    _ = signal.SIGUSR1 in TRIPWIRE
            self.held()

    @precondition(lambda self: not self.is_async and self.is_full())
    @rule(where=st.integers(0, 2))
    def fail_to_acquire(self, where: int) -> None:
        assert self.run(where, self.model.acquire, False) is False
        if self.is_lock:
            assert self.run(where, self.real.acquire, False) is False
        else:
            with pytest.raises(sluice.NotFree):
                self.run(where, self.client.concurrency("limit", wait=False).acquire)

    @precondition(lambda self: self.is_async and self.is_full())
    @rule()
    def cancel_a_waiter(self) -> None:
        async def wait(target: Any) -> bool:
            task = asyncio.create_task(by_aacquire(target))
            await asyncio.sleep(0)
            was_waiting = task.cancel()
            await asyncio.wait([task])
            return was_waiting

        assert self.run(0, wait, self.real) == self.run(0, wait, self.model)
        wait_for_usage(self.client, "lock" if self.is_lock else "limit", self.held(), 0)

    @invariant()
    def holders_match(self, extra: int = 0) -> None:
        limit = self.client.look("lock" if self.is_lock else "limit")
        assert limit
        assert limit.held == self.held() + extra

    @invariant()
    def open_blocks_have_their_slots(self) -> None:
        if not self.is_lock:
            assert all(real.value.state == "held" for _, real, _ in self.holds if isinstance(real.value, sluice.Slots))

    def teardown(self) -> None:
        for _, *holds in self.holds:
            for hold in holds:
                self.run(0, hold.end)
        self.loop.close()
        self.client.close(0)
        for thread in self.threads:
            thread.shutdown()


# `gc.freeze` hides the dictionary that holds Hypothesis's own generator, so Hypothesis takes that for garbage.
@pytest.mark.filterwarnings("ignore:It looks like `register_random`")
@pytest.mark.usefixtures("interrupts")
def test_locks_and_limits_match_their_models() -> None:
    histories = int(os.environ.get("SLUICE_SEEDS", "100"))
    options = settings(
        max_examples=histories,
        stateful_step_count=20,
        deadline=None,
        database=None,
        # The `explain` phase traces lines, which lets a signal handler run just before `__exit__`.
        phases=[Phase.generate, Phase.shrink],
        suppress_health_check=list(HealthCheck),
    )
    # Keeps `gc.collect()` fast: it then examines only the objects that the test creates.
    gc.freeze()
    # Hypothesis registers a GC callback, which would swallow the exception from a pending signal.
    gc.disable()
    try:
        run_state_machine_as_test(seed(int(os.environ.get("SLUICE_SEED", "1")))(Machine), settings=options)
    finally:
        gc.enable()
        gc.unfreeze()
