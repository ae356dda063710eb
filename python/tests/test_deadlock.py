"""A request that cannot fit beside the blocks that it suspends raises. Another long wait for own slots warns."""

import asyncio
import threading
import time
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from typing import Any

import pytest

import forms
import sluice
from conftest import TIMEOUT, Backend

CHECKED_AFTER = 2.5
"""A wait that is long enough for the check, in seconds."""
LONG_WAIT = 10
"""The wait after which the manual promises a warning, in seconds."""

LIMITERS: dict[str, tuple[Callable[[], Any], Callable[[], Any]]] = {
    "limit": (lambda: sluice.concurrency("gpu"), lambda: sluice.concurrency("gpu", 2)),
    "lock": (lambda: sluice.lock("deploy"), lambda: sluice.lock("deploy")),
    "upgrade": (lambda: sluice.lock("deploy", shared=True), lambda: sluice.lock("deploy")),
    "downgrade": (lambda: sluice.lock("deploy"), lambda: sluice.lock("deploy", shared=True)),
}


@pytest.fixture
def threads() -> Iterator[ThreadPoolExecutor]:
    """A pool with a running thread, so that the process never has only one."""
    with ThreadPoolExecutor() as pool:
        pool.submit(int).result()
        yield pool


def enter(limiter: Any) -> None:
    with limiter:
        pass


@pytest.mark.parametrize("kind", LIMITERS)
@pytest.mark.usefixtures("threads")
def test_nested_block_raises(backend: Backend, client: sluice.Client, kind: str) -> None:
    backend.create({"gpu": 2}, ("deploy",))
    outer, inner = LIMITERS[kind]

    async def main() -> None:
        async with outer():
            with pytest.raises(sluice.Denied, match="blocks that this wait suspends hold"):
                async with inner():
                    pass
            with pytest.raises(sluice.Denied, match="blocks that this wait suspends hold"):
                await inner().aacquire()

    async def supervise() -> None:
        await asyncio.wait_for(asyncio.create_task(main()), TIMEOUT)

    asyncio.run(supervise())
    with outer(), pytest.raises(sluice.Denied, match=r"^deadlock: waiting for .*exit the outer block") as raised:
        enter(inner())
    assert raised.value.keys in (("gpu",), ("deploy",))
    # The denied requests have left nothing in the queue.
    enter(sluice.concurrency("gpu", 2, lock="deploy", timeout=TIMEOUT))


def test_nested_block_of_a_pooled_claim_raises(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})
    request = sluice.concurrency("gpu")
    for _ in range(10):
        enter(request)
    with request, pytest.raises(sluice.Denied, match="deadlock"):
        enter(request)


@pytest.mark.usefixtures("threads")
def test_wait_that_blocks_the_loop_of_the_holders_raises(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 2})

    async def query() -> None:
        with sluice.concurrency("gpu"):
            await asyncio.sleep(0)

    async def main() -> list[BaseException | None]:
        return list(await asyncio.gather(query(), query(), query(), return_exceptions=True))

    first, second, third = asyncio.run(main())
    assert (first, second) == (None, None)
    assert isinstance(third, sluice.Denied)
    assert "use `async with`" in str(third)


@pytest.mark.parametrize("form", ["as", "lock", "wrapper", "worker", "task"])
def test_each_form_of_an_enclosing_block_raises(form):
    with sluice.embedded({"gpu": 1, "db:*": 1}, ["deploy"]):
        request = {"lock": sluice.lock("deploy"), "worker": sluice.worker("a").concurrency("db")}.get(
            form, sluice.concurrency("gpu")
        )

        async def in_task():
            enter(request)

        outer = forms.wrapped(request) if form == "wrapper" else request
        with outer as _slots, pytest.raises(sluice.Denied, match=r"^deadlock: .*pass timeout="):
            asyncio.run(in_task()) if form == "task" else enter(request)


def test_slots_of_tasks_and_of_an_enclosing_block_add_up():
    request = sluice.concurrency("gpu")

    def enter_twice():
        with request, pytest.raises(sluice.Denied, match="2 of 2 slots"):
            enter(request)

    with sluice.embedded({"gpu": 2}):
        call_beside(hold(request, "async with"), enter_twice)


def test_timeout_lets_another_thread_release_the_enclosing_block():
    with sluice.embedded({"gpu": 1}), sluice.concurrency("gpu") as slots:
        threading.Timer(CHECKED_AFTER, slots.release).start()
        enter(sluice.concurrency("gpu", timeout=TIMEOUT))


def test_second_acquire_blocks_until_the_first_is_released():
    with sluice.embedded({"gpu": 1}):
        threading.Timer(CHECKED_AFTER, sluice.concurrency("gpu").acquire().release).start()
        sluice.concurrency("gpu").acquire().release()


def test_nested_shared_lock_does_not_raise():
    with sluice.embedded(locks=["deploy"]), sluice.lock("deploy", shared=True):
        enter(sluice.lock("deploy", shared=True))


def test_release_through_a_new_object_names_the_way_out():
    with sluice.embedded(locks=["deploy"]):
        sluice.lock("deploy").acquire()
        with pytest.raises(RuntimeError, match="If that object is gone, exit the process or restart"):
            sluice.lock("deploy").release()


def test_wait_for_another_holder_does_not_raise(threads: ThreadPoolExecutor) -> None:
    with sluice.embedded({"gpu": 2}), sluice.concurrency("gpu"):
        threading.Timer(CHECKED_AFTER, threads.submit(sluice.concurrency("gpu").acquire).result().release).start()
        enter(sluice.concurrency("gpu"))


def test_equal_key_of_another_client_does_not_raise(threads: ThreadPoolExecutor) -> None:
    with sluice.embedded({"gpu": 1}), sluice.concurrency("gpu"), sluice.embedded({"gpu": 1}):
        threading.Timer(CHECKED_AFTER, threads.submit(sluice.concurrency("gpu").acquire).result().release).start()
        enter(sluice.concurrency("gpu"))


def test_slots_that_expire_do_not_raise() -> None:
    async def main() -> None:
        async with sluice.concurrency("gpu", max_hold=1), sluice.concurrency("gpu"):
            await asyncio.sleep(TIMEOUT)

    with sluice.embedded({"gpu": 1}), pytest.raises(sluice.SlotsLost):
        asyncio.run(main())


def test_default_timeout_of_the_client_applies() -> None:
    client = sluice.Client(_embedded=sluice.embedded({"gpu": 1}), timeout=CHECKED_AFTER)
    with client, sluice.concurrency("gpu"), pytest.raises(sluice.AcquireTimeout):
        enter(sluice.concurrency("gpu"))


def test_lowered_limit_does_not_raise() -> None:
    with sluice.embedded({"gpu": 3}) as client, sluice.concurrency("gpu", 2):
        client.define({"gpu": 1})
        threading.Timer(CHECKED_AFTER, client.define, [{"gpu": 3}]).start()
        enter(sluice.concurrency("gpu"))


def test_disabled_limit_does_not_raise() -> None:
    async def main() -> None:
        async with sluice.concurrency("gpu"):
            client.define({"gpu": {"slots": 1, "mode": "Disabled"}})
            await sluice._aio.settled(sluice.concurrency("gpu")._check_deadlock(client))

    with sluice.embedded({"gpu": 1}) as client:
        asyncio.run(main())


def test_task_that_outlives_the_enclosing_block_does_not_raise() -> None:
    request = sluice.concurrency("gpu")

    async def child() -> None:
        async with request:
            pass

    async def parent() -> None:
        asyncio.get_running_loop().set_task_factory(getattr(asyncio, "eager_task_factory", None))
        async with request:
            task = asyncio.create_task(child())
            await asyncio.sleep(1)
        await task

    with sluice.embedded({"gpu": 1}), asyncio.Runner() as runner:
        runner.run(parent())
        with request:
            task = runner.get_loop().create_task(child())
            runner.run(asyncio.sleep(1))
        runner.get_loop().run_until_complete(task)


@asynccontextmanager
async def hold(request, form):
    """Holds the slots through one of the calls that can acquire them."""
    async with AsyncExitStack() as stack:
        if form == "async with":
            async with request:
                yield
            return
        if form == "ExitStack":
            stack.enter_context(ExitStack()).enter_context(request)
        else:
            stack.callback((request.acquire() if form == "acquire" else await request.aacquire()).release)
        yield


def call_beside(block, call):
    """Makes a synchronous call in one task while another task of its loop is suspended inside `block`."""

    async def suspend(barrier):
        async with block:
            await barrier.wait()
            await barrier.wait()

    async def main():
        barrier = asyncio.Barrier(2)
        task = asyncio.create_task(suspend(barrier))
        await barrier.wait()
        try:
            call()
        finally:
            await barrier.wait()
            await task

    asyncio.run(main())


def test_long_wait_warns_once_if_the_caller_holds_some_of_the_limit():
    """The cases run concurrently, each on the limit of its name, of which the main thread holds one slot."""

    def in_loop(form):
        return lambda request: call_beside(hold(request, form), lambda: enter(request))

    def acquire_twice(request):
        slots = request.acquire()
        try:
            request.acquire()
        finally:
            slots.release()

    def nest(request):
        with request:
            enter(request)

    async def nest_in_task(request):
        async with request, request:
            pass

    def hold_another(request):
        with sluice.concurrency("other"), ThreadPoolExecutor(1) as thread, thread.submit(request.acquire).result():
            enter(request)

    cases = {
        "acquire": (acquire_twice, "release it first"),
        "block": (nest, "request all slots together"),
        "task": (lambda request: asyncio.run(nest_in_task(request)), "exit the outer block first"),
        "loop-block": (in_loop("async with"), "use `async with`"),
        "loop-stack": (in_loop("ExitStack"), "use `async with`"),
        "loop-acquire": (in_loop("acquire"), "use `async with`"),
        "loop-aacquire": (in_loop("aacquire"), "use `async with`"),
        "unrelated": (hold_another, None),
    }
    found = []

    def record(message, _category, filename, *_):
        found.append((str(message), filename, time.monotonic() - started))

    with (
        sluice.embedded({**dict.fromkeys(cases, 2), "other": 1}),
        sluice.concurrency(list(cases)),
        warnings.catch_warnings(action="always", category=RuntimeWarning),
        ThreadPoolExecutor(len(cases)) as threads,
    ):
        warnings.showwarning, started = record, time.monotonic()
        calls = [
            threads.submit(call, sluice.concurrency(key, timeout=LONG_WAIT + 4)) for key, (call, _) in cases.items()
        ]
        assert all(isinstance(call.exception(), sluice.AcquireTimeout) for call in calls)

    for key, (_, fix) in cases.items():
        messages = [message for message, _, _ in found if f"for limit {key} has waited 10 s" in message]
        assert [fix in message for message in messages] == ([True] if fix else []), key
    assert all(filename == __file__ and waited >= LONG_WAIT for _, filename, waited in found)
