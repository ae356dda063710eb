"""Tests each kind of holder when its client is disconnected from the API server until its lease expires."""

import asyncio
import functools
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

import forms
import sluice
from conftest import TIMEOUT, Backend
from link import Link, linked
from losing import CONTINUES, LEASE, RAISES_AT_ITS_END, STOPPED, Outcome, Work, outcomes

pytestmark = pytest.mark.parametrize("backend", ["cluster"], indirect=True)


@pytest.fixture
def link(backend: Backend, tmp_path: Path) -> Iterator[Link]:
    with linked(tmp_path / "kubeconfig") as link:
        yield link


@pytest.fixture
def remote(backend: Backend, link: Link, tmp_path: Path) -> Iterator[sluice.Client]:
    """A client that connects through the link."""
    client = backend.client(kubeconfig=tmp_path / "kubeconfig", lease=LEASE)
    yield client
    client.close(0)


def holders(client: sluice.Client) -> dict[str, tuple[Callable[[Work], object], Outcome]]:
    """Returns each kind of holder with the outcome that the manual states, by the key of its lock."""

    def block(work: Work) -> None:
        with client.lock(work.key):
            work.run()

    async def async_block(work: Work) -> None:
        async with client.lock(work.key):
            await work.arun()

    async def awaiting_block(work: Work) -> None:
        with client.lock(work.key):
            await work.arun()

    def generator(work: Work) -> None:
        def rows() -> Iterator[None]:
            with client.lock(work.key):
                yield

        for _ in rows():
            work.run()

    def stack(work: Work) -> None:
        with ExitStack() as entered:
            entered.enter_context(client.lock(work.key))
            work.run()

    def blocking_call(work: Work) -> None:
        with client.lock(work.key):
            work.started.set()
            try:
                work.replaced.wait(3 * TIMEOUT)
            finally:
                work.overlapped = work.replaced.is_set()

    def request(work: Work) -> None:
        slots = client.concurrency(lock=work.key).acquire()
        work.run()
        try:
            slots.check()
        finally:
            with suppress(sluice.SlotsLost):
                slots.release()

    def lock(work: Work) -> None:
        lock = client.lock(work.key)
        assert lock.acquire()
        work.run()
        lock.release()

    async def async_lock(work: Work) -> None:
        lock = client.lock(work.key)
        assert await lock.aacquire()
        await work.arun()
        await lock.arelease()

    def continuing(work: Work) -> None:
        with client.lock(work.key, on_loss="continue"):
            work.run()

    return {
        "with": (block, STOPPED),
        "decorator": (lambda work: client.lock(work.key)(work.run)(), STOPPED),
        "async-with": (lambda work: asyncio.run(async_block(work)), STOPPED),
        "with-that-awaits": (lambda work: asyncio.run(awaiting_block(work)), STOPPED),
        "generator": (generator, RAISES_AT_ITS_END),
        "exit-stack": (stack, RAISES_AT_ITS_END),
        "blocking-call": (blocking_call, RAISES_AT_ITS_END),
        "request-acquire": (request, RAISES_AT_ITS_END),
        "lock-acquire": (lock, RAISES_AT_ITS_END),
        "lock-aacquire": (lambda work: asyncio.run(async_lock(work)), RAISES_AT_ITS_END),
        "continue": (continuing, CONTINUES),
    }


def test_each_holder_behaves_as_documented(
    backend: Backend, client: sluice.Client, remote: sluice.Client, link: Link
) -> None:
    table = holders(remote)
    backend.create({}, tuple(table))
    found = outcomes(
        {key: holder for key, (holder, _) in table.items()},
        lambda: setattr(link, "is_up", False),
        lambda key: client.concurrency(lock=key, timeout=2 * TIMEOUT),
    )
    assert found == {key: outcome for key, (_, outcome) in table.items()}


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_each_form_stops_before_the_next_holder_starts(backend, client, link, tmp_path):
    # Busy loops share the GIL, so the margin between the loss and the next grant is twice that of the other tests.
    remote = backend.client(kubeconfig=tmp_path / "kubeconfig", lease=2 * LEASE)
    keys = {f"{form}-{body}".replace("_", "-"): (form, body) for form, body in forms.COMBINATIONS}
    backend.create({}, tuple(keys))
    found = outcomes(
        {key: functools.partial(forms.run, form, body, remote.lock(key)) for key, (form, body) in keys.items()},
        lambda: setattr(link, "is_up", False),
        lambda key: client.concurrency(lock=key, timeout=2 * TIMEOUT),
    )
    remote.close(0)
    assert found == dict.fromkeys(keys, STOPPED)


def test_lock_manager_reports_its_loss(
    backend: Backend, client: sluice.Client, remote: sluice.Client, link: Link
) -> None:
    backend.create({}, ("report",))
    assert remote.locks.acquire("report", "first", TIMEOUT)
    link.is_up = False
    with client.lock("report", timeout=2 * TIMEOUT) as second:
        link.is_up = True
        assert not remote.locks.is_lock_holder("report", "first")
        with pytest.raises(sluice.LockNotHeld):
            remote.locks.release("report", "first")
        second.check()


def test_open_block_retains_its_expired_claim(
    backend: Backend, client: sluice.Client, remote: sluice.Client, link: Link
) -> None:
    backend.create({}, ("block", "call"))
    # The client reports the loss 4.5 s before the controller would free the locks, and reconnects in between.
    with pytest.raises(sluice.SlotsLost), ExitStack() as stack:
        block = stack.enter_context(remote.lock("block", lease=30))
        call = remote.concurrency(lock="call", lease=30).acquire()
        link.is_up = False
        deadline = time.monotonic() + 2 * TIMEOUT
        while (block.state, call.state) != ("lost", "lost"):
            assert time.monotonic() < deadline
            time.sleep(0.02)
        link.is_up = True

        with ThreadPoolExecutor() as second, client.lock("call", timeout=TIMEOUT):
            assert not second.submit(client.lock("block").acquire, timeout=6).result()
        # The block's own code does not wait behind that claim.
        with remote.lock("block", timeout=TIMEOUT) as again:
            assert again.state == "held"
            has_acquired_again = True
    assert has_acquired_again
