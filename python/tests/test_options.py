"""Every option works, is rejected, or causes a warning. No number is rounded silently, and no field is ignored."""

import asyncio
import math
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT, Backend, wait_for_usage

# These tests pass arguments that a type checker would reject.
api: Any = sluice


@pytest.fixture(autouse=True)
def local() -> Iterator[sluice.Client]:
    with sluice.embedded({"gpu": 2, "api": "100/s", "calls:*": "100/s"}, ["deploy"]) as client:
        yield client


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        (0.5, "whole number"),
        (2.5, "whole number"),
        (math.inf, "whole number"),
        (api.Rate(2.5), "whole number"),
        ("1/2d", "one slot a day"),
        ({"slots": 2.5}, "floating point"),
        ([], "slot names is empty"),
        ([0, 1], "expected strings"),
        (["a", "a"], '"a" is listed twice'),
        (["0..5000"], "has 5001 names"),
        ({"slotNames": ["a"], "slots": 2}, "2 slots need 2 names"),
        ({"slotNames": ["a"], "decay": {"slots": 1}}, "a rate limit cannot have slot names"),
        ({"slot": 3}, 'unknown field "slot"'),
        ({"perworker": {}}, 'unknown field "perworker"'),
        ({"decay": {"slots": 1, "per_seconds": 60}}, 'unknown field "decay.per_seconds"'),
        ({"allowedNamespaces": {"selector": {"labels": {}}}}, 'unknown field "allowedNamespaces.selector.labels"'),
    ],
)
def test_invalid_limit_is_rejected(local: sluice.Client, spec: Any, message: str) -> None:
    calls: list[Callable[[], object]] = [
        lambda: local.define({"new": spec}),
        lambda: local.define({"new:*": spec}),
        lambda: sluice.concurrency("new", create=spec),
    ]
    for call in calls:
        with pytest.raises(ValueError, match=message):
            call()


@pytest.mark.parametrize(
    ("spec", "slots", "decay"),
    [
        (2.0, 2, None),
        ({"slots": 3, "decay": None, "allowedNamespaces": {}}, 3, None),
        ("1/d", 1, (1, 86400)),
        ("7/d", 1, (7, 86400)),
        ("100/h", 10, (91, 3600)),
        ("0.0333/s", 1, (333, 10000)),
        (sluice.Rate.parse("0.0333/s"), 1, (333, 10000)),
        ("1/2h", 1, (1, 7200)),
        (sluice.Rate(1, per=0.1), 1, (10, 1)),
    ],
)
def test_valid_limit_is_exact(local: sluice.Client, spec: Any, slots: int, decay: tuple[int, int] | None) -> None:
    local.define({"new": spec})
    limit = local.look("new")
    assert limit
    assert (limit.slots, limit.decay) == (slots, decay)


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda: api.embedded({"new": sluice.Rate(1, per=50_000.5)}), "is rounded to"),
        (lambda: api.concurrency("gpu", lease=15.5), "lease=15.5 is rounded up to 16 s"),
        (lambda: api.Client(lease=timedelta(seconds=15.5)), "lease=15.5 is rounded"),
        (lambda: api.lock("deploy", max_hold=0.2), "max_hold=0.2 is rounded up to 1 s"),
        (lambda: api.concurrency({"gpu": 1}, 2), "occupy is ignored"),
        (lambda: api.lock("deploy", occupy=2), "occupy is ignored"),
        (lambda: api.lock("deploy", create=1), "create is ignored"),
        (lambda: api.lock([]), "locks nothing"),
        (lambda: api.concurrency("gpu", wait=False, timeout=5), "timeout is ignored"),
        (lambda: api.concurrency("gpu", wait=False, max_retries=2), "max_retries is ignored"),
        (lambda: api.concurrency("gpu", timeot=None), "Did you mean 'timeout'"),
        (lambda: api.rate_limit("api", timeot=None), "Did you mean 'timeout'"),
        (lambda: api.rate_limit("api", create_lock=True), "create_lock is ignored"),
        (lambda: api.rate_limit("api", lease=30), "lease is ignored"),
        (lambda: api.rate_limit("api", max_hold=30), "max_hold is ignored"),
        (lambda: api.rate_limit("api", only_latest="a"), "only_latest is ignored"),
        (lambda: api.rate_limit("api", own_claim=True), "own_claim is ignored"),
        (lambda: api.worker("a").rate_limit("calls", id="a"), "id is ignored"),
    ],
)
def test_option_without_its_exact_effect_warns(call: Callable[[], object], message: str) -> None:
    with pytest.warns(RuntimeWarning, match=message) as warned:
        call()
    assert [it.filename for it in warned] == [__file__]


@pytest.mark.parametrize(
    ("call", "error", "message"),
    [
        (lambda: api.rate_limit("api", lock="deploy"), TypeError, "holds nothing"),
        (lambda: asyncio.run(api.arate_limit("api", shared="deploy")), TypeError, "holds nothing"),
        (lambda: api.lock(None), ValueError, "would hold nothing"),
        (lambda: api.lock(None, shared=True, create=True), ValueError, "would hold nothing"),
        (lambda: api.concurrency(None), ValueError, "would hold nothing"),
        (lambda: api.concurrency(lock=None), ValueError, "would hold nothing"),
        (lambda: api.concurrency("", lock=[]), ValueError, "would hold nothing"),
        (lambda: api.worker("a").concurrency(""), ValueError, "would hold nothing"),
        (lambda: api.rate_limit(None), ValueError, "would hold nothing"),
        (lambda: api.rate_limit("api", timeot=1), TypeError, r"rate_limit\(\) got an unexpected"),
        (lambda: api.concurrency("gpu", 1.5), TypeError, "integer"),
        (lambda: api.concurrency("gpu", priority=1.5), TypeError, "integer"),
        (lambda: api.concurrency("gpu", timeout=math.nan), ValueError, "invalid timeout"),
        (lambda: api.concurrency("gpu", timeout=-1), ValueError, "invalid timeout"),
        (lambda: api.concurrency("gpu", lease=math.inf), ValueError, "invalid lease"),
        (lambda: api.client().close(math.nan), ValueError, "invalid timeout"),
        (lambda: api.lock("deploy").acquire(timeout=1e100), OverflowError, "too large"),
    ],
)
def test_invalid_option_is_rejected(call: Callable[[], object], error: type[Exception], message: str) -> None:
    with pytest.raises(error, match=message):
        call()


def test_empty_list_holds_nothing() -> None:
    for request in sluice.concurrency([]), sluice.concurrency({}), sluice.concurrency(lock=[]):
        with request as slots:
            assert slots.grants == ()
    sluice.rate_limit([])


@pytest.mark.parametrize("forever", [math.inf, threading.TIMEOUT_MAX, timedelta.max], ids=["inf", "max", "timedelta"])
def test_unbounded_timeout_overrides_the_client_default(backend: Backend, forever: Any) -> None:
    backend.create({"gpu": 1, "api": "1/s"}, ("deploy", "report"))
    no_wait, holder = backend.client(timeout=0), backend.client(timeout=forever)
    lock = no_wait.lock("deploy", wait=False)
    assert holder.locks.acquire("report", "a", forever, forever)
    with ThreadPoolExecutor() as threads:
        with holder.concurrency("gpu", lock="deploy", max_hold=forever):
            slots = threads.submit(no_wait.concurrency("gpu", timeout=forever).acquire)
            locked = threads.submit(lock.acquire, timeout=forever)
            wait_for_usage(holder, "gpu", 1, 1)
            wait_for_usage(holder, "deploy", 1, 1)
        slots.result(TIMEOUT).release()
        assert locked.result(TIMEOUT)
    lock.release()
    assert holder.locks.release("report", "a")
    assert holder.locks.wait_for("report", forever)
    for _ in range(2):
        no_wait.rate_limit("api", timeout=forever)


def test_close_waits_for_an_unbounded_timeout(local: sluice.Client) -> None:
    slots = local.concurrency("gpu").acquire()
    releasing = threading.Timer(0.1, slots.release)
    releasing.start()
    assert local.close(math.inf) == ()
    releasing.join()


def test_acquire_arguments_override_lock_options() -> None:
    with sluice.lock("deploy"):
        assert not sluice.lock("deploy", timeout=TIMEOUT, max_retries=3).acquire(blocking=False)


def test_worker_creates_a_family(backend: Backend, client: sluice.Client) -> None:
    backend.create({})
    with (
        client.worker("a").concurrency("disk", create=1, timeout=TIMEOUT) as first,
        client.worker("b").concurrency("disk", create=1, timeout=3) as second,
    ):
        assert (first.grants[0].key, second.grants[0].key) == ("disk:a", "disk:b")
