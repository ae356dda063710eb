"""Uses every public name as an application would. mypy and Pyright check this file, and a test runs it."""

import asyncio
import threading
from contextlib import AsyncExitStack, ExitStack
from datetime import timedelta
from typing import assert_type

import sluice


def clients() -> None:
    """Constructs clients, which sends no request."""
    previous = sluice.use(sluice.Client())
    assert_type(previous, sluice.Client)
    with sluice.Client(namespace="team", timeout=timedelta(minutes=1), if_unavailable="proceed") as team:
        assert_type(team, sluice.Client)
        assert_type(team.locks, sluice.Locks)
        assert_type(team.lock("schema"), sluice.Lock)
    assert_type(sluice.Client().close(), tuple[str, ...])
    assert_type(sluice.client(), sluice.Client)
    assert_type(sluice.__version__, str)
    sluice.use(previous)


@sluice.concurrency("db")
@sluice.lock("schema")
def migrate(table: str) -> int:
    """A decorated function retains its signature."""
    return len(table)


def slots() -> None:
    """Uses requests synchronously."""
    request = sluice.concurrency({"db": 2, "staging": 1}, lock="schema", timeout="1m", own_claim=True)
    assert_type(request, sluice.Request)
    with request as held:
        held.check()
        assert_type(held.name("staging"), str)
        assert_type(held.token("db"), int | None)
        assert_type(held.grants, tuple[sluice.Grant, ...])
    with ExitStack() as stack:
        assert_type(stack.enter_context(request), sluice.Slots)
    sluice.resume(request.acquire().detach()).release()
    assert_type(migrate("orders"), int)
    assert_type(sluice.look("db"), sluice.Limit | None)

    worker = sluice.worker("a")
    assert_type(worker, sluice.Worker)
    worker.concurrency("gpu").acquire().release()


def locks(client: sluice.Client) -> None:
    """Uses locks synchronously."""
    lock = sluice.lock("schema", timeout=60)
    with lock as held:
        assert_type(held, sluice.Slots)
    if lock.acquire(timeout="10s"):
        lock.release()
    with threading.Condition(lock):  # type: ignore[arg-type]
        assert_type(lock.locked(), bool)
    if client.locks.acquire("report", "run-7", timeout=10):
        client.locks.release("report", "run-7")


def rates() -> None:
    """Uses rate limits synchronously."""
    sluice.rate_limit("api", 2, timeout=60, create=sluice.Rate(100))
    sluice.spent("api", -1)
    sluice.spent({"api": 1})
    sluice.back_off("api", timedelta(milliseconds=1))


async def coroutines(client: sluice.Client) -> None:
    """Uses the asynchronous calls, and closes the client."""
    request, lock = client.concurrency("db", own_claim=True), client.lock("schema")
    async with request as held, lock as locked:
        assert_type((held, locked), tuple[sluice.Slots, sluice.Slots])
    async with AsyncExitStack() as stack:
        assert_type(await stack.enter_async_context(lock), sluice.Slots)
    held = await asyncio.create_task(request.aacquire())
    await (await sluice.aresume(held.detach())).arelease()
    if await lock.aacquire():
        await lock.arelease()
    await sluice.arate_limit("api")
    assert_type(await sluice.alook("db"), sluice.Limit | None)
    await client.aclose()


NOT_ACQUIRED: list[type[sluice.AcquireError]] = [
    sluice.AcquireTimeout,
    sluice.ClientClosed,
    sluice.Denied,
    sluice.Forbidden,
    sluice.IdConflict,
    sluice.LimitMissing,
    sluice.NotFree,
    sluice.Unavailable,
]
OTHER_ERRORS: list[type[sluice.SluiceError]] = [
    sluice.LockNotHeld,
    sluice.NoSlotName,
    sluice.ReleaseFailed,
    sluice.SlotsLost,
]


def main() -> None:
    """Runs everything on embedded limits."""
    clients()
    with sluice.embedded({"db": 2, "staging": ["amber"], "gpu:*": 1, "api": "100/s"}, ["schema"]) as client:
        slots()
        locks(client)
        rates()
        asyncio.run(coroutines(client))


if __name__ == "__main__":
    main()
