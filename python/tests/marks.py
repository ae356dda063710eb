"""Records hold intervals from any process in a file, and checks them against the limits.

The check is black-box: it relies on neither the SDK's state nor the server's.
"""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import Any

import sluice

FILE = "SLUICE_MARKS"
"""The environment variable that holds the file's path."""
WORK = 0.03
"""How long each holder works, in seconds."""


def work(key: str, **options: Any) -> None:
    """Holds a slot, or the `deploy` lock, and records the interval."""
    request = sluice.lock(key, **options) if key == "deploy" else sluice.concurrency(key, **options)
    with request as slots:
        begun = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
        time.sleep(WORK)
        ended = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
        mark = f"{key} {begun} {ended} {slots.token(key)} {os.getpid()}\n"
    # A single write to an append-only file is atomic.
    file = os.open(os.environ[FILE], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(file, mark.encode())
    os.close(file)


def judge(path: Path, slots: dict[str, int]) -> dict[str, int]:
    """Checks that concurrency never exceeded `slots`, and returns the number of holds per key."""
    marks = [line.split() for line in path.read_text().splitlines()] if path.exists() else []
    count = {}
    for key, most in slots.items():
        held = sorted((int(begun), int(ended), int(token), pid) for of, begun, ended, token, pid in marks if of == key)
        edges = sorted([(begun, 1) for begun, *_ in held] + [(ended, -1) for _, ended, *_ in held])
        at_once = 0
        for _, edge in edges:
            at_once += edge
            assert at_once <= most, f"{at_once} held {most} of {key} at once: {held}"
        tokens = [token for _, _, token, _ in held]
        assert len(set(tokens)) == len(tokens), f"equal fencing tokens of {key}: {held}"
        assert most > 1 or tokens == sorted(tokens), f"fencing tokens of {key} have fallen: {held}"
        count[key] = len(held)
    return count
