"""A call that can never succeed raises, and code in which the slots can still be released does not."""

import asyncio
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import anyio
import pytest

import sluice
from conftest import TIMEOUT, Backend

CHECKED_AFTER = 2.5
"""A wait that is long enough for the attempt at a proof, in seconds."""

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
            with pytest.raises(sluice.Denied, match="an enclosing block holds"):
                async with inner():
                    pass
            with pytest.raises(sluice.Denied, match="an enclosing block holds"):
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


PRELUDE = """
import asyncio, sluice, threading
sluice.use(sluice.embedded({"gpu": 1}, ["deploy"]))
gpu, lock = sluice.concurrency("gpu"), sluice.lock("deploy")
async def nest(inside):
    async with lock:
        inside(asyncio.get_running_loop())
        await lock.aacquire()
def daemon(work):
    timer = threading.Timer(2.5, work)
    timer.daemon = True
    timer.start()
"""


@pytest.mark.parametrize(
    ("program", "raises"),
    [
        ("slots = gpu.acquire(); gpu.acquire()", True),
        ("lock.acquire(); lock.acquire()", True),
        ("with gpu as slots, gpu: pass", True),
        ("with lock, lock: pass", True),
        ("asyncio.run(nest(id))", True),
        ("daemon(gpu.acquire().release); gpu.acquire().release()", False),
        ("with lock: daemon(lock.release); lock.acquire()", False),
        ("asyncio.run(nest(lambda loop: loop.call_later(0.2, lock.release)))", False),
    ],
)
def test_reachable_slots_prove_a_deadlock_only_if_no_other_code_can_run(program: str, raises: bool) -> None:
    result = subprocess.run([sys.executable, "-c", PRELUDE + program], capture_output=True, text=True, timeout=TIMEOUT)
    assert (result.returncode != 0, "Denied: deadlock" in result.stderr) == (raises, raises), result.stderr


def test_block_whose_slots_another_thread_releases_only_warns() -> None:
    with sluice.embedded({"gpu": 1}), sluice.concurrency("gpu") as slots:
        threading.Timer(CHECKED_AFTER, slots.release).start()
        with pytest.warns(RuntimeWarning, match="possible deadlock"):
            enter(sluice.concurrency("gpu"))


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


def test_timeout_of_the_task_applies_until_it_is_left() -> None:
    async def main() -> None:
        async with sluice.concurrency("gpu"):
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(CHECKED_AFTER) as _retained:
                    await sluice.concurrency("gpu").aacquire()
            with pytest.raises(TimeoutError), anyio.fail_after(CHECKED_AFTER):
                await sluice.concurrency("gpu").aacquire()
            with pytest.raises(sluice.Denied):
                await sluice.concurrency("gpu").aacquire()

    with sluice.embedded({"gpu": 1}):
        asyncio.run(main())


def test_lowered_limit_does_not_raise() -> None:
    with sluice.embedded({"gpu": 3}) as client, sluice.concurrency("gpu", 2):
        client.define({"gpu": 1})
        threading.Timer(CHECKED_AFTER, client.define, [{"gpu": 3}]).start()
        enter(sluice.concurrency("gpu"))


def test_disabled_limit_does_not_raise() -> None:
    async def main() -> None:
        async with sluice.concurrency("gpu"):
            client.define({"gpu": {"slots": 1, "mode": "Disabled"}})
            await sluice._aio.settled(sluice.concurrency("gpu")._prove_deadlock(client))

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
            await asyncio.sleep(0.1)
        await task

    with sluice.embedded({"gpu": 1}), asyncio.Runner() as runner:
        runner.run(parent())
        with request:
            task = runner.get_loop().create_task(child())
            runner.run(asyncio.sleep(0.1))
        runner.get_loop().run_until_complete(task)
