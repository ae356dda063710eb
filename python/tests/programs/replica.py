"""A replica that runs the loop of docs/locks.md until SIGTERM. Usage: replica.py NAME NAMESPACE JOURNAL.

Its work appends `start NAME` and `stop NAME` to the journal.
"""

from __future__ import annotations

import asyncio
import signal
import sys
from pathlib import Path
from typing import Any

import sluice

NAME, NAMESPACE, JOURNAL = sys.argv[1:]
PAGE = (Path(__file__).parents[3] / "docs/locks.md").read_text()


def record(event: str) -> None:
    with open(JOURNAL, "a") as journal:
        journal.write(f"{event} {NAME}\n")


async def work() -> None:
    record("start")
    try:
        await asyncio.Event().wait()
    finally:
        record("stop")


async def main() -> None:
    manual: dict[str, Any] = {}
    exec(PAGE.split("\n## Run something in one replica\n")[1].split("```python\n")[1].split("```")[0], manual)
    # The application's default timeout must not end a standby's wait.
    sluice.use(sluice.Client(namespace=NAMESPACE, timeout=1))

    task = asyncio.create_task(manual["in_one_replica"](work))
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    await asyncio.wait([task])
    await sluice.client().aclose()
    assert task.cancelled(), task.exception()


asyncio.run(main())
