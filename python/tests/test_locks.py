"""Tests one lock object shared by several threads and tasks: each releases only its own acquisition."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import sluice
from conftest import TIMEOUT, Backend, wait_for_usage


def test_thread_that_lost_its_lock_cannot_release_the_next_holder(backend: Backend, client: sluice.Client) -> None:
    backend.create({}, ("deploy",))
    lock = client.lock("deploy", max_hold=1, lease=15)
    with ThreadPoolExecutor(1) as first, ThreadPoolExecutor(1) as second:
        assert first.submit(lock.acquire).result(TIMEOUT)
        # The next holder retains the lock, which becomes free when the first holder's lease expires.
        lock._request = client.concurrency(lock="deploy")
        assert second.submit(lock.acquire).result(2 * TIMEOUT)
        with pytest.raises(sluice.SlotsLost, match="MaxHold"):
            first.submit(lock.release).result(TIMEOUT)
        assert not client.lock("deploy").acquire(blocking=False)
        second.submit(lock.release).result(TIMEOUT)
    with client.lock("deploy", timeout=TIMEOUT):
        pass


def test_task_that_lost_its_lock_cannot_release_the_next_holder() -> None:
    async def main() -> None:
        lock, other = sluice.lock("deploy", max_hold=1, lease=15), sluice.lock("deploy")
        was_lost = asyncio.Event()

        async def first() -> None:
            assert await lock.aacquire()
            await was_lost.wait()
            with pytest.raises(sluice.SlotsLost, match="MaxHold"):
                await lock.arelease()

        losing = asyncio.create_task(first())
        await asyncio.sleep(0)
        # The next holder retains the lock.
        lock._request = sluice.concurrency(lock="deploy")
        assert await lock.aacquire()
        was_lost.set()
        await losing
        assert not await other.aacquire(blocking=False)
        await lock.arelease()
        assert await other.aacquire(blocking=False)

    with sluice.embedded(locks=["deploy"]):
        asyncio.run(main())


def test_non_owner_thread_releases_the_oldest_acquisition(backend: Backend, client: sluice.Client) -> None:
    backend.create({}, ("schema",))
    lock = client.lock("schema", shared=True, timeout=TIMEOUT)
    entered, freed = threading.Barrier(3), threading.Event()

    def hold() -> None:
        assert lock.acquire()
        entered.wait(TIMEOUT)
        assert freed.wait(TIMEOUT)

    with ThreadPoolExecutor(2) as threads:
        holding = [threads.submit(hold) for _ in range(2)]
        entered.wait(TIMEOUT)
        lock.release()
        assert not client.lock("schema").acquire(blocking=False)
        lock.release()
        assert client.lock("schema").acquire(timeout=TIMEOUT)
        with pytest.raises(RuntimeError, match="not acquired"):
            lock.release()
        freed.set()
        for held in holding:
            held.result(TIMEOUT)


def test_lock_is_found_by_its_name(backend: Backend, client: sluice.Client) -> None:
    backend.create({"both": 2}, ("deploy", "both"))
    with client.lock("deploy", holder="run 7", timeout=TIMEOUT):
        for name in ("deploy", "lock/deploy"):
            seen = client.look(name)
            assert seen
            assert (seen.key, seen.slots, seen.held, seen.holders) == ("deploy", None, 1, ("run 7",))
    assert client.look("lock/none") is None
    limit, lock = client.look("both"), asyncio.run(client.alook("lock/both"))
    assert limit
    assert lock
    assert (limit.slots, lock.slots) == (2, None)


def test_with_and_acquire_share_one_record(backend: Backend, client: sluice.Client) -> None:
    backend.create({}, ("deploy",))
    lock = client.lock("deploy", timeout=TIMEOUT)
    with lock as slots:
        lock.release()
        assert slots.state == "released"
        assert lock.acquire()
    with pytest.raises(RuntimeError, match="not acquired"), lock:
        lock.release()

    assert lock(lambda: lock.release() or lock.acquire())()  # type: ignore[func-returns-value]

    async def main() -> None:
        async with lock:
            await lock.arelease()
            assert await lock.aacquire()
        with pytest.raises(RuntimeError, match="not acquired"):
            await lock.arelease()

    asyncio.run(main())


def test_condition_reacquires_despite_lock_options() -> None:
    with sluice.embedded(locks=["deploy"]) as client, ThreadPoolExecutor() as threads:
        changed = threading.Condition(sluice.lock("deploy", wait=False))  # type: ignore[arg-type]

        def contend() -> None:
            with sluice.lock("deploy"):
                wait_for_usage(client, "deploy", 1, 1)

        with changed:
            contending = threads.submit(contend)
            wait_for_usage(client, "deploy", 1, 1)
            assert not changed.wait(0.01)
            assert not sluice.lock("deploy").acquire(blocking=False)
            contending.result(TIMEOUT)
        wait_for_usage(client, "deploy", 0, 0)
        # Another holder's lock does not count as ours.
        with sluice.lock("deploy"), pytest.raises(RuntimeError, match="un-acquired"):
            changed.notify()


def test_locks_are_created_on_demand(backend: Backend, client: sluice.Client) -> None:
    backend.create({"runners": 2})
    other = backend.client()
    for branch in ("main", "feature/login", "feature/ABC_12"):
        lock = sluice.lock(branch, create=True, timeout=TIMEOUT)
        assert not lock.locked()
        with lock as slots:
            assert lock.locked()
            assert slots.token(branch)
            assert not other.lock(branch, create=True).acquire(blocking=False)
            with pytest.raises(sluice.NotFree, match=branch):
                other.concurrency("runners", lock=branch, create_lock=True, wait=False).acquire()
            with other.lock(f"{branch}-2", create=True, wait=False):
                pass
