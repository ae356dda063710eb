"""A typical mistake raises an error that says what to write instead, in terms of this package."""

import asyncio
import contextvars
import pickle
import queue
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT, Backend
from sluice._waiting import reporting

# These tests pass arguments that a type checker would reject.
api: Any = sluice


def enter(manager: Any) -> None:
    with manager:
        pass


async def await_blocking_call() -> None:
    await api.rate_limit("api")


@pytest.mark.parametrize(
    ("call", "advice"),
    [
        (lambda: enter(api.rate_limit("api")), "call it without `with`"),
        (lambda: enter(api.worker("a").rate_limit("calls")), "call it without `with`"),
        (lambda: api.rate_limit("api")(enter), "in the first line of the function"),
        (lambda: asyncio.run(await_blocking_call()), "await sluice.arate_limit"),
        (lambda: api.concurrency(enter), '@sluice.concurrency("KEY")'),
        (lambda: api.lock(enter), '@sluice.lock("KEY")'),
        (lambda: api.concurrency("db", slots=2), "Did you mean 'occupy'?"),
        (lambda: api.lock("nightly", blocking=False), "lock() got an unexpected keyword argument 'blocking'. Did you"),
        (lambda: api.concurrency("db", holder=42), "invalid holder: "),
        (lambda: api.concurrency("db", timeout="10"), "needs a unit, as in 10s"),
        (lambda: api.rate_limit("api", 1.5), "math.ceil()"),
        (lambda: api.spent("api", 2.5), "math.ceil()"),
        (lambda: enter(api.concurrency("db=2", 3)), "give the number only once"),
        (lambda: enter(api.concurrency("nightly")), "a lock with that name exists; use lock(KEY)"),
        (lambda: enter(api.lock("db")), "a limit with that name exists; use concurrency(KEY)"),
        (lambda: enter(api.lock("orders")), "does not exist; create it with lock(KEY, create=True)"),
        (lambda: api.rate_limit("db"), "add spec.decay; to hold slots instead, use concurrency()"),
        (lambda: enter(api.concurrency("closed", timeout=0.01)), "allow more time with timeout="),
        (lambda: enter(api.concurrency("closed", max_retries=0, timeout=TIMEOUT)), "raise max_retries="),
    ],
)
def test_mistake_names_its_fix(call: Callable[[], object], advice: str) -> None:
    limits = sluice.embedded({"db": 4, "closed": 0, "api": "100/s", "calls:*": "100/s"}, ["nightly"])
    with limits, pytest.raises((TypeError, ValueError, sluice.AcquireError)) as raised:
        call()
    assert advice in str(raised.value)


def test_unknown_option_of_a_lock_only_warns_if_it_is_none() -> None:
    with pytest.warns(RuntimeWarning, match=r"^lock\(\) got an unexpected keyword argument 'ttl'"):
        lock = api.lock("nightly", ttl=None)
    with sluice.embedded(locks=["nightly"]):
        assert lock.acquire(timeout=TIMEOUT)
        lock.release()


def test_integration_can_replace_the_advice() -> None:
    with sluice.embedded({"closed": 0}), pytest.raises(sluice.AcquireTimeout) as raised:
        enter(sluice.concurrency("closed", timeout=0.01))
    error = pickle.loads(pickle.dumps(raised.value))
    assert str(error) == str(raised.value) == error._reworded({"missing": "create it"})
    assert error._reworded({"timeout": "raise timeout_seconds"}) == f"{error.problem}; raise timeout_seconds"
    assert "timeout=" not in error.problem


def test_broken_kubeconfig_does_not_suggest_embedded_limits(tmp_path: Path) -> None:
    (tmp_path / "config").write_text("[")
    with pytest.raises(sluice.Unavailable, match="is invalid") as raised:
        sluice.Client(kubeconfig=tmp_path / "config").look("db")
    assert "embedded" not in str(raised.value)


def test_existing_limit_of_another_size_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    with sluice.embedded({"db": 4}) as client:
        enter(sluice.concurrency("db", create=8))
        client.close()
    assert "limit db already exists with 4 slots" in caplog.text


def test_wait_is_reported_in_the_context_of_its_caller(backend: Backend, client: sluice.Client) -> None:
    backend.create({"db": 1})
    run, reports = contextvars.ContextVar[str]("run"), queue.Queue[tuple[str, str]]()

    def wait() -> None:
        run.set("second")
        with reporting(["db"], lambda why: reports.put((run.get(), why))):
            enter(client.concurrency("db", timeout=TIMEOUT))

    with ThreadPoolExecutor() as threads:
        with sluice.concurrency("db", holder="first\nrun"):
            waiting = threads.submit(wait)
            context, why = reports.get(timeout=TIMEOUT)
        waiting.result(TIMEOUT)
    assert context == "second"
    assert r"held by first\nrun" in why


def test_many_waits_share_one_thread_and_survive_a_failing_report(
    backend: Backend, client: sluice.Client, caplog: pytest.LogCaptureFixture
) -> None:
    backend.create({"db": 1})
    threads = queue.Queue[threading.Thread]()

    def fail(why: str) -> None:
        raise RuntimeError(why)

    with sluice.concurrency("db"), ExitStack() as waits:
        waits.enter_context(reporting(["db"], fail))
        for _ in range(20):
            waits.enter_context(reporting(["db"], lambda _: threads.put(threading.current_thread())))
        (thread,) = {threads.get(timeout=TIMEOUT) for _ in range(20)}
    thread.join(TIMEOUT)
    assert not thread.is_alive()
    assert "failed to report why the request for ['db'] is waiting" in caplog.text


@pytest.mark.parametrize("key", [42, Path("reports")])
def test_key_that_is_not_a_string_is_named(key: object) -> None:
    with pytest.raises(TypeError, match=f"invalid key .*{key}.*: expected a string"):
        api.lock(key, create=True)
