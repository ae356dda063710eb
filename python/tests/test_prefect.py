"""Tests the drop-in replacement in real Prefect flows, tasks, transactions and cache policies."""

import asyncio
import copy
import gc
import importlib
import inspect
import logging
import math
import os
import pickle
import random
import re
import signal
import threading
import time
import uuid
import warnings
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

# Prefect reads these when it is imported.
os.environ.update(DO_NOT_TRACK="1", PREFECT_SERVER_ANALYTICS_ENABLED="false")

from prefect import flow, task
from prefect.cache_policies import INPUTS, TASK_SOURCE
from prefect.concurrency.asyncio import AcquireConcurrencySlotTimeoutError, ConcurrencySlotAcquisitionError
from prefect.locking.protocol import LockManager
from prefect.results import ResultStore
from prefect.testing.utilities import prefect_test_harness
from prefect.transactions import IsolationLevel, transaction

import sluice
from conftest import TIMEOUT, TRIPWIRE, Interrupted, wait_for_usage
from losing import CONTINUES, LEASE, NAP, RAISES_AT_ITS_END, STOPPED, Outcome, Work, outcomes
from sluice.prefect import SluiceLockManager, _common, _terms, limit_id, sync
from sluice.prefect import asyncio as drop_in_async
from sluice.prefect.v1 import asyncio as v1_async
from sluice.prefect.v1 import sync as v1_sync
from sluice.pytest_plugin import SetLimits


@pytest.fixture(scope="module", autouse=True)
def _server() -> Iterator[None]:
    with prefect_test_harness(server_startup_timeout=180):
        yield


@pytest.fixture
def events(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, dict[str, str]]]:
    """Captures the events emitted to Prefect."""
    emitted: list[tuple[str, dict[str, str]]] = []
    monkeypatch.setattr(_common, "emit_event", lambda event, resource, **_: emitted.append((event, resource)))
    return emitted


@pytest.mark.parametrize("module", ["sync", "asyncio", "v1.sync", "v1.asyncio"])
def test_signatures_match_prefect(module: str) -> None:
    theirs = importlib.import_module(f"prefect.concurrency.{module}")
    ours = importlib.import_module(f"sluice.prefect.{module}")
    for name in {"concurrency", "rate_limit"} & vars(theirs).keys():
        shapes = [
            [(it.name, it.kind, it.default) for it in inspect.signature(getattr(where, name)).parameters.values()]
            for where in (ours, theirs)
        ]
        # Only the default of `strict` differs.
        assert shapes[0] == [(it, kind, None if it == "strict" else default) for it, kind, default in shapes[1]]


def test_create_if_missing_creates_a_limit_that_is_not_enforced(sluice_limits: SetLimits) -> None:
    client = sluice_limits({"cpu:*": 1})
    with sync.concurrency("fresh", occupy=3, strict=True, create_if_missing=True), sync.concurrency("fresh"):
        limit = client.look("fresh")
        assert limit
        assert limit.slots == 1
    asyncio.run(drop_in_async.rate_limit("fresh-rate", strict=True, create_if_missing=True))
    assert client.look("fresh-rate")
    sync.rate_limit("absent", strict=False, create_if_missing=False)
    assert client.look("absent") is None
    with sync.concurrency("cpu:new", create_if_missing=True), pytest.raises(sluice.NotFree):
        client.concurrency("cpu:new", wait=False).acquire()


def test_create_if_missing_warns_without_permission(
    sluice_limits: SetLimits, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    sluice_limits({})
    concurrency = sluice.Client.concurrency

    def deny_creation(client: sluice.Client, *args: Any, **options: Any) -> sluice.Request:
        if "create" in options:
            raise sluice.Forbidden("cannot create concurrencylimits")
        return concurrency(client, *args, **options)

    monkeypatch.setattr(sluice.Client, "concurrency", deny_creation)
    with sync.concurrency("denied", create_if_missing=True):
        assert "['denied'] do not exist" in caplog.text


def test_old_names_are_forgotten_while_a_block_is_open(
    sluice_limits: SetLimits, events: list[tuple[str, dict[str, str]]]
) -> None:
    def count_entries() -> int:
        gc.collect()
        return sum(type(value) is _terms.Terms for value in gc.get_objects())

    sluice_limits({"long-running": 3})
    before = count_entries()
    with sync.concurrency("Long_Running"):
        for number in range(2 * _terms.KEYS_MAX):
            call = _common.Call(f"customer-{number}", None, {})
            call.resolve_keys()
            assert call.uncached() == [f"customer-{number}"]
        # The open block retains its own entry.
        assert count_entries() <= before + _terms.KEYS_MAX + 1
        assert _common._first_name.cache_info().currsize == _terms.KEYS_MAX

    (_, acquired), (_, released) = events
    assert released == acquired
    assert released["limit"] == "3"


def test_worker_name_is_passed_unchanged(sluice_limits: SetLimits, caplog: pytest.LogCaptureFixture) -> None:
    client = sluice_limits({"tpu:*": 1, "team": 1, "team:my-tag": 1})

    async def hold_lowercase() -> None:
        async with drop_in_async.concurrency("tpu:tpu-small", timeout_seconds=0):
            pass

    with sync.concurrency(["tpu:TPU_small", "team:My_Tag"]):
        for request in (
            client.worker("TPU_small").concurrency("tpu", wait=False),
            client.concurrency("team:my-tag", wait=False),
        ):
            with pytest.raises(sluice.NotFree):
                request.acquire()
        asyncio.run(hold_lowercase())
    assert not [record for record in caplog.records if record.levelno >= logging.WARNING]


def test_missing_limit_raises_by_default(sluice_limits: SetLimits) -> None:
    client = sluice_limits({"gpu": 1})

    async def hold() -> None:
        async with drop_in_async.concurrency("Not_here"):
            pytest.fail("the block ran")

    calls: list[Callable[[], object]] = [
        sync.concurrency(["gpu", "Not_here"])(lambda: pytest.fail("the block ran")),
        lambda: sync.rate_limit("Not_here"),
        lambda: asyncio.run(hold()),
        lambda: asyncio.run(drop_in_async.rate_limit("Not_here")),
    ]
    for call in calls:
        with pytest.raises(ConcurrencySlotAcquisitionError, match=f"{client._namespace}/not-here does not") as raised:
            call()
        [page] = re.findall(r"https://\S+/blob/main/(\S+)", str(raised.value))
        assert (Path(__file__).parents[2] / page).read_text().startswith("# From Prefect")
    client.define({"not-here": 1})
    with sync.concurrency("Not_here") as slots:
        assert slots
        assert slots.token("not-here")


@pytest.mark.parametrize(
    ("name", "options", "lease"),
    [
        ("plain", {}, 300),
        ("plain", {"lease_duration": 20}, 20),
        ("short", {}, None),
        (["plain", "long"], {}, None),
        ("family:new", {}, None),
    ],
)
def test_lease_is_the_limits_or_else_prefects(
    sluice_limits: SetLimits, monkeypatch: pytest.MonkeyPatch, name: Any, options: Any, lease: int | None
) -> None:
    short, long = ({"slots": 1, "leaseDurationSeconds": seconds} for seconds in (30, 900))
    client = sluice_limits({"plain": 1, "short": short, "long": long, "family:*": short})
    requested, concurrency = [], sluice.concurrency

    def record(*args: Any, **kwargs: Any) -> sluice.Request:
        requested.append(kwargs["lease"])
        return concurrency(*args, **kwargs)

    monkeypatch.setattr(sluice, "concurrency", record)
    with sync.concurrency(name, **options):
        pass
    # A request without a lease gets that of its client, or else of its limits.
    with sluice.Client(_embedded=client, lease=45), sync.concurrency("plain"):
        pass
    assert requested == [lease, None]


def test_flows_and_tasks_take_slots(sluice_limits: SetLimits, events: list[tuple[str, dict[str, str]]]) -> None:
    client = sluice_limits({"db-writes": 2, "api": "5/s"})

    @task
    def write() -> tuple[str, ...]:
        with sync.concurrency("DB_writes", occupy=2):
            seen = client.look("db-writes")
            assert seen
            return seen.holders

    @task
    async def read() -> None:
        await drop_in_async.rate_limit("api")
        async with drop_in_async.concurrency(["DB_writes"]):
            pass

    @flow
    async def both() -> tuple[str, ...]:
        await read()
        return write()

    assert asyncio.run(both())[0].startswith("task run write")
    phases = ["acquired", "acquired", "released", "acquired", "released"]
    assert [event for event, _ in events] == [f"prefect.concurrency-limit.{phase}" for phase in phases]
    assert events[-1][1] == {
        "prefect.resource.id": f"prefect.concurrency-limit.{limit_id('DB_writes')}",
        "prefect.resource.name": "DB_writes",
        "slots-acquired": "2",
        "limit": "2",
    }


def test_errors_are_prefects_own(sluice_limits: SetLimits, caplog: pytest.LogCaptureFixture) -> None:
    sluice_limits({"gpu": 1})
    with sync.concurrency("gpu"):
        with pytest.raises(AcquireConcurrencySlotTimeoutError, match=r"timed out after 0.01 second.*1 of 1") as late:
            sync.concurrency("gpu", timeout_seconds=0.01).__enter__()
        assert isinstance(late.value.__cause__, sluice.AcquireTimeout)
        with pytest.raises(ConcurrencySlotAcquisitionError):
            sync.concurrency("gpu", max_retries=0).__enter__()
    with pytest.raises(ConcurrencySlotAcquisitionError, match="does not exist"):
        sync.rate_limit("none", strict=True)
    with pytest.raises(ConcurrencySlotAcquisitionError, match="rename one"):
        sync.rate_limit(["some_api", "some-api"])
    with sync.concurrency(["gpu", "none"], strict=False) as slots:
        assert slots
        assert slots.missing == ("none",)
    sync.rate_limit("none", strict=False)
    assert caplog.text.count("['none'] do not exist - skipping acquisition") == 2


def test_rate_limit_of_the_manual_waits_for_its_refill(sluice_limits: SetLimits) -> None:
    page = (Path(__file__).parents[2] / "docs/from-prefect.md").read_text()
    [(key, slots, decay)] = re.findall(r"^sluice create (\S+) --slots (\d+) --decay (\S+)", page, re.M)
    rate = sluice.Rate.parse(decay)
    sluice_limits({key: {"slots": int(slots), "decay": {"slots": rate.slots, "perSeconds": int(rate.per)}}, "db": 1})
    started = time.monotonic()
    exec(page.split("```python\n")[1].split("```")[0], {})
    assert time.monotonic() - started > 3.9
    with pytest.raises(ConcurrencySlotAcquisitionError):
        sync.rate_limit("db")


def test_advice_names_prefects_parameters(sluice_limits: SetLimits) -> None:
    sluice_limits({"gpu": 1})
    with sync.concurrency("gpu"):
        for block, advice in (
            (sync.concurrency("gpu", timeout_seconds=0.01), "timeout_seconds="),
            (sync.concurrency("gpu", timeout_seconds=0), "timeout_seconds="),
            (sync.concurrency("gpu", max_retries=0), "max_retries="),
            (sync.concurrency("none", strict=True), "strict=False"),
        ):
            with pytest.raises((TimeoutError, ConcurrencySlotAcquisitionError), match=advice) as raised, block:
                pass
            assert not re.search(r"timeout=|if_missing|wait=|sluice\.dev/", str(raised.value))


@pytest.mark.parametrize("kind", ["sync", "asyncio", "rate"])
def test_run_log_records_the_wait_and_the_grant(
    sluice_limits: SetLimits, caplog: pytest.LogCaptureFixture, kind: str
) -> None:
    sluice_limits({"gpu": 1, "api": "1/4s"})
    backfill = sluice.concurrency("gpu", holder="backfill").acquire()

    def logged() -> list[str]:
        # Prefect sends the records of this logger to the log of the run whose ID they carry.
        records = [it for it in caplog.records if it.name == "prefect.flow_runs" and hasattr(it, "flow_run_id")]
        return [it.getMessage() for it in records if "concurrency slots" in it.getMessage()]

    def release_once_logged() -> None:
        deadline = time.monotonic() + 60
        while not logged() and time.monotonic() < deadline:
            time.sleep(0.05)
        backfill.release()

    @flow
    async def wait() -> None:
        if kind == "sync":
            with sync.concurrency("gpu"):
                pass
        elif kind == "asyncio":
            async with drop_in_async.concurrency("gpu"):
                pass
        else:
            # The first call does not wait, and logs nothing.
            sync.rate_limit("api")
            sync.rate_limit("api")

    with ThreadPoolExecutor() as threads:
        threads.submit(release_once_logged)
        asyncio.run(wait())
    name, reason = ("api", "api") if kind == "rate" else ("gpu", "backfill")
    waiting, *_, granted = logged()
    assert re.fullmatch(rf"Waiting for concurrency slots on \['{name}'\]: .*{reason}.*", waiting)
    assert re.fullmatch(rf"Acquired concurrency slots on \['{name}'\] after \d+ s.", granted)


def test_each_holder_behaves_as_documented(sluice_limits: SetLimits, caplog: pytest.LogCaptureFixture) -> None:
    def block(**options: Any) -> Callable[[Work], None]:
        def hold(work: Work) -> None:
            with sync.concurrency(work.key, **options):
                work.run()

        return hold

    def async_block(**options: Any) -> Callable[[Work], None]:
        async def hold(work: Work) -> None:
            async with drop_in_async.concurrency(work.key, **options):
                await work.arun()

        return lambda work: asyncio.run(hold(work))

    async def awaiting_block(work: Work) -> None:
        with sync.concurrency(work.key):
            await work.arun()

    def stack(work: Work) -> None:
        with ExitStack() as entered:
            entered.enter_context(sync.concurrency(work.key))
            work.run()

    def tagged(work: Work) -> None:
        with v1_sync.concurrency("v1", uuid.uuid4()):
            work.run()

    table: dict[str, tuple[Callable[[Work], object], Outcome]] = {
        "with": (block(), STOPPED),
        "decorator": (lambda work: sync.concurrency(work.key)(work.run)(), STOPPED),
        "in-a-task": (lambda work: task(lambda: block()(work))(), STOPPED),
        "async-with": (async_block(), STOPPED),
        "with-that-awaits": (lambda work: asyncio.run(awaiting_block(work)), STOPPED),
        "raising": (block(strict=False, raise_on_lease_renewal_failure=True), STOPPED),
        "exit-stack": (stack, RAISES_AT_ITS_END),
        "not-strict": (block(strict=False), CONTINUES),
        "async-not-strict": (async_block(strict=False), CONTINUES),
        "not-raising": (block(raise_on_lease_renewal_failure=False), CONTINUES),
        "tag:v1": (tagged, CONTINUES),
    }
    second = sluice_limits(dict.fromkeys(table, 1))
    with sluice.Client(_embedded=second, lease=LEASE) as first:
        found = outcomes(
            {key: holder for key, (holder, _) in table.items()},
            lambda: first.close(0),
            lambda key: second.concurrency(key, timeout=2 * TIMEOUT),
        )
    assert found == {key: outcome for key, (_, outcome) in table.items()}
    assert caplog.text.count("The slots were lost while they were in use") == 4


@pytest.mark.usefixtures("events")
def test_block_that_ends_at_the_loss_leaves_no_exception(sluice_limits: SetLimits) -> None:
    limits, lost = sluice_limits({"gpu": 300}), 0
    for seed in range(300):
        seconds = 10 ** random.Random(seed).uniform(-5, -2)
        with sluice.Client(_embedded=limits) as client:
            closing = threading.Thread(target=client.close, args=(0,))
            try:
                with sync.concurrency("gpu"):
                    closing.start()
                    _ = seconds in NAP
            except sluice.SlotsLost:
                lost += 1
            time.sleep(0.001)
            closing.join()
    assert lost


def test_task_run_holds_a_slot_of_each_tag(sluice_limits: SetLimits) -> None:
    client, run = sluice_limits({"tag:etl": 1}), uuid.uuid4()

    async def hold() -> None:
        async with v1_async.concurrency(["etl", "none"], run):
            seen = await client.alook("tag:etl")
            assert seen
            assert seen.holders == (str(run),)

    asyncio.run(hold())
    with v1_sync.concurrency("etl", run), pytest.raises(TimeoutError):
        v1_sync.concurrency("etl", uuid.uuid4(), timeout_seconds=0.01).__enter__()


@pytest.mark.usefixtures("interrupts")
def test_signal_at_the_end_of_a_block_releases(sluice_limits: SetLimits) -> None:
    client = sluice_limits({"gpu": 1, "tag:etl": 1})
    for key, block in (("gpu", sync.concurrency("gpu")), ("tag:etl", v1_sync.concurrency("etl", uuid.uuid4()))):
        # Prefect retains the exception, and therefore the frames in its traceback.
        with pytest.raises(Interrupted) as retained, block:
            _ = signal.SIGUSR1 in TRIPWIRE
        wait_for_usage(client, key, 0, 0)
        assert retained.tb


def test_collected_block_warns(sluice_limits: SetLimits) -> None:
    client = sluice_limits({"gpu": 1})

    def rows() -> Generator[None]:
        with sync.concurrency("gpu"):
            yield

    async def enter_and_drop() -> None:
        await drop_in_async.concurrency("gpu").__aenter__()
        await asyncio.to_thread(wait_for_usage, client, "gpu", 0, 0)

    with warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always")
        # Closing a generator exits its block normally.
        next(rows())
        sync.concurrency("gpu", strict=True).__enter__()
        asyncio.run(enter_and_drop())
    assert [it.filename for it in warned if "released gpu=1" in str(it.message)] == [__file__] * 2
    wait_for_usage(client, "gpu", 0, 0)


def test_another_thread_closes_an_exit_stack(sluice_limits: SetLimits) -> None:
    client, stacks = sluice_limits({"gpu": 2}), [ExitStack(), ExitStack()]
    for stack in stacks:
        stack.enter_context(sync.concurrency("gpu", timeout_seconds=math.inf))
    with ThreadPoolExecutor() as threads:
        for closed, stack in enumerate(stacks, 1):
            threads.submit(stack.close).result()
            wait_for_usage(client, "gpu", 2 - closed, 0)


def test_decorator_covers_the_work_or_raises(sluice_limits: SetLimits) -> None:
    client = sluice_limits({"gpu": 1})

    def held() -> int | None:
        limit = client.look("gpu")
        return limit and limit.held

    async def held_async() -> int | None:
        return held()

    limited = sync.concurrency("gpu")(held)
    assert (limited(), limited(), held()) == (1, 1, 0)
    assert asyncio.run(drop_in_async.concurrency("gpu")(held_async)()) == 1
    with pytest.raises(TypeError, match="asynchronous"):
        sync.concurrency("gpu")(held_async)
    with pytest.raises(TypeError, match="after the slots are released"):
        asyncio.run(sync.concurrency("gpu")(lambda: held_async())())


def test_lock_manager_has_value_semantics() -> None:
    manager = SluiceLockManager()
    assert isinstance(manager, LockManager)
    assert copy.deepcopy(manager) == manager == pickle.loads(pickle.dumps(manager))
    once = INPUTS.configure(lock_manager=manager, isolation_level=IsolationLevel.SERIALIZABLE)
    assert (once.configure(key_storage="keys") + TASK_SOURCE).lock_manager == manager


def test_transactions_with_the_same_key_are_serialized(sluice_limits: SetLimits) -> None:
    sluice_limits()
    inside, most = 0, 0

    def run(number: int) -> Any:
        nonlocal inside, most
        store = ResultStore(lock_manager=SluiceLockManager())
        with transaction(key="report", store=store, isolation_level=IsolationLevel.SERIALIZABLE):
            inside += 1
            most = max(most, inside)
            time.sleep(0.02)
            inside -= 1

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(run, range(8)))
    assert most == 1
    assert not SluiceLockManager().is_locked("report")


def test_cached_task_runs_once(sluice_limits: SetLimits) -> None:
    sluice_limits()
    policy = (INPUTS + TASK_SOURCE).configure(
        lock_manager=SluiceLockManager(), isolation_level=IsolationLevel.SERIALIZABLE
    )
    runs = []
    # A unique input, so that no earlier run has a cached result.
    new = uuid.uuid4().int

    @task(cache_policy=policy, persist_result=True)
    def compute(number: int) -> int:
        runs.append(number)
        return number * 2

    @flow
    def twice() -> list[int]:
        futures = [compute.submit(new) for _ in range(3)]
        return [future.result() for future in futures]

    assert twice() == [2 * new] * 3
    assert runs == [new]
