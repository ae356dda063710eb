"""A replica that competes for a lock until SIGTERM. Usage: replica.py NAME NAMESPACE JOURNAL.

Its work appends `start NAME` and `stop NAME` to the journal.
"""

import asyncio
import math
import signal
import sys

import sluice

NAME, NAMESPACE, JOURNAL = sys.argv[1:]


def record(event: str) -> None:
    with open(JOURNAL, "a") as journal:
        journal.write(f"{event} {NAME}\n")


async def work() -> None:
    record("start")
    try:
        await asyncio.Event().wait()
    finally:
        record("stop")


async def compete() -> None:
    while True:
        try:
            async with sluice.lock("scheduler", lease=15, timeout=math.inf):
                await work()
        except (sluice.SlotsLost, sluice.Unavailable) as error:
            print(f"will request the lock again: {error}", file=sys.stderr)
            await asyncio.sleep(5)


async def main() -> None:
    # The application's default timeout must not end a standby's wait.
    sluice.use(sluice.Client(namespace=NAMESPACE, timeout=1))

    task = asyncio.create_task(compete())
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    await asyncio.wait([task])
    await sluice.client().aclose()
    assert task.cancelled(), task.exception()


asyncio.run(main())
