"""The Python contenders of `compare.py`, which documents the commands. The argument selects one."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack

Hold = Callable[[str], AbstractContextManager[object]]
Take = Callable[[str], object]


def contender(name: str) -> tuple[Hold, Take]:
    """Returns the functions that hold a slot and take from a rate limit. Imports only what they need."""
    if name == "sluice":
        import sluice

        return sluice.concurrency, sluice.rate_limit
    if name == "prefect":
        from prefect.concurrency import sync

        return lambda key: sync.concurrency(key, strict=True), lambda key: sync.rate_limit(key, strict=True)

    import redis

    server = redis.Redis.from_url(os.environ["REDIS_URL"])
    # A fixed-window counter, the usual rate limit in Redis.
    return lambda key: server.lock(key, timeout=60), lambda key: server.pipeline().incr(key).expire(key, 1).execute()


def main() -> None:
    hold, take = contender(sys.argv[1])
    held = ExitStack()
    for line in sys.stdin:
        command, key = line.split()
        started = time.time()
        if command in ("acquire", "cycle"):
            held.enter_context(hold(key))
        if command in ("release", "cycle"):
            held.close()
        if command == "take":
            take(key)
        print(started, time.time(), flush=True)


if __name__ == "__main__":
    main()
