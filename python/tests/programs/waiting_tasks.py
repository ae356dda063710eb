"""Prints the peak memory and CPU time of COUNT waiting tasks: python waiting_tasks.py COUNT"""

import asyncio
import resource
import sys
import time
from pathlib import Path

import sluice


def peak_memory() -> int:
    # On Linux, `ru_maxrss` starts at the value of the parent process.
    if sys.platform == "linux":
        return int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


async def run_waiters(holder: sluice.Client, request: sluice.Request, count: int) -> None:
    """Queues tasks behind a held slot, cancels half of them, and lets the others run."""

    async def work() -> None:
        async with request:
            pass

    async with holder.concurrency("gpu"):
        tasks = [asyncio.create_task(work()) for _ in range(count)]
        await asyncio.sleep(0)
        assert not any(task.done() for task in tasks)
        for task in tasks[::2]:
            task.cancel()
    await asyncio.gather(*tasks[1::2])


def main(count: int) -> None:
    started = time.process_time()
    holder = sluice.embedded({"gpu": 1})
    asyncio.run(run_waiters(holder, sluice.Client(_embedded=holder).concurrency("gpu"), count))
    print(peak_memory(), time.process_time() - started)


if __name__ == "__main__":
    main(int(sys.argv[1]))
