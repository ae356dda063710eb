"""A tour of `sluice` that uses embedded (in-process) limits. Run it with `python tour.py`."""

import asyncio

import sluice

MATLAB = sluice.concurrency("matlab")  # sends nothing until entered; any thread or task can enter it


def simulate() -> None:
    # Two simulations at a time in the cluster, and one writer of this model. Only a single holder can fence.
    with sluice.concurrency("matlab", lock="model") as slots:
        for epoch in range(3):
            slots.check()  # raises SlotsLost if another holder may have the slots
            save(epoch, fence=slots.token("model"))  # the store rejects tokens below the highest it has seen


async def solve(question: str) -> str:
    await sluice.arate_limit("llm-calls")  # 5 per second across all processes; sync: sluice.rate_limit(...)
    async with MATLAB:  # cancelling the task does not leak slots
        return question.upper()


@sluice.concurrency("db", timeout=30)  # AcquireTimeout is a TimeoutError that lists the holders
def write(rows: list[int]) -> int:
    return len(rows)


def deploy(customer: int) -> str:
    # All or nothing: two connections, this customer's slot and a lock. The order of names cannot cause a deadlock.
    with sluice.concurrency({"db": 2, f"customer:{customer}": 1}, lock="production", timeout=60):
        return f"deployed for {customer}"


def in_a_task_queue() -> str:
    try:
        with sluice.concurrency("matlab", wait=False):
            return "done"
    except sluice.NotFree:  # free the worker and retry later, such as self.retry(countdown=5) in Celery
        return "later"


def be_the_leader() -> str:
    with sluice.lock("leader"):  # released if this process, its pod or its node dies
        return "elected"


def save(epoch: int, fence: int | None) -> None:
    print("epoch", epoch, "with token", fence)


# Local development and tests need no cluster: this defines the same limits in-process.
LOCKS = ["model", "production", "leader"]
with sluice.embedded({"matlab": 2, "db": 2, "llm-calls": "5/s", "customer:*": 1}, locks=LOCKS):
    simulate()
    print(asyncio.run(solve("hello")), write([1, 2, 3]), deploy(42), be_the_leader(), in_a_task_queue())
    with sluice.concurrency("matlab", 2):
        print(in_a_task_queue())
