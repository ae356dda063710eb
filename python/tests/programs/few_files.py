"""Starts more acquisitions than it may open files, and keeps opening files: python few_files.py NAMESPACE"""

import asyncio
import os
import resource
import sys
from contextlib import ExitStack

import sluice

FILES = 256
OWN_FILES = 64
TASKS = 300


def open_files() -> None:
    with ExitStack() as files:
        for _ in range(OWN_FILES):
            files.enter_context(open(os.devnull))


async def work(request: sluice.Request | sluice.Lock) -> None:
    async with request:
        pass


async def main(client: sluice.Client) -> None:
    requests = [client.concurrency("etl", id=f"run-{number}") for number in range(TASKS)]
    locks = [client.lock(f"day-{number}", create=True) for number in range(TASKS // 3)]
    tasks = asyncio.gather(*map(work, requests), *map(work, locks))
    while not tasks.done():
        open_files()
        await asyncio.sleep(0.05)
    await tasks


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (FILES, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    asyncio.run(main(sluice.Client(namespace=sys.argv[1], lease=600)))
