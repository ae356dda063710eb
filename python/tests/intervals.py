"""Records hold intervals from any process in a file, and checks them against the limits.

The check is black-box: it relies on neither the SDK's state nor the server's.
"""

import os
import time
from pathlib import Path
from typing import Any

import sluice

FILE = "SLUICE_INTERVALS"
"""The environment variable that holds the file's path."""
WORK = 0.03
"""How long each holder works, in seconds."""


def work(key: str, **options: Any) -> None:
    """Holds a slot, or the `deploy` lock, and records the interval."""
    request = sluice.lock(key, **options) if key == "deploy" else sluice.concurrency(key, **options)
    with request as slots:
        started = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
        time.sleep(WORK)
        finished = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
        line = f"{key} {started} {finished} {slots.token(key)} {os.getpid()}\n"
    # A single write to an append-only file is atomic.
    file = os.open(os.environ[FILE], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(file, line.encode())
    os.close(file)


def check(path: Path, slots: dict[str, int]) -> dict[str, int]:
    """Checks that concurrency never exceeded `slots`, and returns the number of holds per key."""
    intervals = [line.split() for line in path.read_text().splitlines()] if path.exists() else []
    count = {}
    for key, limit in slots.items():
        held = sorted(
            (int(started), int(finished), int(token), pid)
            for name, started, finished, token, pid in intervals
            if name == key
        )
        edges = sorted([(started, 1) for started, *_ in held] + [(finished, -1) for _, finished, *_ in held])
        concurrent = 0
        for _, edge in edges:
            concurrent += edge
            assert concurrent <= limit, f"{concurrent} concurrent holders of {key}, limit {limit}: {held}"
        tokens = [token for _, _, token, _ in held]
        assert len(set(tokens)) == len(tokens), f"duplicate fencing tokens for {key}: {held}"
        assert limit > 1 or tokens == sorted(tokens), f"fencing tokens for {key} decreased: {held}"
        count[key] = len(held)
    return count
