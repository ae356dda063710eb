"""Python versions of the SDK tests in `tests/sdk_shared`, run embedded and on a real control plane."""

import asyncio
import pickle
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

import sluice
from conftest import TIMEOUT, Backend, Cluster, wait_for_usage
from sluice._options import Names


def test_slots_are_held_until_released(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 3, "db": 1}, ("deploy",))
    with sluice.concurrency({"gpu": 2, "db": 1}, lock="deploy", timeout=TIMEOUT) as slots:
        slots.check()
        assert slots.state == "held"
        assert sorted((grant.key, grant.slots, grant.is_lock) for grant in slots.grants) == [
            ("db", 1, False),
            ("deploy", 0, True),
            ("gpu", 2, False),
        ]
        wait_for_usage(client, "gpu", 2, 0)
        with pytest.raises(sluice.NotFree):
            sluice.concurrency("db", wait=False).acquire()
    assert repr(slots).endswith("released>")
    with pytest.raises(sluice.SlotsLost, match="have been released"):
        slots.check()


def test_empty_request_creates_no_claim(client: sluice.Client) -> None:
    none: list[Names] = [[], {}]
    for nothing in none:
        with sluice.concurrency(nothing, 3) as slots:
            slots.check()
            assert (slots.grants, slots.claim) == ((), None)


def test_tokens_increase(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})
    last = 0
    for _ in range(4):
        with client.concurrency("gpu", timeout=TIMEOUT) as slots:
            token = slots.token("gpu")
            assert token
            assert token > last
            last = token


def test_waiters_are_granted_in_order(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})
    order = []

    def wait(number: int) -> None:
        with client.concurrency("gpu", timeout=TIMEOUT, own_claim=True):
            order.append(number)

    with ThreadPoolExecutor() as threads, client.concurrency("gpu", own_claim=True):
        for number in range(2):
            threads.submit(wait, number)
            wait_for_usage(client, "gpu", 1, number + 1)
            # Server creation timestamps have one-second resolution.
            time.sleep(1.1)
    assert order == [0, 1]


def test_timeout_names_the_holders(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})
    with client.concurrency("gpu", holder="run 7 of it"):
        for late in (client.concurrency("gpu", timeout=0.3), client.concurrency("gpu", wait=False)):
            with pytest.raises(sluice.AcquireError, match=r"1 of 1 slots are held.*run 7 of it") as raised:
                late.acquire()
            error = raised.value
            assert error.retryable
            assert (error.keys, error.holders) == (("gpu",), ("run 7 of it",))
            assert (error.limits[0].held, error.limits[0].slots) == (1, 1)
            assert isinstance(error, TimeoutError | sluice.NotFree)
            assert "try again later" in str(error)
        seen = client.look("gpu")
        assert seen
        assert seen.holders == ("run 7 of it",)


def test_timeout_reports_the_queue_position(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})
    with ThreadPoolExecutor() as threads, client.concurrency("gpu", own_claim=True):
        first = threads.submit(client.concurrency("gpu", own_claim=True, timeout=TIMEOUT).acquire)
        wait_for_usage(client, "gpu", 1, 1)
        # Server creation timestamps have one-second resolution, and the controller reports a wait reason only later.
        time.sleep(1.1)
        with pytest.raises(sluice.AcquireTimeout) as raised:
            client.concurrency("gpu", own_claim=True, timeout=8 if isinstance(backend, Cluster) else 0.1).acquire()
    assert raised.value.ahead == 1
    first.result(TIMEOUT).release()


def test_only_latest_supersedes_older_requests(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})
    with ThreadPoolExecutor() as threads:
        with client.concurrency("gpu", own_claim=True):
            older = threads.submit(client.concurrency("gpu", only_latest="deploy", timeout=TIMEOUT).acquire)
            wait_for_usage(client, "gpu", 1, 1)
            # Server creation timestamps have one-second resolution.
            time.sleep(1.1)
            newer = threads.submit(client.concurrency("gpu", only_latest="deploy", timeout=TIMEOUT).acquire)
            with pytest.raises(sluice.Denied, match="newer"):
                older.result(TIMEOUT)
        newer.result(TIMEOUT).release()


def test_missing_limit_is_reported_ignored_or_created(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})
    with pytest.raises(LookupError, match=r"none does not exist.*if_missing") as raised:
        sluice.concurrency("none").acquire()
    # The controller's message also suggests a pod annotation, which does not apply to a claim.
    assert "sluice.dev" not in str(raised.value)
    with pytest.raises(sluice.LimitMissing):
        sluice.lock("none").acquire()
    with sluice.concurrency("none", if_missing="ignore") as slots:
        assert slots.missing == ("none",)
    for _ in range(2):
        with sluice.concurrency("none", 2, create=2, timeout=TIMEOUT):
            pass
    assert client.look("none")
    assert client.look("other") is None


def test_unsatisfiable_request_is_denied(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 2})
    for never in (sluice.concurrency("gpu", 3), sluice.concurrency("gpu", 0), sluice.concurrency("DB_writes")):
        with pytest.raises(ValueError, match=r"gpu|use db-writes"):
            never.acquire()
    with pytest.raises(ValueError, match="invalid number of slots"):
        sluice.concurrency("gpu", -1)
    with pytest.raises(sluice.Denied, match="'D' is not allowed"):
        client.look("DB_writes")


def test_released_slots_cannot_be_reentered(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})
    slots = client.concurrency("gpu", timeout=TIMEOUT).acquire()
    with slots:
        pass
    with pytest.raises(sluice.SlotsLost, match="have been released"), slots:
        raise AssertionError

    async def main() -> None:
        with pytest.raises(sluice.SlotsLost, match="have been released"):
            async with slots:
                raise AssertionError

    asyncio.run(main())


def test_shared_locks_are_compatible(backend: Backend, client: sluice.Client) -> None:
    backend.create({}, ("schema",))
    with sluice.lock("schema", shared=True), sluice.lock("schema", shared=True):
        assert not sluice.lock("schema").acquire(blocking=False)
    with sluice.lock("schema", timeout=TIMEOUT):
        assert not sluice.lock("schema", shared=True).acquire(blocking=False)


def test_workers_have_separate_limits(backend: Backend, client: sluice.Client) -> None:
    backend.create({"disk:*": 1})
    one, two = client.worker("w1"), client.worker("w2")
    with pytest.raises(sluice.Denied, match=r"worker\(\)"):
        client.concurrency("disk").acquire()
    with one.concurrency("disk", timeout=TIMEOUT) as slots, two.concurrency("disk", timeout=TIMEOUT):
        assert slots.grants[0].key == "disk:w1"
        with pytest.raises(sluice.NotFree):
            client.concurrency("disk:w1", wait=False).acquire()


def test_any_label_value_is_a_worker(backend: Backend, client: sluice.Client) -> None:
    backend.create({"disk:*": 1})
    mapped, similar = client.worker("big_co"), client.worker("big-co")
    with mapped.concurrency("disk", timeout=TIMEOUT) as slots, similar.concurrency("disk", timeout=TIMEOUT):
        assert (mapped.name, slots.grants[0].key) == ("big_co", "disk:big-co-4322f781")


def test_same_id_takes_over_the_claim(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 2})
    request = client.concurrency("gpu", id="task-7", timeout=TIMEOUT)
    first = request.acquire()
    token = first.token("gpu")
    with ThreadPoolExecutor() as threads:
        taking_over = threads.submit(request.acquire)
        while first.state != "lost":
            time.sleep(0.01)
        # The next holder waits until this one has stopped.
        with pytest.raises(sluice.SlotsLost, match="taken over"):
            first.release()
        second = taking_over.result(TIMEOUT)
    second.check()
    assert (second.token("gpu") or 0) > (token or 0)
    with pytest.raises(sluice.IdConflict):
        client.concurrency("gpu", 2, id="task-7", timeout=TIMEOUT).acquire()
    second.release()


def test_cancelled_task_leaves_the_queue(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})

    async def main() -> None:
        async with client.concurrency("gpu"):
            waiting = asyncio.create_task(client.concurrency("gpu").aacquire())
            await asyncio.to_thread(wait_for_usage, client, "gpu", 1, 1)
            waiting.cancel()
            with pytest.raises(asyncio.CancelledError):
                await waiting
            await asyncio.to_thread(wait_for_usage, client, "gpu", 1, 0)

    asyncio.run(main())
    with client.concurrency("gpu", timeout=TIMEOUT) as slots:
        assert slots.state == "held"


def test_block_raises_when_its_slots_are_lost(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 1})
    request = client.concurrency("gpu", max_hold=1, timeout=TIMEOUT)

    async def main() -> None:
        with pytest.raises(sluice.SlotsLost, match="MaxHold") as raised:
            async with request:
                await asyncio.sleep(TIMEOUT)
        assert isinstance(raised.value.__cause__, asyncio.CancelledError)
        task = asyncio.current_task()
        assert task
        assert not task.cancelling()
        slots = await request.aacquire()
        assert isinstance(await slots.lost(), sluice.SlotsLost)
        with pytest.raises(sluice.SlotsLost):
            await slots.arelease()

    asyncio.run(main())
    with pytest.raises(sluice.SlotsLost), request as slots:
        while slots.state != "lost":
            time.sleep(0.01)
    # An exit stack is not interrupted, so its body reaches the error.
    with pytest.raises(ZeroDivisionError), ExitStack() as stack:
        slots = stack.enter_context(request)
        while slots.state != "lost":
            time.sleep(0.01)
        1 / 0  # noqa: B018


def test_requests_and_locks_can_be_pickled(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 2}, ("deploy",))
    request = pickle.loads(pickle.dumps(sluice.concurrency("gpu", 2, timeout=TIMEOUT)))
    lock = pickle.loads(pickle.dumps(sluice.lock("deploy")))
    with request as slots, lock:
        assert slots.grants[0].slots == 2
        assert sluice.lock("deploy").locked()


def test_detached_slots_are_resumed_once(backend: Backend) -> None:
    backend.create({"gpu": 1})
    first, second = backend.client(), backend.client()
    with first.concurrency("gpu") as shared, pytest.raises(ValueError, match="own_claim"):
        shared.detach()
    slots = first.concurrency("gpu", own_claim=True, timeout=TIMEOUT).acquire()
    token, text = slots.token("gpu"), slots.detach()
    with second.resume(text) as resumed:
        assert resumed.token("gpu") == token
        with pytest.raises(sluice.IdConflict):
            first.resume(text)
    with pytest.raises(ValueError, match="detach"):
        first.resume("anything")


def test_close_fails_waiting_requests(backend: Backend) -> None:
    backend.create({"gpu": 1})
    client, other = backend.client(), backend.client()
    with ThreadPoolExecutor() as threads, other.concurrency("gpu"):
        waiting = threads.submit(client.concurrency("gpu").acquire)
        wait_for_usage(other, "gpu", 1, 1)
        assert client.close() == ()
        with pytest.raises(sluice.ClientClosed):
            waiting.result(TIMEOUT)
        with pytest.raises(sluice.ClientClosed):
            client.concurrency("gpu").acquire()


def test_close_returns_the_held_claims(backend: Backend) -> None:
    backend.create({"gpu": 1})
    client = backend.client()
    kept = client.concurrency("gpu").acquire()
    assert client.close(0.2) == (kept.claim,)
    assert kept.state == "lost"


def test_rate_limit_refills(backend: Backend, client: sluice.Client) -> None:
    backend.create({"api": {"slots": 2, "decay": {"slots": 1, "perSeconds": 1}}, "day": "100/d"})
    seen = client.look("api")
    assert seen
    assert seen.decay == (1, 1)
    started = time.monotonic()
    sluice.rate_limit({"api": 2, "day": 1})
    sluice.rate_limit("api", timeout=TIMEOUT)
    # The limit uses a separate clock with millisecond resolution.
    assert time.monotonic() - started >= 0.9


def test_exhausted_rate_limit_is_not_free(backend: Backend, client: sluice.Client) -> None:
    backend.create({"api": sluice.Rate(2, per=3600), "gpu": 1})

    async def take() -> None:
        await sluice.arate_limit("api", 2)
        with pytest.raises(sluice.NotFree):
            await sluice.arate_limit("api", wait=False)
        with pytest.raises(TimeoutError, match="2 of 2 used, refilling"):
            await sluice.arate_limit("api", timeout=0.3)

    asyncio.run(take())
    with pytest.raises(sluice.Denied, match="decay"):
        sluice.rate_limit("gpu")
    with pytest.raises(sluice.LimitMissing):
        sluice.rate_limit("none")
    sluice.rate_limit("none", if_missing="ignore")


def test_threads_never_exceed_the_limit(backend: Backend, client: sluice.Client) -> None:
    backend.create({"gpu": 3})
    gpu, guard = sluice.concurrency("gpu", timeout=TIMEOUT), threading.Lock()
    now, most = 0, 0

    def work() -> None:
        nonlocal now, most
        for _ in range(5):
            with gpu:
                with guard:
                    now += 1
                    most = max(most, now)
                time.sleep(0)
                with guard:
                    now -= 1

    with ThreadPoolExecutor(8) as threads:
        for done in [threads.submit(work) for _ in range(8)]:
            done.result(TIMEOUT)
    assert 1 <= most <= 3


def test_lock_behaves_like_threading_lock(backend: Backend, client: sluice.Client) -> None:
    backend.create({}, ("deploy",))
    lock, other = sluice.lock("deploy"), sluice.lock("deploy")
    assert lock.acquire()
    assert lock.locked()
    assert not other.acquire(blocking=False)
    assert not other.acquire(timeout=0.2)
    # Any thread can release the lock.
    with ThreadPoolExecutor() as threads:
        threads.submit(lock.release).result(TIMEOUT)
    with pytest.raises(RuntimeError):
        lock.release()
    with ExitStack() as stack:
        stack.enter_context(other)
        assert lock.locked()
    with other:
        pass
    assert lock.acquire(timeout=TIMEOUT)
    lock.release()


def test_locks_by_key_and_holder(backend: Backend) -> None:
    backend.create({}, ("report",))
    first, second = backend.client().locks, backend.client().locks
    for key in ("report", "Any Text / at all"):
        assert first.acquire(key, "a")
        # The same holder succeeds through either manager; a different holder does not.
        assert second.acquire(key, "a", 0)
        assert not second.acquire(key, "b", 0)
        assert not second.wait_for(key, 0.1)
        assert second.holder(key) == "a"
        assert second.is_lock_holder(key, "a")
        with pytest.raises(ValueError, match=r"not held by b.*the current holder is .*\(a\)"):
            second.release(key, "b")
        assert second.release(key, "a")
        assert not second.release(key, "a")
        assert not first.is_locked(key)
        assert first.holder(key) is None
        assert first.wait_for(key, 0)


def test_lock_expires_after_its_hold_time(backend: Backend, client: sluice.Client) -> None:
    backend.create({}, ("report",))

    async def main() -> None:
        assert await client.locks.aacquire("report", "a", hold=1)
        assert await client.locks.await_for("report", TIMEOUT)
        assert await client.locks.aacquire("report", "b", TIMEOUT)
        with pytest.raises(sluice.LockNotHeld):
            await client.locks.arelease("report", "a")
        assert await client.locks.arelease("report", "b")

    asyncio.run(main())
