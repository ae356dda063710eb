"""The Python worker of `compare.py` and `uses.py`. The argument selects the library.

A worker reads `COMMAND KEY [ARGUMENT]` lines, and prints the start, end and number of operations of each, or the
microseconds that the table names. `sluice` and `worker.rs` have all commands.

| command | operation |
|---|---|
| `acquire`, `release`, `cycle` | acquires a slot, releases it, or does both. The argument is one of `REQUESTS` |
| `take` | takes from a rate limit |
| `saturate` | takes from a rate limit in a loop, for ARGUMENT seconds |
| `spend` | takes from a rate limit, and reports that the call used one more slot |
| `back-off` | suspends a rate limit for a millisecond, and takes from it |
| `try` | tries once to acquire a full limit |
| `transfer` | acquires a slot, detaches it, resumes it and releases it |
| `look` | reads a limit |
| `lock`, `unlock`, `lock-cycle`, `wait` | calls the lock manager |
| `tasks` | runs ARGUMENT tasks that each hold a slot once |
| `embedded` | runs one task for each of ARGUMENT workers of a new embedded family |
| `embedded-tasks` | runs ARGUMENT tasks on a new embedded limit of 10 slots |
| `refuse` | `REQUEST,CALLS,SPACING,TIMEOUT` in ms: calls that fail. The slowest's microseconds beyond its timeout |
| `cancel` | cancels ARGUMENT tasks that wait for a full limit. The microseconds until all have ended |
| `burst` | `REQUEST,CALLS`: runs tasks that each hold a distinct key. The microseconds until the first block starts |
"""

import asyncio
import os
import sys
import time
import uuid
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, ExitStack, suppress
from typing import Any

Hold = Callable[[str, str], AbstractContextManager[object]]
Command = Callable[[str, str], object]
HOLDER = "worker"

REQUESTS: dict[str, Callable[[str], dict[str, Any]]] = {
    "": lambda key: {"names": key},
    "own": lambda key: {"names": key, "own_claim": True},
    "id": lambda key: {"names": key, "id": "job"},
    "only-latest": lambda key: {"names": key, "only_latest": "job"},
    "max-hold": lambda key: {"names": key, "max_hold": 60},
    "proceed": lambda key: {"names": key, "own_claim": True, "if_unavailable": "proceed"},
    "with-lock": lambda key: {"names": key, "own_claim": True, "lock": key},
    "lock": lambda key: {"names": [], "lock": key},
    "shared": lambda key: {"names": [], "own_claim": True, "shared": key},
    "new-lock": lambda key: {"names": [], "lock": f"{key}-{uuid.uuid4().hex}", "create_lock": True},
}
"""The arguments of `concurrency()` for each kind of request. Pooling would hide the protocol's cost."""


def microseconds(seconds: float) -> int:
    return round(1e6 * seconds)


def holding(hold: Hold) -> dict[str, Command]:
    held = ExitStack()

    def cycle(key: str, request: str) -> None:
        with hold(key, request):
            pass

    return {
        "acquire": lambda key, request: held.enter_context(hold(key, request)),
        "release": lambda *_: held.close(),
        "cycle": cycle,
    }


def locking(acquire: Callable[[str, str], object], release: Callable[[str, str], object]) -> dict[str, Command]:
    return {
        "lock": lambda key, _: acquire(key, HOLDER),
        "unlock": lambda key, _: release(key, HOLDER),
        "lock-cycle": lambda key, _: (acquire(key, HOLDER), release(key, HOLDER)),
    }


def sluice_commands() -> dict[str, Command]:
    import sluice

    def hold(key: str, request: str) -> sluice.Request:
        return sluice.concurrency(**REQUESTS[request](key)) if request else sluice.concurrency(key)

    def saturate(key: str, seconds: str) -> int:
        deadline = time.monotonic() + float(seconds)
        calls = 0
        while True:
            sluice.rate_limit(key)
            if time.monotonic() > deadline:
                return calls
            calls += 1

    def try_once(key: str, _: str) -> None:
        with suppress(sluice.NotFree), sluice.concurrency(key, wait=False):
            raise RuntimeError(f"limit {key} is not full")

    def hold_each(requests: Iterable[sluice.Request]) -> int:
        async def work(request: sluice.Request) -> None:
            async with request:
                await asyncio.sleep(0)

        async def together() -> int:
            return len(await asyncio.gather(*map(work, requests)))

        return asyncio.run(together())

    def embedded(key: str, workers: str) -> int:
        family = {"slots": 1, "perWorker": {"maxWorkers": int(workers)}}
        client = sluice.embedded({key: family})
        tasks = hold_each(client.worker(f"worker-{number}").concurrency(key) for number in range(int(workers)))
        client.close()
        return tasks

    def embedded_tasks(key: str, tasks: str) -> int:
        client = sluice.embedded({key: 10})
        count = hold_each([client.concurrency(key)] * int(tasks))
        client.close()
        return count

    async def refuse(key: str, request: str, calls: str, spacing: str, timeout: str) -> int:
        seconds = int(timeout) / 1e3
        options = {"timeout": seconds} if seconds else {"wait": False}

        async def call(number: int) -> float:
            await asyncio.sleep(number * int(spacing) / 1e3)
            started = time.monotonic()
            with suppress(sluice.NotFree, sluice.AcquireTimeout, sluice.Unavailable):
                if request == "rate":
                    await sluice.arate_limit(key, **options)
                else:
                    await sluice.concurrency(**REQUESTS[request](key), **options).__aenter__()
                raise RuntimeError(f"{key} is not full")
            return time.monotonic() - started - seconds

        return microseconds(max(await asyncio.gather(*map(call, range(int(calls))))))

    async def cancel(key: str, tasks: str) -> int:
        waiting = asyncio.gather(*(sluice.concurrency(key).__aenter__() for _ in range(int(tasks))))
        await asyncio.sleep(0.5)
        started = time.monotonic()
        waiting.cancel()
        with suppress(asyncio.CancelledError):
            await waiting
        return microseconds(time.monotonic() - started)

    async def burst(key: str, request: str, calls: str) -> int:
        started = time.monotonic()

        async def call(number: int) -> float:
            async with sluice.concurrency(**REQUESTS[request](f"{key}-{number}")):
                return time.monotonic() - started

        return microseconds(min(await asyncio.gather(*map(call, range(int(calls))))))

    locks = sluice.client().locks
    return {
        **holding(hold),
        **locking(locks.acquire, locks.release),
        "take": lambda key, _: sluice.rate_limit(key),
        "saturate": saturate,
        "spend": lambda key, _: (sluice.rate_limit(key), sluice.spent(key, 1)),
        "back-off": lambda key, _: (sluice.back_off(key, 0.001), sluice.rate_limit(key)),
        "try": try_once,
        "transfer": lambda key, _: sluice.resume(hold(key, "own").acquire().detach()).release(),
        "look": lambda key, _: sluice.look(key),
        "wait": lambda key, _: locks.wait_for(key),
        "tasks": lambda key, tasks: hold_each([sluice.concurrency(key)] * int(tasks)),
        "embedded": embedded,
        "embedded-tasks": embedded_tasks,
        "refuse": lambda key, argument: asyncio.run(refuse(key, *argument.split(","))),
        "cancel": lambda key, tasks: asyncio.run(cancel(key, tasks)),
        "burst": lambda key, argument: asyncio.run(burst(key, *argument.split(","))),
    }


def lock_manager_commands() -> dict[str, Command]:
    from sluice.prefect import SluiceLockManager

    manager = SluiceLockManager()
    return locking(manager.acquire_lock, manager.release_lock)


def prefect_commands() -> dict[str, Command]:
    from prefect.concurrency import sync

    return {
        **holding(lambda key, _: sync.concurrency(key, strict=True)),
        "take": lambda key, _: sync.rate_limit(key, strict=True),
    }


def redis_commands() -> dict[str, Command]:
    import redis

    server = redis.Redis.from_url(os.environ["REDIS_URL"])
    return {
        **holding(lambda key, _: server.lock(key, timeout=60)),
        # A fixed-window counter, the usual rate limit in Redis.
        "take": lambda key, _: server.pipeline().incr(key).expire(key, 1).execute(),
    }


LIBRARIES = {
    "sluice": sluice_commands,
    "lock-manager": lock_manager_commands,
    "prefect": prefect_commands,
    "redis": redis_commands,
}


def main() -> None:
    commands = LIBRARIES[sys.argv[1]]()
    for line in sys.stdin:
        command, key, *argument = line.split()
        started = time.time()
        result = commands[command](key, "".join(argument))
        print(started, time.time(), result if type(result) is int else 1, flush=True)


if __name__ == "__main__":
    main()
